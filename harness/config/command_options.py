"""The options that single commands have, such as ``check``, ``explore`` and ``fuzz``."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from quorumquake.harness.config.image_names import BUILD, image_tag
from quorumquake.harness.config.option_table import (
    DOCKER,
    Group,
    check_option,
    docker_option,
    fault_option,
    load_option,
    option,
    options_of,
    output_option,
)
from quorumquake.harness.config.option_types import (
    AUTO_JOBS,
    COLUMNS,
    DURATION,
    FILE,
    FLAG,
    JOB_COUNT,
    LISTENER,
    MEMORY,
    NAMES,
    SCHEDULER,
    SETTINGS,
    VALUE,
    choice,
    text,
    whole_number,
)
from quorumquake.harness.config.options import (
    ACCESS,
    ADVISORY,
    CLIENT,
    HOSTS,
    KUBERNETES,
    LABELS,
    OWN_COMMANDS,
    OWN_PROGRAM,
    SEARCHED,
    SERVERS,
    Output,
    run_options,
)

MOST_REPEATS: Final = 100  # of a drill
GUARDS: Final = run_options("raw-cluster")


@dataclass(frozen=True, kw_only=True)
class DetailedOutput(Output):
    """How a command prints its result, if that is longer than a screen."""

    details: bool = output_option(False, FLAG, "Print the whole result, not only its first screen.")


@dataclass(frozen=True, kw_only=True)
class BinaryOptions:
    """Servers that the user has built. No file can name them, because they run code."""

    kv_binary: str = docker_option("", FILE, "A tikv-server to test in Docker. --version then chooses only PD.")
    pd_binary: str = docker_option("", FILE, "A pd-server to use instead of the image of PD.")
    tidb_binary: str = docker_option("", FILE, "A tidb-server to use instead of the image of TiDB; needs --tidb.")


@dataclass(frozen=True, kw_only=True)
class PageOptions:
    """The live page of a command. No file can ask for it, because it opens a port."""

    watch: bool = output_option(False, FLAG, "Show the runs live on a page, and print its address.")
    port: int | None = output_option(None, whole_number(1, 65_535), "Port of the page. [default: a free one]")
    metrics: tuple[str, int] | None = output_option(
        None, LISTENER, "Offer the figures and faults to Prometheus at this address, without a token."
    )


@dataclass(frozen=True, kw_only=True)
class HistoryOptions:
    """How to judge a history."""

    kind: str | None = option(
        None, text("KIND"), "Kind of the history; see `quorumquake list kinds`. [default: detected]"
    )
    model: tuple[str, ...] = option("none", NAMES, "Consistency models to check. [default: depends on the kind]")
    key_order: str | None = option(
        None,
        choice("sequential", "linearizable"),
        "Assume that each single key of an rw-register history satisfies this model.",
    )
    total: int | None = option(None, whole_number(0), "Sum of all accounts of a bank. [default: what most reads show]")
    initial: tuple[Any, ...] = option(
        "", VALUE, "Value of registers before the first write. [default: as the reads show]"
    )
    columns: dict[str, str] | None = option(  # noqa: RUF009 (``option`` returns a field)
        None,
        COLUMNS,
        "What columns, fields and operations mean, such as key=doc_id; see 'Histories of other tools' in the manual.",
    )
    order: str | None = option(
        None,
        choice("lines", "times"),
        "Order the operations by their lines or by their times. [default: both must agree]",
    )
    ignore_fields: tuple[str, ...] = option("none", NAMES, "Fields or columns that mean nothing for the verdict.")
    check_timeout_s: float = option("10m", DURATION, "CPU time for each history.")


@dataclass(frozen=True, kw_only=True)
class CheckOptions(HistoryOptions, DetailedOutput):
    """How ``quorumquake check`` judges histories."""

    check_memory: int | None = option(
        None, MEMORY, "Memory for each history, such as 2G; on Linux. [default: no limit]"
    )
    known: str | None = option(None, FILE, "TOML file with accepted anomalies. [default: those of the run]")
    only_new: bool = option(False, FLAG, "Accept the bugs that quorumquake has found before, even if the run did not.")
    save: bool = option(False, FLAG, "Store the verdict of a run even if it replaces a failure or a figure.")
    advisory: Mapping[str, str] = field(default_factory=dict)  # the typed options of ``ADVISORY``


@dataclass(frozen=True, kw_only=True)
class GuaranteeOptions(DetailedOutput):
    """What ``quorumquake guarantees`` tests."""

    only: tuple[str, ...] = check_option(
        "none", NAMES, "Guarantees to test; see 'Guarantees' in the manual. [default: all]"
    )
    max_recovery_s: float = check_option("60s", DURATION, "Longest time that the recovery from all faults may take.")


@dataclass(frozen=True, kw_only=True)
class DrillOptions(Output):
    """What ``quorumquake drill`` has besides the options of a run."""

    only: tuple[str, ...] = fault_option(
        "all",
        NAMES,
        "Failures to measure, such as store-dies,pd-dies or disasters. [default: all that the cluster can have, but no"
        " disaster; none with --scenario]",
    )
    repeat: int = option(
        1,
        whole_number(1, MOST_REPEATS),
        "Number of runs, each with the next seed. [default: 1, or what --versus needs]",
    )
    versus: tuple[str, ...] = option(
        (), SETTINGS, "Compare with a second side that also has this setting, written as for --set; may be repeated."
    )
    judge: tuple[str, ...] = option(
        "none", NAMES, "Judge only these columns in a comparison, such as down; that saves repeats. [default: all]"
    )


@dataclass(frozen=True, kw_only=True)
class QualifyOptions:
    """What ``quorumquake qualify`` has besides the options of a run."""

    present: str = option(
        "",
        image_tag("from"),
        "The release that you run now: test the upgrade from it, and measure its failures too.",
        name="from",
    )
    budget_s: float = option("1h", DURATION, "Time for everything. A run that would exceed it is cut off.")


@dataclass(frozen=True, kw_only=True)
class IsolationOptions(Output):
    """What ``quorumquake isolation`` tests."""

    only: tuple[str, ...] = option("none", NAMES, "Isolation levels to test. [default: all]")
    time_limit_s: float = option("8s", DURATION, "Length of each run; every level has two.")


@dataclass(frozen=True, kw_only=True)
class ExploreOptions(DetailedOutput):
    """How long ``quorumquake explore`` searches, and where its runs take place."""

    runs: int | None = option(None, whole_number(1), "Number of runs. [default: 1000 if simulated, or no limit]")
    time_limit_s: float | None = option(
        None,
        DURATION,
        "Time for all rounds, or after which no generation of runs begins. [default: 1h in Docker, or no limit]",
    )
    until_found: bool = option(False, FLAG, "Stop at the first anomaly.")
    scheduler: str = option("", SCHEDULER, "Let the workers of this dask scheduler carry out the runs.")
    round_time_s: float | None = docker_option(
        None, DURATION, "Length of each round in Docker. [default: four times its overhead, at least 90s]", off=None
    )
    diff: str = docker_option("", FILE, "Aim most rounds at the code that this diff changes, and measure if it ran.")
    jobs: int = docker_option(
        "auto",
        JOB_COUNT,
        "Rounds side by side on each Docker engine; auto: as many as cores and memory allow.",
        off=AUTO_JOBS,
    )
    dry_run: bool = docker_option(False, FLAG, "Print how the jobs would share the machine, and stop.", off=False)
    corpus: str = docker_option("", text("DIR"), "Learn from the earlier searches in this folder, and add this one.")
    resume: str = option("", text("DIR"), "Continue the search that has this folder.")


@dataclass(frozen=True, kw_only=True)
class ShrinkOptions:
    """How long ``quorumquake shrink`` works on a real run."""

    time_limit_s: float = option("45m", DURATION, "Time for all repeats of a real run.")
    round_time_s: float | None = option(
        None, DURATION, "Length of each repeat. [default: by the time that the run needed to fail]"
    )


@dataclass(frozen=True, kw_only=True)
class FuzzOptions(DetailedOutput):
    """What ``quorumquake fuzz`` has besides the options of a run."""

    without: tuple[str, ...] = load_option(
        "none", NAMES, "Kinds of steps to leave out; see 'Fuzz the calls' in the manual."
    )
    vouched: tuple[str, ...] = load_option(
        "none",
        NAMES,
        "Kinds of steps to add: those of a nightly TiKV, or shared-lock on your cluster.",
        name="with",
    )
    extremes: bool = load_option(False, FLAG, "Give half of the programs extreme arguments, such as long or many keys.")
    change_feed: bool = check_option(False, FLAG, "Let the programs follow and check TiKV's change feed.")
    requests: bool = load_option(False, FLAG, "Send single requests with chosen timestamps, without client-go.")
    against: str = load_option(
        "",
        BUILD,
        "Send the same single requests to this build too, and list what has changed. A TAG gets the PD of that tag; "
        "IMAGE:TAG and the path of a tikv-server get the PD of the tested build.",
    )
    changes: str = check_option(
        "report", choice("report", "fail"), "Whether a change since --against is only reported, or fails the search."
    )
    resume: str = option("", text("DIR"), "Continue the search that has this folder.")


@dataclass(frozen=True, kw_only=True)
class DriverTestOptions(Output):
    """What ``quorumquake test-driver`` has besides the options of a run."""

    without: tuple[str, ...] = check_option("none", NAMES, "Tests or capabilities to leave out.")
    raw: bool = check_option(False, FLAG, "Test only the calls of RawKV, and make no transactional call.")


DETAILED_OUTPUT: Final = options_of(DetailedOutput)
GUARANTEES: Final = options_of(GuaranteeOptions)
DRILL: Final = options_of(DrillOptions)
OF_DISASTERS: Final = run_options("link-down", "prelude", "flashback", "short-timers")
LOAD_OF_DRILL: Final = run_options("payments", "failure-time", "preload", "two-sites") | OF_DISASTERS
# The options that can change the figures of a drill, which ``compare`` names, and all that its runs take.
SHAPING_A_DRILL: Final = (
    run_options("cluster", "nodes", "latency", "zones", "round-trips", "client-zone", "api-version")
    | run_options("upgrade-to", "bug", "concurrency", "locks", "commit", "keyspace")
    | run_options("read-from", "staleness")
    | LOAD_OF_DRILL
    | CLIENT
    | SERVERS
)
OF_DRILLS_RUNS: Final = (
    SHAPING_A_DRILL
    | run_options("seed", "known", "only-new", "client-anomalies", "out", "no-keep-data")
    | LABELS
    | OWN_PROGRAM
    | GUARDS
    | ADVISORY
    | ACCESS
    | HOSTS
    | KUBERNETES
)
PAGE: Final = options_of(PageOptions)
WATCH: Final = frozendict({name: PAGE[name] for name in ("watch", "port")})
QUALIFY: Final = options_of(QualifyOptions)
ISOLATION: Final = options_of(IsolationOptions)
EXPLORE: Final = options_of(ExploreOptions)
FUZZ: Final = options_of(FuzzOptions)
OF_LOCKSTEP: Final = frozendict({name: FUZZ[name] for name in ("against", "changes")})
JOBS: Final = frozendict({
    "jobs": replace(
        EXPLORE["jobs"], help="Runs side by side in Docker; auto: as many as cores and memory allow. [default: 1]"
    )
})
OF_RULES: Final = run_options("record-messages", "broken-rules")
# The options of a run that `explore` takes only in Docker, and all that a user can fix for the rounds there.
ONLY_IN_ROUNDS: Final = (
    run_options("rate", "value-size", *CLIENT, "client-anomalies", "known", "only-new", "no-keep-data")
    | {name: option for name, option in SEARCHED.items() if option.needs == DOCKER}
    | OF_RULES
    | OF_LOCKSTEP
    | ADVISORY
    | SERVERS
)
FIXED_IN_ROUNDS: Final = (
    ONLY_IN_ROUNDS
    | SEARCHED
    | run_options("nemesis", "locks", "commit", "read-from", "staleness", "concurrency", "workload-opt")
)
DRAWN_IN_SIMULATION: Final = ("locks", "commit", "read-from", "staleness", "concurrency", "nodes", "latency")
FIXED_IN_SIMULATION: Final = run_options("nemesis", *DRAWN_IN_SIMULATION, "bug", "workload-opt") | {
    name: option for name, option in SEARCHED.items() if name not in ONLY_IN_ROUNDS
}
SHRINK: Final = options_of(ShrinkOptions)
ONLY_FOR_REAL_RUNS: Final = (
    SHRINK | CLIENT | OWN_COMMANDS | {name: each.with_default("as in the run") for name, each in SERVERS.items()}
)
# What a continued search for programs keeps. The paths of certificates stay out of its folder.
FIXED_IN_FUZZ: Final = (
    run_options(
        "cluster", "keyspace", "concurrency", "client-anomalies", "known", "only-new", "nemesis", "broken-rules"
    )
    | {name: FUZZ[name] for name in ("with", "without", "extremes", "change-feed", "requests", "against", "changes")}
    | SERVERS
)
TEST_DRIVER: Final = options_of(DriverTestOptions)
BINARIES: Final = options_of(BinaryOptions)
CHECK: Final = options_of(CheckOptions) | {
    name: replace(each.with_default("as in the run"), group=Group.GENERAL) for name, each in ADVISORY.items()
}
HISTORY: Final = options_of(HistoryOptions)
OF_TABLES: Final = frozendict({"columns": HISTORY["columns"]})


def output_of(given: Mapping[str, Any]) -> DetailedOutput:
    """Return how to print a result, from the options that the user gave."""
    return DetailedOutput(format=given.get("format", "text"), details=given.get("details", False))
