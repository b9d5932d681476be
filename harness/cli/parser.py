"""Parses command lines: the commands, their arguments and their options."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import click

from quorumquake.harness.cli import show_version
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.option_types import DATABASE, FLAG, PAIRS, SEEDS, whole_number
from quorumquake.harness.core.options import (
    CHECK,
    EXPLORE,
    GUARANTEES,
    HISTORY,
    ISOLATION,
    KNOWN,
    OF_TABLES,
    OUT,
    OUTPUT,
    RUN,
    SERVERS,
    Option,
)

_DRAWN: Final = ("locks", "commit", "read-from", "staleness", "concurrency", "nodes", "latency")
# The options of a run that `explore` takes; it varies the others, and those of _DRAWN that are not given.
VARIED: Final = ("nemesis", *_DRAWN, "bug", "workload-opt", "seed", "out")
DEFAULT_NAME: Final = "default"  # of a cluster that stays

_CONFIG = click.option("--config", metavar="FILE", type=click.Path(path_type=Path), help="TOML file with options.")


def _takes(*tables: Mapping[str, Option]) -> Callable[[Callable[..., ExitCode]], Callable[..., ExitCode]]:
    """Add the options in these tables to a command, whose argument ``typed`` maps names of given options to values."""
    known = {name: option for table in tables for name, option in table.items()}

    def decorate(command: Callable[..., ExitCode]) -> Callable[..., ExitCode]:
        @functools.wraps(command)
        def call(**arguments: Any) -> ExitCode:
            values = {name: arguments.pop(name.replace("-", "_")) for name in known}
            return command(typed={name: value for name, value in values.items() if value is not None}, **arguments)

        for option in reversed(known.values()):
            call = _click_option(option)(call)
        return call

    return decorate


def _click_option(option: Option) -> Callable[..., Any]:
    def read(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
        del context, parameter
        return None if value is None or value == () else option.read(value, "--")

    default = f" [default: {option.default}]" if option.default and "[default" not in option.help else ""
    return click.option(
        f"--{option.name}",
        metavar=option.type.metavar or None,
        is_flag=option.type is FLAG,
        multiple=option.type is PAIRS,
        default=None,
        callback=read,
        help=option.help + default,
    )


def _commands() -> ModuleType:
    from quorumquake.harness.cli import commands  # noqa: PLC0415 (half a second that --help does not need)

    return commands


def _history_commands() -> ModuleType:
    from quorumquake.harness.cli import history_commands  # noqa: PLC0415 (as in _commands)

    return history_commands


def _cluster_commands() -> ModuleType:
    from quorumquake.harness.cli import cluster_commands  # noqa: PLC0415 (slow, and only needed for these commands)

    return cluster_commands


def _show_version(context: click.Context, parameter: click.Parameter, value: bool) -> None:
    del parameter
    if value:
        show_version()
        context.exit()


@click.group(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110})
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version and exit.",
)
def cli() -> None:
    """Test whether TiKV keeps its consistency promises while nodes crash, networks fail and clocks jump.

    Exit codes: 0 valid, 1 anomaly, 2 usage, 3 unknown, 4 environment, 5 internal error, 130 interrupted.
    """


_JUNIT = click.option(
    "--junit", metavar="FILE", type=click.Path(path_type=Path), help="Write the outcomes as JUnit XML."
)


@cli.command()
@click.argument("workload", required=False)
@_takes(RUN, SERVERS, OUTPUT)
@_CONFIG
@click.option("--dry-run", is_flag=True, help="Print the fault schedule and stop.")
@click.option(
    "--seeds",
    metavar=SEEDS.metavar,
    callback=lambda _context, _parameter, value: value and SEEDS.read(value, "--seeds"),
    help="Run once with each of these seeds, several at a time.",
)
@click.option(
    "--repeat",
    metavar="N",
    callback=lambda _context, _parameter, value: value and whole_number(1, 10_000).read(value, "--repeat"),
    help="Run so many times, and count the anomalies. A simulated network has another timing each time.",
)
@_JUNIT
@click.option("--scenario", metavar="FILE", type=click.Path(path_type=Path), help="Run this scenario, not WORKLOAD.")
@click.option(
    "--save-scenario", metavar="FILE", type=click.Path(path_type=Path), help="Write the run to a file to edit and run."
)
def run(**given: Any) -> ExitCode:
    """Test a cluster under faults.

    Runs WORKLOAD, injects faults, checks the history and writes a report.
    """
    return _commands().run(**given)


@cli.command()
@click.argument("workload")
@_takes(
    {name: RUN[name].with_default("drawn for each run") if name in _DRAWN else RUN[name] for name in VARIED},
    {"nemesis": RUN["nemesis"].with_default("all")},
    EXPLORE,
)
def explore(workload: str, typed: dict[str, Any]) -> ExitCode:
    """Search for faults and timings that break a promise.

    Runs WORKLOAD many times on the simulated cluster, each time with other faults, options and timing. Options that you
    give stay as they are.
    """
    from quorumquake.harness.campaigns.explore import explore as search  # noqa: PLC0415 (as in _commands)

    return search(workload, typed)


@cli.command()
@click.argument("file", type=click.Path(path_type=Path))
@_takes(KNOWN, OUT, OUTPUT)
@_JUNIT
def gate(file: Path, typed: dict[str, Any], junit: Path | None) -> ExitCode:
    """Run everything that a release must pass.

    FILE is a TOML file with workloads, faults, versions, seeds, limits and a budget; see docs/ci.md.
    """
    from quorumquake.harness.campaigns.gate import run_gate  # noqa: PLC0415 (as in _commands)

    return run_gate(file, typed, junit)


@cli.command()
@click.argument("a")
@click.argument("b")
@_takes(KNOWN, OUTPUT)
@click.option("--upgrade", metavar="RUNS", help="Runs that upgraded a cluster from A to B: add what they showed.")
@click.option("--out", metavar="FILE", type=click.Path(path_type=Path), help="Write the comparison as an HTML page.")
def compare(a: str, b: str, typed: dict[str, Any], upgrade: str | None, out: Path | None) -> ExitCode:
    """Compare the runs of two releases.

    A is the old release and B the new one: a run folder each, or a folder that contains run folders. The exit code is 1
    if B is worse.
    """
    from quorumquake.harness.campaigns.compare import compare as compare_runs  # noqa: PLC0415 (as in _commands)

    return compare_runs(a, b, typed, out, upgrade)


@cli.command()
@_takes(
    {name: RUN[name] for name in ("cluster", "client", "time-limit", "seed", "bug", "known", "out", "upgrade-to")},
    GUARANTEES,
    SERVERS,
)
def guarantees(typed: dict[str, Any]) -> ExitCode:
    """Test the promises of a payment system.

    Each promise is a workload that runs under faults. The result is a table that says which promises hold.

    A cluster at a URL has no faults by default. A promise that speaks of a fault is then not tested.
    """
    from quorumquake.harness.campaigns.guarantees import guarantees as test_guarantees  # noqa: PLC0415 (as in _commands)

    return test_guarantees(typed)


@cli.command()
@click.argument("url", callback=lambda _context, _parameter, value: DATABASE.read(value, "URL"))
@_takes(ISOLATION, {name: RUN[name] for name in ("concurrency", "seed", "out")})
def isolation(url: str, typed: dict[str, Any]) -> ExitCode:
    """Show what each isolation level of an SQL database gives.

    URL is postgresql://USER@HOST/DATABASE or mysql://USER@HOST/DATABASE. The test writes only to the table
    quorumquake_kv, which it creates. The exit code is 1 if a level gives less than it promises.
    """
    from quorumquake.harness.campaigns.isolation import survey_levels  # noqa: PLC0415 (as in _commands)

    return survey_levels(url, typed)


@cli.command()
@click.argument("targets", metavar="RUN_OR_HISTORY...", nargs=-1, required=True)
@_takes(CHECK)
def check(**given: Any) -> ExitCode:
    """Check the histories of runs or other tools.

    Takes run folders, and files from this harness, Jepsen (EDN), Porcupine or a spreadsheet (CSV), also compressed
    (.gz). Each gets a verdict. The exit code is that of the worst.
    """
    return _history_commands().check(**given)


@cli.command()
@click.argument("source", metavar="HISTORY")
@click.argument("target", metavar="FILE")
@_takes(OF_TABLES)
def convert(**options: Any) -> ExitCode:
    """Write a history in another format.

    The suffix of FILE says which: .jsonl or .edn, also .gz. "-" is standard output.
    """
    return _history_commands().convert(**options)


@cli.command()
@click.argument("target", metavar="RUN_OR_HISTORY")
@_takes(HISTORY)
def report(**options: Any) -> ExitCode:
    """Write the HTML report of a run or history, and print its path."""
    return _commands().report(**options)


@cli.command()
@click.argument("target", metavar="RUN")
@_takes(
    {"known": RUN["known"].with_default("those of the run"), "out": RUN["out"].with_default("that of the run")}, OUTPUT
)
def replay(**options: Any) -> ExitCode:
    """Repeat a run and compare the histories."""
    return _commands().replay(**options)


@cli.command()
@click.argument("target", metavar="RUN")
def known(**options: Any) -> ExitCode:
    """Draft the entries for --known from a run.

    Prints an entry for each anomaly. Add the link to the bug report and the date until which you accept it.
    """
    return _commands().known(**options)


@cli.command()
@click.argument("target", metavar="RUN_OR_SCENARIO", type=click.Path(path_type=Path))
@_takes({"out": RUN["out"].with_default("that of the run; for a scenario runs")}, OUTPUT)
@click.option("--save-scenario", metavar="FILE", type=click.Path(path_type=Path), help="Write the result to a file.")
def shrink(**given: Any) -> ExitCode:
    """Find the shortest run that still has the anomaly.

    Leaves out as many faults, operations and clients as possible, runs what is left, and reports it. It works only on
    the simulated cluster.
    """
    return _commands().shrink(**given)


@cli.command()
@click.argument("bugs", nargs=-1)
@_takes(OUTPUT)
@click.option(
    "--scenarios", metavar="DIR", type=click.Path(path_type=Path), help="Write the shortest run with each bug to DIR."
)
@click.option("--table", metavar="FILE", type=click.Path(path_type=Path), help="Update the table in a Markdown file.")
def selftest(bugs: tuple[str, ...], typed: dict[str, Any], scenarios: Path | None, table: Path | None) -> ExitCode:
    """Find the planted bugs, to show that the checkers can.

    BUGS are names from `quorumquake list bugs`; without a name, all of them are tested.
    """
    from quorumquake.harness.campaigns.selftest import selftest as find_bugs  # noqa: PLC0415 (as in _commands)

    return find_bugs(bugs, typed.get("format"), scenarios, table)


@cli.command()
@click.option("--runs", metavar="N", type=click.IntRange(1), default=100, show_default=True, help="Number of runs.")
@click.option("--tally", metavar="FILE", type=click.Path(path_type=Path), help="Add up the runs of each commit here.")
@_takes(OUTPUT)
def soak(runs: int, tally: Path | None, typed: dict[str, Any]) -> ExitCode:
    """Test the simulated cluster without a bug: no run may have an anomaly.

    Runs all workloads but http and placement with all faults and modes, each time with other options.
    """
    from quorumquake.harness.campaigns.soak import soak as count_runs  # noqa: PLC0415 (as in _commands)

    return count_runs(runs, tally, typed.get("format"))


@cli.command("list")
@click.argument(
    "what",
    type=click.Choice(["all", "workloads", "faults", "nemeses", "bugs", "kinds", "anomalies", "runs"]),
    default="all",
)
@_takes(OUT, OUTPUT)
def list_(**options: Any) -> ExitCode:
    """List workloads, faults, bugs, kinds of histories, anomalies and runs.

    `quorumquake list faults` and `quorumquake list nemeses` both print the names that --nemesis takes.
    """
    return _commands().list_(**options)


@cli.group()
def new() -> None:
    """Write files to begin with."""


@new.command("workload")
@click.argument("name")
def new_workload(name: str) -> ExitCode:
    """Write an example of a workload and its test to this folder.

    NAME is that of the workload, such as ticket-sales.
    """
    from quorumquake.harness.cli.new import new_workload as write  # noqa: PLC0415 (as in _commands)

    click.echo(write(name, Path.cwd()))
    return ExitCode.VALID


@new.command("examples")
def new_examples() -> ExitCode:
    """Copy the examples of the documentation to examples/ in this folder."""
    from quorumquake.harness.cli.new import new_examples as write  # noqa: PLC0415 (as in _commands)

    click.echo(write(Path.cwd()))
    return ExitCode.VALID


@cli.command()
@_takes(OUTPUT)
def doctor(**options: Any) -> ExitCode:
    """Examine what works on this machine."""
    return _commands().doctor(**options)


@cli.group()
def cluster() -> None:
    """Manage clusters in Docker that outlive a run."""


@cluster.command()
@click.option("--name", metavar="NAME", default=DEFAULT_NAME, show_default=True, help="Name of the cluster.")
@_takes(SERVERS)
@_CONFIG
def up(**options: Any) -> ExitCode:
    """Start a cluster, and print the value of --cluster for it."""
    return _cluster_commands().up(**options)


@cluster.command()
@click.argument("name", metavar="[NAME]", default="")
@_takes(OUTPUT)
def status(**options: Any) -> ExitCode:
    """List one cluster or all, with their nodes and the faults in force."""
    return _cluster_commands().status(**options)


@cluster.command()
@click.argument("target", metavar="[NAME|RUN]", default=DEFAULT_NAME)
def heal(**options: Any) -> ExitCode:
    """Remove all faults from a cluster, or from the cluster of a run."""
    return _cluster_commands().heal(**options)


@cluster.command()
@click.argument("name", default=DEFAULT_NAME)
@click.option("--out", metavar="DIR", default="logs", show_default=True, help="Folder for the files.")
def logs(**options: Any) -> ExitCode:
    """Write the log of each node to a folder."""
    return _cluster_commands().logs(**options)


@cluster.command()
@click.argument("name", default=DEFAULT_NAME)
def down(**options: Any) -> ExitCode:
    """Remove a cluster."""
    return _cluster_commands().down(**options)


@cluster.command()
@click.option("--all", "everything", is_flag=True, help="Also remove clusters that `up` has started.")
def clean(**options: Any) -> ExitCode:
    """Remove what crashed runs left behind."""
    return _cluster_commands().clean(**options)


def invoke(arguments: list[str]) -> ExitCode:
    """Run a command line.

    Raises:
        UsageError: the command line is wrong.
    """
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
