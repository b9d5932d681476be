"""Parses command lines: the commands, their arguments and their options."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from quorumquake.harness.cli import show_version
from quorumquake.harness.cli.click_options import (
    CONFIG,
    JUNIT_OPTION,
    MARKDOWN_OPTION,
    PATH,
    Command,
    dry_run_option,
    has_binary,
    joined,
    names_workloads,
    output_file_option,
    path_option,
    takes,
    takes_with_file,
    watchable,
    with_images,
    with_run_images,
)
from quorumquake.harness.cli.cluster_parser import cluster
from quorumquake.harness.cli.help_layout import GroupedCommand, MainCommand
from quorumquake.harness.cli.qualify_parser import RESUME, qualify
from quorumquake.harness.cli.setup_parser import build_client, doctor, hosts, keys, new
from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER, SIMULATED
from quorumquake.harness.config.command_options import (
    BINARIES,
    CHECK,
    DETAILED_OUTPUT,
    DRAWN_IN_SIMULATION,
    EXPLORE,
    FIXED_IN_SIMULATION,
    FUZZ,
    GUARANTEES,
    GUARDS,
    HISTORY,
    ISOLATION,
    JOBS,
    OF_RULES,
    OF_TABLES,
    ONLY_FOR_REAL_RUNS,
    ONLY_IN_ROUNDS,
    TEST_DRIVER,
    WATCH,
    output_of,
)
from quorumquake.harness.config.option_table import DOCKER, SIM, Group
from quorumquake.harness.config.option_types import DATABASE, SEEDS, choice, is_unicode, whole_number
from quorumquake.harness.config.options import (
    ACCESS,
    ADVISORY,
    CERTIFICATES,
    CLIENT,
    CREDENTIALS,
    HOSTS,
    KEPT_DATA,
    KNOWN,
    KUBERNETES,
    LABELS,
    OUT,
    OUTPUT,
    OWN_COMMANDS,
    OWN_PROGRAM,
    RESERVED,
    RUN,
    SERVERS,
    TRACES,
    run_options,
)
from quorumquake.harness.config.output_kinds import BUG_TABLE, COMPARISON, SCENARIO, SOAK_TALLY
from quorumquake.harness.core.errors import ExitCode, UsageError
lazy from quorumquake.harness.cli import bug_report as bug_report_command
lazy from quorumquake.harness.cli import commands, file_commands, history_commands, list_command, report_command
lazy from quorumquake.harness.compare import command as compare_command
lazy from quorumquake.harness.config.given_options import read_file
lazy from quorumquake.harness.explore import search
lazy from quorumquake.harness.explore.rounds import command as rounds_command
lazy from quorumquake.harness.explore.simulated import command as simulated_command
lazy from quorumquake.harness.fuzz import command as fuzz_command
lazy from quorumquake.harness.gate import command as gate_command
lazy from quorumquake.harness.gate.file import read_gate
lazy from quorumquake.harness.guarantees import command as guarantees_command
lazy from quorumquake.harness.isolation import command as isolation_command
lazy from quorumquake.harness.past_bugs import command as past_bugs_command
lazy from quorumquake.harness.qualify import command as qualify_command
lazy from quorumquake.harness.selftest import command as selftest_command
lazy from quorumquake.harness.selftest import soak as soak_command
lazy from quorumquake.harness.test_driver import command as driver_command

# The options of a run that `explore` takes; it varies the others, and some of these if they are not given.
VARIED: Final = (*FIXED_IN_SIMULATION, "seed", "out")

_OF_RUN: Final = frozendict({name: option for name, option in RUN.items() if name not in RESERVED})
_CREDENTIALS_OF_RUN: Final = frozendict({
    name: option.with_default("that of the run") for name, option in CREDENTIALS.items()
})
_TRACES_OF_RUN: Final = frozendict({"trace-url": RUN["trace-url"].with_default("that of the run")})
_OF_RELEASE: Final = run_options("topology", "version", "pd-image", "kv-image", "subnet", "debug-info")
_REAL_CLUSTER: Final = frozendict({
    "cluster": replace(
        RUN["cluster"],
        type=RUN["cluster"].type._replace(metavar="docker[:NAME]|pd://HOST:PORT"),
        help="The cluster: in Docker, or running at pd://. [default: docker]",
    )
})
_REPEATS: Final = whole_number(1, 10_000)


def _suite_options(command: Command) -> Command:
    return dry_run_option("Print the runs with their faults, and stop.")(JUNIT_OPTION(MARKDOWN_OPTION(command)))


def _show_version(context: click.Context, parameter: click.Parameter, value: bool) -> None:
    del parameter
    if value:
        show_version()
        context.exit()


@click.group(
    cls=MainCommand,
    context_settings={"max_content_width": 110},
    epilog="`quorumquake COMMAND -h` explains a command.\n\n"
    "Exit codes: 0 valid, 1 anomaly, 2 usage, 3 unknown, 4 environment, 5 internal error, 130 interrupted.",
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version and exit.",
)
def cli() -> None:
    """Test whether TiKV keeps its consistency guarantees while nodes crash, networks fail and clocks jump."""


@cli.command(cls=GroupedCommand)
@click.argument("workload", required=False)
@takes(_OF_RUN, SERVERS, BINARIES, JOBS, DETAILED_OUTPUT, WATCH)
@CONFIG
@dry_run_option("Print the fault schedule and stop.")
@click.option(
    "--seeds",
    metavar=SEEDS.metavar,
    multiple=True,
    callback=lambda _context, _parameter, lists: SEEDS.read(joined(SEEDS, lists), "--seeds") if lists else None,
    help="Run once with each of these seeds; simulated runs go side by side.",
)
@click.option(
    "--repeat",
    metavar="N",
    callback=lambda _context, _parameter, value: None if value is None else _REPEATS.read(value, "--repeat"),
    help="Run N times, and count the anomalies. The simulated network has different delays each time.",
)
@JUNIT_OPTION
@MARKDOWN_OPTION
@path_option("--scenario", "Run this scenario file instead of a WORKLOAD.")
@output_file_option(
    "--save-scenario", SCENARIO, "Save the run as a scenario, which you can edit and run again.", Group.OUTPUT
)
@watchable(lambda config, **_: read_file(config).get("out"))
def run(typed: dict[str, Any], **given: Any) -> ExitCode:
    """Test a cluster under faults.

    Runs WORKLOAD, injects faults, checks the history and writes a report. Begin with bank;
    `quorumquake list workloads` names the others.
    """
    jobs = typed.pop("jobs", None)
    if has_binary(typed) and given["dry_run"] and given["save_scenario"]:
        raise UsageError("a dry run makes no image of a binary, so --save-scenario cannot name one: omit --dry-run")
    typed = with_run_images(typed, given["config"], dry_run=given["dry_run"])
    return commands.run(typed=typed, jobs=jobs, **given)


@cli.command(cls=GroupedCommand)
@click.argument("workload", required=False)
@takes_with_file(
    run_options(*VARIED),
    {name: RUN[name].with_default("drawn for each run") for name in DRAWN_IN_SIMULATION},
    {"nemesis": RUN["nemesis"].with_default("all; in Docker also most others that TiKV must survive")},
    {"cluster": replace(RUN["cluster"], type=choice(SIMULATED, NEW_IN_DOCKER), help="The cluster to search on.")},
    {name: replace(option, needs=DOCKER) for name, option in ONLY_IN_ROUNDS.items()},
    {name: replace(ONLY_IN_ROUNDS[name], needs=DOCKER).with_default("drawn") for name in ("kv", "value-size")},
    {"rate": replace(RUN["rate"], needs=DOCKER).with_default("as in a deep run")},
    {"concurrency": RUN["concurrency"].with_default("drawn for each run; in Docker as in a deep run")},
    BINARIES,
    EXPLORE,
    WATCH,
)
@JUNIT_OPTION
@watchable()
def explore(workload: str | None, typed: dict[str, Any], junit: Path | None) -> ExitCode:
    """Search for faults and timings that break a guarantee.

    By default it searches the simulated cluster, and needs a WORKLOAD. With --cluster docker or --kv-binary it searches
    a real TiKV.

    Each run has other faults, options and timing. Options that you give stay as they are. On TiKV, each run is a round:
    a deep run on a new cluster, which also draws the settings of the stores, and a workload unless you name one.
    """
    typed = with_images(typed, dry_run="dry-run" in typed)
    cluster = typed.pop("cluster", None)
    if cluster not in (None, SIMULATED, NEW_IN_DOCKER):
        raise UsageError(f"explore cannot search {cluster}, which the TOML file names: give {DOCKER} or {SIM}")
    if folder := typed.get("resume"):
        cluster = search.cluster_to_continue(Path(folder), cluster)
    if cluster == NEW_IN_DOCKER:
        return rounds_command.explore_in_docker(workload, typed, junit)
    if idle := [name for name in (*ONLY_IN_ROUNDS, "round-time", "corpus", "diff", "jobs", "dry-run") if name in typed]:
        raise UsageError(f"--{idle[0]} needs {DOCKER}")
    if workload is None and not folder:
        raise UsageError(f"name a WORKLOAD to search the simulated cluster, or search a real TiKV with {DOCKER}")
    return simulated_command.explore(workload, typed, junit)


@cli.command(cls=GroupedCommand)
@click.argument("file", required=False, type=PATH)
@takes_with_file(
    _REAL_CLUSTER,
    {
        "time-limit": replace(RUN["time-limit"], help="Time after which no program is drawn. [default: 10m]"),
        "concurrency": replace(
            RUN["concurrency"],
            type=whole_number(1, 64),
            help="Number of concurrent programs. [default: 6; 16 with --requests]",
        ),
        "client-anomalies": replace(RUN["client-anomalies"], help="Verdict if client-go gave a wrong answer."),
        "nemesis": replace(
            RUN["nemesis"],
            help="Faults beside the programs: partition, kill, pause, slow-threads, settings. [default: none]",
        ),
        "broken-rules": replace(RUN["broken-rules"], help="Whether a lost lock is only reported, or fails the search."),
    },
    run_options("seed", "known", "only-new", "out"),
    ACCESS,
    GUARDS,
    SERVERS,
    BINARIES,
    FUZZ,
    usual_cluster=NEW_IN_DOCKER,
    ignored_clusters=[SIMULATED],
)
@JUNIT_OPTION
def fuzz(file: Path | None, typed: dict[str, Any], junit: Path | None) -> ExitCode:
    """Search for short programs that break a real TiKV.

    Draws transactions over the calls of client-go, by default for a new cluster in Docker. It holds or loses single
    requests, and shrinks each program that breaks a guarantee. With FILE, the program.json of a finding, it repeats
    that program ten times.

    With --requests, it plays the clients itself, and chooses their timestamps. With --against, it also sends the same
    requests to a second build, and lists what has changed.
    """
    return fuzz_command.fuzz(file, with_images(typed), junit)


@cli.command("test-driver", cls=GroupedCommand)
@takes_with_file(
    CLIENT,
    {
        "client": replace(
            RUN["client"], type=choice("client-go", "client-rust"), help="Test our driver of this library."
        )
    },
    _REAL_CLUSTER,
    ACCESS,
    GUARDS,
    _OF_RELEASE,
    TEST_DRIVER,
    usual_cluster=NEW_IN_DOCKER,
    ignored_clusters=[SIMULATED],
)
def try_driver(typed: dict[str, Any]) -> ExitCode:
    """Test whether a client's driver follows the protocol.

    Tries each capability that the driver claims, without faults, and only on keys below qq/driver/. For each broken
    rule it prints the request and the reply; the exit code is then 1.
    """
    return driver_command.try_driver(typed)


@cli.command()
@click.argument("file", type=PATH)
@takes(
    run_options("deep", "only-new", *OF_RULES, *ADVISORY),
    run_options("topology"),
    CLIENT,
    ACCESS,
    HOSTS,
    KNOWN,
    OUT,
    LABELS,
    KEPT_DATA,
    OWN_PROGRAM,
    TRACES,
    JOBS,
    DETAILED_OUTPUT,
    WATCH,
)
@CONFIG
@RESUME
@_suite_options
@watchable(lambda file, **_: gate_command.out_of(file))
def gate(file: Path, typed: dict[str, Any], junit: Path | None, resume: Path | None, **given: Any) -> ExitCode:
    """Run everything that a release must pass.

    FILE is a TOML file with workloads, faults, versions, seeds, limits and a budget; see 'Gate files' in the manual.
    """
    if (content := read_gate(file)).qualify is not None:
        return qualify_command.qualify(content, typed, junit, file=file, resume=resume, **given)
    if resume:
        raise UsageError(f"--resume needs a qualification, and {file} has no table [qualify]")
    return gate_command.run_gate(file, typed, junit, **given)


@cli.command("past-bugs")
@click.argument("names", metavar="[NAME]...", nargs=-1)
@takes_with_file(_OF_RELEASE, OUT, JOBS, OUTPUT, usual_cluster=NEW_IN_DOCKER)
@_suite_options
def past_bugs(names: tuple[str, ...], typed: dict[str, Any], **given: Any) -> ExitCode:
    """Test a release for bugs that TiKV once had.

    Runs a scenario for each bug on a new cluster in Docker, which takes about a minute each. A NAME such as tikv-13353
    chooses one bug by its issue.
    """
    return past_bugs_command.past_bugs(names, typed, **given)


@cli.command()
@click.argument("a")
@click.argument("b")
@takes_with_file(KNOWN, OUTPUT)
@click.option("--upgrade", metavar="RUNS", help="Also report on these runs, which upgraded a cluster from A to B.")
@output_file_option("--out", COMPARISON, "Write the comparison as an HTML page.")
@names_workloads
def compare(a: str, b: str, typed: dict[str, Any], upgrade: str | None, out: Path | None) -> ExitCode:
    """Compare the runs of two releases, or two drills.

    A is the old release and B the new one: a run folder each, or a folder that contains run folders. Two folders of
    `drill` are compared row by row. The exit code is 1 if B is worse.
    """
    return compare_command.compare(a, b, typed, out, upgrade)


@cli.command(cls=GroupedCommand)
@takes_with_file(
    run_options("cluster", *CLIENT, "time-limit", "seed", "bug", "known", "only-new", "out", "upgrade-to", "deep"),
    ACCESS,
    HOSTS,
    KUBERNETES,
    GUARDS,
    run_options("api-version", "nodes", "latency", "zones", "round-trips", "client-zone"),
    {"nemesis": replace(RUN["nemesis"], help="With --hosts or k8s://: the faults that you allow.")},
    GUARANTEES,
    KEPT_DATA,
    SERVERS,
    JOBS,
)
@_suite_options
def guarantees(typed: dict[str, Any], **given: Any) -> ExitCode:
    """Test the guarantees of a payment system.

    Each guarantee is a workload that runs under faults, by default on the simulated cluster. The result is a table
    that says which guarantees hold.

    A cluster at a URL has no faults by default. A guarantee that speaks of a fault is then not tested.
    """
    return guarantees_command.guarantees(typed, **given)


@cli.command()
@click.argument("url", callback=lambda _context, _parameter, value: DATABASE.read(value, "URL"))
@takes(ISOLATION, run_options("reader", "concurrency", "seed", "out"))
def isolation(url: str, typed: dict[str, Any]) -> ExitCode:
    """Test each isolation level of an SQL database.

    URL is postgresql://USER@HOST/DATABASE or mysql://USER@HOST/DATABASE. The test writes only to the tables
    quorumquake_kv and quorumquake_predicates, which it creates. The exit code is 1 if a level gives less than it
    guarantees.
    """
    return isolation_command.survey_levels(url, typed)


@cli.command()
@click.argument("targets", metavar="RUN_OR_HISTORY...", nargs=-1, required=True)
@takes(CHECK)
@names_workloads
def check(**given: Any) -> ExitCode:
    """Check the history of a run, or one from another tool.

    Takes run folders, and files from this harness, Jepsen (EDN), Porcupine or a spreadsheet (CSV), also compressed
    (.gz). Each gets a verdict. The exit code is that of the worst.
    """
    return history_commands.check(**given)


@cli.command()
@click.argument("source", metavar="HISTORY")
@click.argument("target", metavar="FILE")
@takes(OF_TABLES)
def convert(**options: Any) -> ExitCode:
    """Convert a history to JSON lines or to Jepsen's EDN.

    The suffix of FILE chooses the format: .jsonl or .edn, also .gz. "-" is standard output.
    """
    return file_commands.convert(**options)


@cli.command()
@click.argument("target", metavar="RUN_OR_HISTORY")
@takes(HISTORY, _TRACES_OF_RUN)
@names_workloads
def report(**options: Any) -> ExitCode:
    """Write the HTML report of a run or history, and print its path.

    It also takes the folder of explore, fuzz or drill. Any other folder with run folders gets an index of them.
    """
    return report_command.report(**options)


@cli.command()
@click.argument("folder", metavar="RUN")
@takes(
    {"known": RUN["known"].with_default("those of the run"), "out": RUN["out"].with_default("that of the run")},
    {name: option.with_default("that of the run") for name, option in CERTIFICATES.items()},
    CLIENT | {"client": RUN["client"].with_default("that of the run")},
    OWN_COMMANDS,
    {name: SERVERS[name].with_default("that of the run") for name in ("pd-image", "kv-image", "tidb-image")},
    HOSTS,
    KUBERNETES,
    _CREDENTIALS_OF_RUN,
    _TRACES_OF_RUN,
    DETAILED_OUTPUT,
)
@names_workloads
def replay(folder: str, **options: Any) -> ExitCode:
    """Repeat a run and compare the histories."""
    return commands.replay(folder, **options)


@cli.command()
@click.argument("target", metavar="RUN")
def known(**options: Any) -> ExitCode:
    """Draft the entries for --known from a run.

    Prints an entry for each anomaly. Add the link to the bug report and the date until which you accept it. RUN may
    also be the folder of explore or fuzz.
    """
    return commands.known(**options)


@cli.command(cls=GroupedCommand)
@click.argument("source", metavar="RUN_OR_SCENARIO", type=PATH)
@takes(
    {"out": RUN["out"].with_default("that of the run, or runs/ for a scenario")},
    _CREDENTIALS_OF_RUN,
    _TRACES_OF_RUN,
    DETAILED_OUTPUT,
    ONLY_FOR_REAL_RUNS,
)
@output_file_option("--save-scenario", SCENARIO, "Save the shortest run as a scenario.")
@names_workloads
def shrink(source: Path, **given: Any) -> ExitCode:
    """Find the shortest run that still has the anomaly.

    A simulated run loses as many faults, operations and clients as possible. A run on a real TiKV is repeated on new
    clusters in Docker, with fewer kinds of faults and simpler options; the result says how often that scenario failed.
    An episode of the workload schema becomes a few statements of SQL.
    """
    return commands.shrink(source, **given)


@cli.command("bug-report")
@click.argument("target", metavar="RUN")
@path_option("--out", "Folder for the two files. [default: the run's]", metavar="DIR")
@click.option("--with-cluster-details", is_flag=True, help="Include your own cluster's logs and bounds of regions.")
def bug_report(**given: Any) -> ExitCode:
    """Write an issue for TiKV about a run's finding.

    Writes a text in Markdown and an archive, both without private keys and passwords. It sends nothing. RUN may also be
    the folder of explore or fuzz; each of its anomalies then gets a report.
    """
    return bug_report_command.write_bug_report(**given)


@cli.command()
@click.argument("bugs", nargs=-1)
@takes(OUTPUT)
@path_option("--scenarios", "Write the shortest run with each bug to DIR.", metavar="DIR")
@output_file_option("--table", BUG_TABLE, "Update the table of found bugs in this Markdown file.")
def selftest(bugs: tuple[str, ...], typed: dict[str, Any], scenarios: Path | None, table: Path | None) -> ExitCode:
    """Verify that the checkers find the planted bugs.

    BUGS are names from `quorumquake list bugs`; without a name, all of them are tested.
    """
    return selftest_command.selftest(bugs, typed.get("format"), scenarios, table)


@cli.command()
@click.option("--runs", metavar="N", type=click.IntRange(1), default=100, show_default=True, help="Number of runs.")
@output_file_option("--tally", SOAK_TALLY, "Count the runs of each commit in this JSON file.")
@takes(DETAILED_OUTPUT)
def soak(runs: int, tally: Path | None, typed: dict[str, Any]) -> ExitCode:
    """Search for false alarms on the simulated cluster.

    Runs all workloads but http and placement with all faults and modes, each time with other options. The cluster has
    no bug, so no run may have an anomaly.
    """
    return soak_command.soak(runs, tally, output_of(typed))


@cli.command("list")
@click.argument(
    "what",
    type=click.Choice(["all", "workloads", "faults", "nemeses", "bugs", "kinds", "anomalies", "runs"]),
    default="all",
)
@takes(OUT, OUTPUT)
def list_(**options: Any) -> ExitCode:
    """List workloads, faults, planted bugs, anomalies and more.

    `quorumquake list faults` and `quorumquake list nemeses` both print the names that --nemesis takes.
    """
    return list_command.list_(**options)


for command in (*declared("commands"), qualify, new, doctor, build_client, hosts, keys, cluster):
    cli.add_command(command)


def invoke(arguments: list[str]) -> ExitCode:
    """Run a command line.

    Raises:
        UsageError: the command line is wrong.
    """
    if not is_unicode(arguments) and arguments[0] not in ("check", "report", "convert"):  # these store no names
        place = next(place for place, word in enumerate(arguments) if not is_unicode(word))
        raise UsageError(f"the word after `{['quorumquake', *arguments][place]}` must be text in UTF-8")
    try:
        return ExitCode(cli.main(arguments, prog_name="quorumquake", standalone_mode=False))
    except click.exceptions.NoArgsIsHelpError as error:
        click.echo(error.format_message(), err=True)
        return ExitCode.USAGE
    except click.ClickException as error:
        raise UsageError(error.format_message()) from None
    except click.Abort:  # click's name for Ctrl-C
        raise KeyboardInterrupt from None
    except SystemExit:
        if "_QUORUMQUAKE_COMPLETE" in os.environ:  # click has completed a word for the shell
            return ExitCode.VALID
        raise
