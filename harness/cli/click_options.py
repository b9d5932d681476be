"""Makes the options of click from the rows of the option table, and adds the options of the TOML file."""

import functools
import os
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import click

from quorumquake.harness.cli.help_layout import GroupedOption, heading_of
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER, SIMULATED, parse_cluster
from quorumquake.harness.config.command_options import BINARIES
from quorumquake.harness.config.docker_options import OF_TIDB
from quorumquake.harness.config.image_names import is_binary
from quorumquake.harness.config.option_table import Group, Option
from quorumquake.harness.config.option_types import (
    COLUMNS,
    FLAG,
    NAMES,
    PAIRS,
    PRELUDE,
    ROUND_TRIPS,
    SEEDS,
    SETTINGS,
    ZONES,
    OptionType,
)
from quorumquake.harness.config.options import CERTIFICATES, RUN, run_options
from quorumquake.harness.config.output_kinds import JUNIT, MARKDOWN, SCENARIO, OutputKind
from quorumquake.harness.config.preload import PRELOAD
from quorumquake.harness.config.server_settings import joined_settings
from quorumquake.harness.config.small_limits import SMALL_LIMITS
from quorumquake.harness.core.errors import ExitCode, UsageError
lazy from quorumquake.harness.config.given_options import read_file
lazy from quorumquake.harness.live.server import with_page
lazy from quorumquake.harness.records.orders import Address
lazy from quorumquake.harness.run import binaries
lazy from quorumquake.harness.run.shared_options import shared_options
lazy from quorumquake.harness.stored.own_code import naming
lazy from quorumquake.reports.terminal.console import say

Command = Callable[..., ExitCode]

PATH: Final = click.Path(path_type=Path)
# Their values are lists with commas. If the user repeats such an option, the command gets all its lists.
LISTS: Final = (NAMES, SEEDS, COLUMNS, PRELUDE, PRELOAD, ROUND_TRIPS, SMALL_LIMITS, ZONES)


def takes(*tables: Mapping[str, Option]) -> Callable[[Command], Command]:
    """Return a decorator that adds the options in ``tables`` to a command.

    The command gets them in its argument ``typed``, which maps the name of each option that the user gave to its value.
    """
    known = {name: option for table in tables for name, option in table.items()}

    def decorate(command: Command) -> Command:
        @functools.wraps(command)
        def call(**arguments: Any) -> ExitCode:
            values = {name: arguments.pop(name.replace("-", "_")) for name in known}
            return command(typed={name: value for name, value in values.items() if value is not None}, **arguments)

        for option in reversed(known.values()):
            call = _click_option(option)(call)
        return call

    return decorate


def takes_with_file(
    *tables: Mapping[str, Option], usual_cluster: str = SIMULATED, ignored_clusters: Collection[str] = ()
) -> Callable[[Command], Command]:
    """Like ``takes``, but the command also has ``--config``, and ``typed`` also has the file's ``shared_options``.

    Args:
        tables: the options of the command.
        usual_cluster: its cluster if nothing names one.
        ignored_clusters: the kinds of clusters that mean nothing to the command if the file names them.
    """
    known = {name: option for table in tables for name, option in table.items()}

    def decorate(command: Command) -> Command:
        @functools.wraps(command)
        def call(typed: dict[str, Any], config: Path | None, **arguments: Any) -> ExitCode:
            file = read_file(config)
            if parse_cluster(file.get("cluster", SIMULATED)).kind in ignored_clusters:
                file.pop("cluster", None)
            return command(typed=with_shared(typed, file, known, usual_cluster), **arguments)

        return takes(known)(CONFIG(call))

    return decorate


def names_workloads(command: Command) -> Command:
    """Add ``--workload`` to a command that opens stored runs. They may then import the workloads that it names."""

    @functools.wraps(command)
    def call(named: Sequence[str], **arguments: Any) -> ExitCode:
        with naming(named):
            return command(**arguments)

    help_ = "Import this workload, although you have not run it here; may be repeated."
    return click.option("--workload", "named", metavar="MODULE:CLASS", multiple=True, help=help_)(call)


def watchable(out_in_file: Callable[..., str | None] = lambda **_: None) -> Callable[[Command], Command]:
    """Return a decorator that carries out ``--watch``, for a command that ``takes`` the options of ``WATCH``.

    ``out_in_file`` gets the command's arguments, and returns the folder for its runs if a file names that.
    """

    def decorate(command: Command) -> Command:
        @functools.wraps(command)
        def call(typed: dict[str, Any], **arguments: Any) -> ExitCode:
            port = typed.pop("port", 0)
            if not typed.pop("watch", False):
                if port:
                    raise UsageError("--port needs --watch")
                return command(typed=typed, **arguments)
            if arguments.get("dry_run") or "dry-run" in typed:
                raise UsageError("--watch does not go together with --dry-run")
            if typed.get("scheduler") or parse_cluster(typed.get("cluster", SIMULATED)).in_kubernetes:
                raise UsageError("--watch shows only runs on this machine, so none of --scheduler or on Kubernetes")
            out = Path(typed.get("resume") or typed.get("out") or out_in_file(**arguments) or RUN["out"].default)

            def carry_out(address: Address) -> ExitCode:
                say(f"watch it at {address.url}")
                return command(typed=typed, **arguments)

            return with_page(carry_out, out, port=port)

        return call

    return decorate


