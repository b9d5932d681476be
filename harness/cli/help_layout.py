"""The layout of the help: commands by task, options by topic and by kind of cluster, and the short help of ``run``."""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Iterable
from typing import Any, Final

import click

from quorumquake.harness.config.option_table import DOCKER, K8S, PD, REAL, RUNNING, SIM, SQL, TIKV, Group, Option

COMMANDS_BY_TASK: Final = {
    "Test TiKV": ("run", "explore", "past-bugs", "fuzz", "guarantees"),
    "Judge a release": ("gate", "compare", "known"),
    "Examine a run": ("report", "check", "replay", "shrink", "bug-report"),
    "Prepare": ("doctor", "list", "new", "cluster", "hosts", "test-driver"),
    "Search the simulation": ("selftest", "soak"),
    "Other systems": ("isolation", "convert"),
}

# `run -h` shows only these options, and must fit on two screens of 80 columns and 24 lines.
_FIRST_OPTIONS: Final = (
    "--cluster",
    "--version",
    "--topology",
    "--nemesis",
    "--time-limit",
    "--deep",
    "--concurrency",
    "--seed",
    "--bug",
    "--fail-fast",
    "--dry-run",
    "--out",
)

_OTHER_SYSTEMS: Final = "Other systems (SQL databases and HTTP services)"
_ZONES: Final = "Zones (simulated or in Docker)"
_REAL_TIKV: Final = "Any real TiKV"
_OWN_CLUSTER: Final = "Your own cluster (--cluster pd://HOST:PORT)"
_HEADING_BY_NEED: Final = {
    SIM: "The simulated cluster (--cluster sim)",
    REAL: _REAL_TIKV,
    TIKV: _REAL_TIKV,
    DOCKER: "TiKV in Docker (--cluster docker)",
    PD: _OWN_CLUSTER,
    RUNNING: _OWN_CLUSTER,
    K8S: "TiKV on Kubernetes (--cluster k8s://NAMESPACE/NAME)",
    SQL: _OTHER_SYSTEMS,
}
# For these options, the heading does not follow from the cluster that they need.
_HEADING_BY_NAME: Final = {
    "cluster": Group.GENERAL,
    "bug": Group.FAULTS,  # the mistakes of applications work on every cluster
    "zones": _ZONES,
    "round-trips": _ZONES,
    "client-zone": _ZONES,
    "target": _OTHER_SYSTEMS,
    "mapping": _OTHER_SYSTEMS,
    "trace-url": _OTHER_SYSTEMS,
}
_HEADINGS: Final = (*Group, _ZONES, *_HEADING_BY_NEED.values())

_OPTION_WIDTH: Final = 23  # columns for the name of an option; a longer one has its text on the next line
_GAPS: Final = 4  # columns that click puts before and after the name
_DO_NOT_WRAP: Final = "\b\n"  # click keeps the line breaks of a paragraph that begins with this


class GroupedOption(click.Option):
    """An option that knows its heading in the help."""

    def __init__(self, *arguments: Any, heading: str, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.heading = heading


def heading_of(option: Option) -> str:
    """Return the heading of an option in the help: the kind of cluster that it needs, or else its topic."""
    return _HEADING_BY_NAME.get(option.name) or _HEADING_BY_NEED.get(option.needs, option.group)


def options_by_heading(parameters: Iterable[click.Parameter]) -> dict[str, list[click.Option]]:
    """Group the options among ``parameters`` by heading, in the order of the help. Empty groups are left out."""
    groups: dict[str, list[click.Option]] = {heading: [] for heading in _HEADINGS}
    for parameter in parameters:
        if isinstance(parameter, click.Option):
            heading = parameter.heading if isinstance(parameter, GroupedOption) else Group.GENERAL
            groups[heading].append(parameter)
    return {heading: options for heading, options in groups.items() if options}


def summary_of(command: click.Command) -> str:
    """Return the first line of a command's help."""
    return inspect.cleandoc(command.help or "").partition("\n")[0]


def _write_options(
    context: click.Context, formatter: click.HelpFormatter, heading: str, options: Iterable[click.Parameter]
) -> None:
    """Write a heading and its options to the help. Unlike click, never break a name such as --kv-config at a dash."""
    width = formatter.width - _OPTION_WIDTH - _GAPS
    rows = []
    for option in options:
        if record := option.get_help_record(context):
            name, text = record
            rows.append((name.ljust(_OPTION_WIDTH), _DO_NOT_WRAP + textwrap.fill(text, width, break_on_hyphens=False)))
    with formatter.section(heading):
        formatter.write_dl(rows, col_max=_OPTION_WIDTH)


class GroupedCommand(click.Command):
    """A command with so many options that its help has a heading for each group."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the options of each group to the help, with all texts in the same column."""
        for heading, options in options_by_heading(self.get_params(ctx)).items():
            _write_options(ctx, formatter, heading, options)


def _show_short_help(context: click.Context, parameter: click.Parameter, is_given: bool) -> None:
    """If ``-h`` is given, print the help of ``run`` with only the options for a first run, and exit."""
    del parameter
    if not is_given or context.resilient_parsing:
        return
    command = context.command
    by_name = {each.opts[0]: each for each in command.params}
    formatter = context.make_formatter()
    command.format_usage(context, formatter)
    command.format_help_text(context, formatter)
    _write_options(context, formatter, "Common options", [by_name[name] for name in _FIRST_OPTIONS])
    formatter.write_paragraph()
    formatter.write_text("`quorumquake run --help` lists all options, by kind of cluster.")
    click.echo(formatter.getvalue(), nl=False)
    context.exit()


class RunCommand(GroupedCommand):
    """The command ``run``, whose ``-h`` shows only the common options, and whose ``--help`` shows all."""

    _short_help_option = click.Option(
        ["-h"],
        is_flag=True,
        is_eager=True,
        expose_value=False,
        callback=_show_short_help,
        help="Show only the common options and exit.",
    )

    def get_help_option_names(self, ctx: click.Context) -> list[str]:
        """Return the option that shows the whole help."""
        del ctx
        return ["--help"]

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        """Return the parameters of the command, with ``--help`` and ``-h``."""
        return [*super().get_params(ctx), self._short_help_option]


class MainCommand(click.Group):
    """The command ``quorumquake``, whose help lists the subcommands by task."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the subcommands of each task to the help, and then the options."""
        width = max(len(name) for name in self.commands)
        for task, names in COMMANDS_BY_TASK.items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), summary_of(self.commands[name])) for name in names])
        click.Command.format_options(self, ctx, formatter)
