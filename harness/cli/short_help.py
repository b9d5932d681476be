"""What ``-h`` shows of each command: its examples, and the options that most users need.

Each screen must fit into 80 columns and 42 lines; aim for 24 lines.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple


class ShortHelp(NamedTuple):
    """The choice for one command.

    Attributes:
        examples: command lines without the word ``quorumquake``. ``--help`` shows them too.
        options: the names of the options to show, in this order.
        briefly: a shorter text for some of these options. Their defaults are added as in ``--help``.
        caption: the line above the examples.
    """

    examples: tuple[str, ...]
    options: tuple[str, ...] = ()
    briefly: Mapping[str, str] = frozendict()
    caption: str = "Examples"


# The commands of the three uses. `quorumquake -h` only names the others.
FIRST_COMMANDS: Final = frozendict({
    "Test a release": ("qualify", "run", "gate"),
    "Measure what a failure costs": ("drill", "lab"),
    "Search for bugs": ("explore", "fuzz"),
})

# Shorter texts for options that mean the same in every command.
BRIEFLY: Final = frozendict({
    "--version": "Release of TiKV and PD in Docker.",
    "--kv-binary": "Your tikv-server; --version then chooses only PD.",
    "--topology": "Make the cluster like this TiUP or TidbCluster file.",
    "--only-new": "Accept the bugs that quorumquake has found before.",
    "--known": "TOML file with accepted anomalies.",
    "--hosts": "TOML file with the nodes that faults may touch.",
    "--driver": "Test the client library behind this program.",
})

# The keys are the words that follow `quorumquake`.
SHORT_HELP: Final = frozendict({
    "": ShortHelp(
        (
            "run bank --seed 7",
            "run bank --cluster docker --deep --time-limit 3m",
            "drill --cluster docker",
            "explore --cluster docker --only-new",
        ),
        caption="Try the simulation, then use a real TiKV in each of the three ways below",
    ),
    "run": ShortHelp(
        (
            "run bank --nemesis partition,kill --seed 7",
            "run append --cluster docker --time-limit 5m",
            "run register --cluster pd://HOST:2379 --concurrency 20",
        ),
        (
            *("--cluster", "--version", "--topology", "--nemesis", "--time-limit", "--deep"),
            *("--concurrency", "--seed", "--bug", "--fail-fast", "--dry-run", "--out"),
        ),
    ),
    "lab": ShortHelp(("lab", "lab --cluster docker --topology topology.yaml", "lab inject kill --on kv1 --for 30s")),
    "lab start": ShortHelp(
        ("lab start --cluster docker --version v8.5.8", "lab bank --speed 10"),
        ("--cluster", "--topology", "--nemesis", "--max-rate", "--port"),
        {"--cluster": "Simulated, in Docker, or running.", "--nemesis": "Further faults to prepare."},
    ),
    "lab inject": ShortHelp(
        ("lab inject kill --on kv1 --for 30s", "lab inject partition --on kv1 --to pds direction=out"),
        ("--on", "--to", "--for", "--yes", "--port"),
    ),
    "lab heal": ShortHelp(("lab heal", "lab heal 2"), ("--port",)),
    "lab rate": ShortHelp(("lab rate 40",), ("--port",)),
    "lab note": ShortHelp(("lab note 'the alert has fired'",), ("--port",)),
    "lab wait": ShortHelp(("lab wait leaders-left --on kv1", "lab wait"), ("--on", "--limit", "--port")),
    "lab status": ShortHelp(("lab status", "lab status --format json"), ("--port", "--format")),
    "lab end": ShortHelp(("lab end",), ("--port",)),
    "explore": ShortHelp(
        (
            "explore --cluster docker --version v8.5.8 --only-new",
            "explore --kv-binary ./tikv --against ./base --diff pr.diff",
            "explore bank --bug rollback-ignored --until-found",
        ),
        (
            *("--cluster", "--version", "--kv-binary", "--diff"),
            *("--only-new", "--time-limit", "--until-found", "--resume"),
        ),
        {
            "--diff": "Aim at the code that this diff changes.",
            "--time-limit": "Length of the search.",
        },
    ),
    "past-bugs": ShortHelp(
        ("past-bugs --version v8.5.8", "past-bugs tikv-13353 --version v8.5.8"),
        ("--version", "--kv-image", "--junit"),
    ),
    "fuzz": ShortHelp(
        (
            "fuzz --version v8.5.8 --only-new",
            "fuzz --kv-binary target/debug/tikv-server --requests",
            "fuzz --version v8.5.8 --against v8.5.4",
        ),
        ("--version", "--kv-binary", "--only-new", "--time-limit", "--requests", "--against"),
        {
            "--time-limit": "Length of the search.",
            "--requests": "Send single requests, without client-go.",
            "--against": "List what has changed since this build.",
        },
    ),
    "guarantees": ShortHelp(
        ("guarantees", "guarantees --cluster docker --version v8.5.8 --only transfers"),
        ("--cluster", "--version", "--only", "--time-limit", "--only-new"),
        {
            "--cluster": "Simulated, in Docker, or running at a URL.",
            "--only": "Guarantees to test, such as transfers.",
            "--time-limit": "How long each run has load and faults.",
        },
    ),
    "qualify": ShortHelp(
        (
            "qualify --topology topology.yaml --version v8.5.8 --budget 1h",
            "qualify --topology topology.yaml --from v8.5.4 --dry-run",
        ),
        ("--topology", "--version", "--from", "--budget", "--limit", "--only-new", "--resume", "--dry-run"),
        {
            "--from": "The release that you run now.",
            "--budget": "Time for everything.",
            "--limit": "Bound for a failure's cost, such as 'down < 30s'.",
            "--resume": "Continue from the finished runs in this folder.",
        },
    ),
    "gate": ShortHelp(
        ("gate gate.toml", "gate gate.toml --deep --only-new --junit junit.xml"),
        ("--deep", "--only-new", "--known", "--topology", "--junit", "--out"),
        {"--deep": "Also reach compactions, snapshots and garbage collection."},
    ),
    "drill": ShortHelp(
        (
            "drill",
            "drill --cluster docker --version v8.5.8 --limit 'down < 30s'",
            "drill --cluster docker --only pd-dies --versus pd.lease=2",
        ),
        ("--cluster", "--version", "--topology", "--only", "--scenario", "--repeat", "--limit"),
        {
            "--scenario": "A file with a failure of your own.",
            "--cluster": "Simulated, in Docker, or running at a URL.",
            "--only": "Failures to measure.",
            "--repeat": "Number of runs.",
            "--limit": "Bound for a column, such as 'pd-dies: down < 15s'.",
        },
    ),
    "compare": ShortHelp(
        ("compare runs/v8.5.4 runs/v8.5.8", "compare runs/v8.5.4 runs/v8.5.8 --out comparison.html"),
        ("--out", "--known", "--upgrade", "--format"),
    ),
    "known": ShortHelp(("known runs/latest >> known.toml", "known runs/explore/latest >> known.toml")),
    "report": ShortHelp(
        ("report runs/latest", "report runs/explore/latest", "report history.edn --model snapshot-isolation"),
        ("--kind", "--model"),
    ),
    "check": ShortHelp(
        (
            "check runs/latest --details",
            "check runs/latest --known known.toml",
            "check history.edn --model snapshot-isolation",
        ),
        ("--details", "--known", "--only-new", "--model", "--format"),
    ),
    "replay": ShortHelp(("replay runs/latest", "replay runs/latest --details"), ("--details", "--known", "--out")),
    "shrink": ShortHelp(
        ("shrink runs/latest --save-scenario short.toml", "shrink runs/latest --time-limit 2h"),
        ("--save-scenario", "--time-limit", "--round-time", "--version"),
    ),
    "bug-report": ShortHelp(
        ("bug-report runs/latest", "bug-report runs/explore/latest --out issues"),
        ("--out", "--with-cluster-details"),
    ),
    "doctor": ShortHelp(
        ("doctor --version v8.5.8", "doctor --cluster pd://HOST:2379", "doctor --hosts hosts.toml"),
        ("--version", "--cluster", "--hosts", "--format"),
    ),
    "build-client": ShortHelp(("build-client", "build-client --client client-rust"), ("--client", "--format")),
    "list": ShortHelp(("list workloads", "list faults", "list runs"), ("--out", "--format")),
    "new": ShortHelp(("new workload ticket-sales", "new scenario store-dies", "new examples")),
    "new scenario": ShortHelp(("new scenario store-dies",)),
    "new workload": ShortHelp(("new workload ticket-sales",)),
    "new k8s": ShortHelp(("new k8s shop --nemesis kill,partition", "new k8s shop --nemesis all"), ("--nemesis",)),
    "new qualification": ShortHelp(
        ("new qualification --topology topology.yaml --version v8.5.8",),
        ("--topology", "--version"),
    ),
    "new examples": ShortHelp(("new examples",)),
    "cluster": ShortHelp((
        "cluster up --name staging --version v8.5.8",
        "run bank --cluster docker:staging",
        "cluster down staging",
    )),
    "cluster up": ShortHelp(
        ("cluster up --version v8.5.8", "cluster up --name small --pd 1 --kv 1"),
        ("--name", "--version", "--topology", "--pd", "--kv", "--kv-config"),
    ),
    "cluster restore": ShortHelp(("cluster restore runs/latest",), ("--name", "--pd-image", "--kv-image", "--subnet")),
    "cluster status": ShortHelp(("cluster status", "cluster status staging --format json"), ("--format",)),
    "cluster heal": ShortHelp(
        ("cluster heal staging", "cluster heal runs/latest", "cluster heal --hosts hosts.toml"), ("--hosts",)
    ),
    "cluster logs": ShortHelp(("cluster logs", "cluster logs staging --out staging-logs"), ("--out",)),
    "cluster down": ShortHelp(("cluster down", "cluster down staging")),
    "cluster clean": ShortHelp(("cluster clean",), ("--all",)),
    "hosts": ShortHelp(
        ("hosts pd://HOST:2379 --ssh tidb > hosts.toml", "hosts pd://HOST:2379 --compose shop > hosts.toml"),
        ("--ssh", "--compose", "--cacert", "--cert", "--key"),
    ),
    "keys": ShortHelp(
        ("keys --cluster pd://HOST:2379", "keys --cluster pd://HOST:2379 --delete"),
        ("--cluster", "--delete", "--abandoned", "--keyspace", "--raw-cluster"),
    ),
    "test-driver": ShortHelp(
        ('test-driver --driver "python my_driver.py"', "test-driver --client client-rust --version v8.5.8"),
        ("--driver", "--client", "--cluster", "--version", "--without"),
        {"--cluster": "The cluster: in Docker, or running."},
    ),
    "selftest": ShortHelp(("selftest", "selftest unsynced-log"), ("--scenarios", "--table", "--format")),
    "soak": ShortHelp(("soak", "soak --runs 1000 --tally soak.json"), ("--runs", "--tally", "--format", "--details")),
    "isolation": ShortHelp(
        ("isolation postgresql://USER@HOST/test", "isolation mysql://USER@HOST/test --only repeatable-read"),
        ("--only", "--time-limit", "--reader"),
    ),
    "convert": ShortHelp(
        ("convert runs/latest history.edn", "convert history.edn history.jsonl.gz"),
        ("--columns",),
    ),
})