def with_shared(
    typed: dict[str, Any], file: Mapping[str, Any], known: Mapping[str, Option], usual_cluster: str = SIMULATED
) -> dict[str, Any]:
    """Return the typed options, and the ``shared_options`` of the file that are among the ``known`` ones."""
    if has_binary(typed):
        typed = {"cluster": NEW_IN_DOCKER, **typed}
    if typed.get("resume"):  # the search has stored all others
        known = {name: option for name, option in known.items() if name in CERTIFICATES}
    beside_settings = {name: value for name, value in typed.items() if name != "set"}
    shared = shared_options(file, beside_settings, known, usual_cluster)
    return shared | typed | joined_settings(shared, typed)


def joined(type_: OptionType, lists: Sequence[str]) -> str:
    """Join the values of a repeated option to one list. Only the steps of a prelude count more than once."""
    return ",".join(lists if type_ is PRELUDE else dict.fromkeys(lists))


def _click_option(option: Option) -> Callable[..., Any]:
    def read(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
        del context, parameter
        if value is None or value == ():
            return None
        return option.read(joined(option.type, value) if option.type in LISTS else value, "--")

    default = f" [default: {option.default}]" if option.default and "[default" not in option.help else ""
    return click.option(
        f"--{option.name}",
        cls=GroupedOption,
        heading=heading_of(option),
        metavar=option.type.metavar or None,
        is_flag=option.type is FLAG,
        is_eager=option.name == "dry-run",  # output options look at it
        multiple=option.type in (PAIRS, SETTINGS) or option.type in LISTS,
        default=None,
        callback=read,
        help=option.help + default,
    )


def path_option(name: str, help_: str, metavar: str = "FILE") -> Callable[..., Any]:
    """Return a decorator that adds an option whose value is a ``Path``. TOML files have no key for such an option."""
    return click.option(name, metavar=metavar, type=PATH, help=help_)


def output_file_option(name: str, kind: OutputKind, help_: str, group: Group = Group.GENERAL) -> Callable[..., Any]:
    """Like ``path_option``, for a file that the command writes at its end. The option creates the file's folder."""

    def prepare(context: click.Context, parameter: click.Parameter, file: Path | None) -> Path | None:
        del parameter
        if file is None:
            return None
        if context.params.get("dry_run") and kind is not SCENARIO:  # a scenario is the plan, and needs no run
            raise UsageError(f"{name} does not go together with --dry-run")
        if problem := _prepare_folder(file):
            raise UsageError(f"{name}: cannot write {file}: {problem}")
        kind.require_replaceable(file, f"{name}: ")
        return file

    return click.option(name, cls=GroupedOption, heading=group, metavar="FILE", type=PATH, callback=prepare, help=help_)


def dry_run_option(help_: str) -> Callable[..., Any]:
    """Return a decorator that adds ``--dry-run``. It is eager, because output options look at it."""
    return click.option("--dry-run", cls=GroupedOption, heading=Group.OUTPUT, is_flag=True, is_eager=True, help=help_)


def _prepare_folder(file: Path) -> str:
    """Create the folder of a file. Return why the file cannot be written; empty if it can."""
    try:
        if file.is_dir():
            return "it is a folder"
        file.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        return f"cannot create the folder {file.parent}: {error.strerror}"
    return "" if os.access(file.parent, os.W_OK | os.X_OK) else f"the folder {file.parent} is not writable"


def has_binary(typed: Mapping[str, Any]) -> bool:
    """Return whether an option names a server that the user has built."""
    return any(name in typed for name in BINARIES) or is_binary(typed.get("against", ""))


def with_images(typed: dict[str, Any], *, dry_run: bool = False) -> dict[str, Any]:
    """Return the options with an image instead of each binary. A dry run does not make these images."""
    return binaries.with_images(typed, dry_run=dry_run) if has_binary(typed) else typed


def with_run_images(typed: dict[str, Any], config: Path | None, *, dry_run: bool = False) -> dict[str, Any]:
    """Like ``with_images``, for a command that reads its TOML file itself. That file may choose the other server."""
    if not has_binary(typed):
        return typed
    images = run_options("topology", "version", "pd-image", "kv-image", *OF_TIDB)
    return with_images(with_shared(typed, read_file(config), images), dry_run=dry_run)


CONFIG = path_option("--config", "TOML file with options. [default: quorumquake.toml]")
JUNIT_OPTION = output_file_option("--junit", JUNIT, "Write the outcomes as JUnit XML.", Group.OUTPUT)
MARKDOWN_OPTION = output_file_option(
    "--markdown", MARKDOWN, "Write the summary as Markdown, such as for a comment on a pull request.", Group.OUTPUT
)
