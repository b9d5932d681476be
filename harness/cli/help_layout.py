"""The layout of the help: commands by task, options by topic and by kind of cluster, and the screen of ``-h``."""

import inspect
import re
import textwrap
from collections.abc import Iterable, Sequence
from typing import Any, Final

import click

from quorumquake.harness.cli.short_help import BRIEFLY, FIRST_COMMANDS, SHORT_HELP, ShortHelp
from quorumquake.harness.config.option_table import DOCKER, K8S, PD, REAL, RUNNING, SIM, SQL, TIKV, Group, Option

COMMANDS_BY_TASK: Final = frozendict({
    "Test TiKV": ("run", "lab", "explore", "past-bugs", "fuzz", "guarantees"),
    "Judge a release": ("qualify", "gate", "drill", "compare", "known"),
    "Examine a run": ("report", "check", "replay", "shrink", "bug-report"),
    "Prepare": ("doctor", "build-client", "list", "new", "cluster", "hosts", "keys", "test-driver"),
    "Search the simulation": ("selftest", "soak"),
    "Other systems": ("isolation", "convert"),
})

_OTHER_SYSTEMS: Final = "Other systems (SQL databases and HTTP services)"
_ZONES: Final = "Zones (simulated or in Docker)"
_REAL_TIKV: Final = "Any real TiKV"
_OWN_CLUSTER: Final = "Your own cluster (--cluster pd://HOST:PORT)"
_HEADING_BY_NEED: Final = frozendict({
    SIM: "The simulated cluster (--cluster sim)",
    REAL: _REAL_TIKV,
    TIKV: _REAL_TIKV,
    DOCKER: "TiKV in Docker (--cluster docker)",
    PD: _OWN_CLUSTER,
    RUNNING: _OWN_CLUSTER,
    K8S: "TiKV on Kubernetes (--cluster k8s://NAMESPACE/NAME)",
    SQL: _OTHER_SYSTEMS,
})
# For these options, the heading does not follow from the cluster that they need.
_HEADING_BY_NAME: Final = frozendict({
    "cluster": Group.GENERAL,
    "bug": Group.FAULTS,  # the mistakes of applications work on every cluster
    "zones": _ZONES,
    "round-trips": _ZONES,
    "client-zone": _ZONES,
    "target": _OTHER_SYSTEMS,
    "mapping": _OTHER_SYSTEMS,
    "trace-url": _OTHER_SYSTEMS,
})
_HEADINGS: Final = (*Group, _ZONES, *_HEADING_BY_NEED.values())

_OPTION_WIDTH: Final = 23  # columns for the name of an option; a longer one has its text on the next line
_SHORT_OPTION_WIDTH: Final = 24  # the same for `-h`, which uses fewer columns if its names are shorter
_GAPS: Final = 4  # columns that click puts before and after the name
_DO_NOT_WRAP: Final = "\b\n"  # click keeps the line breaks of a paragraph that begins with this
_DEFAULT: Final = re.compile(r" \[default: .*")
_FIRST_PARAGRAPHS: Final = 2  # of a command's docstring, which `-h` shows: the summary and one more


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


def _words_of(context: click.Context) -> list[str]:
    """Return the words that call a command after ``quorumquake``, such as ``cluster`` and ``up``."""
    return [*_words_of(context.parent), context.command.name or ""] if context.parent else []


def _short_help_of(context: click.Context) -> ShortHelp:
    return SHORT_HELP[" ".join(_words_of(context))]


def _write_paragraph(formatter: click.HelpFormatter, text: str, indent: str = "", later_indent: str = "") -> None:
    """Write a paragraph. Unlike click, never break a name such as --kv-config at a dash, nor a long word."""
    lines = textwrap.wrap(
        text,
        formatter.width,
        initial_indent=indent,
        subsequent_indent=indent + later_indent,
        break_on_hyphens=False,
        break_long_words=False,
    )
    formatter.write("\n".join(lines) + "\n")


def _write_rows(formatter: click.HelpFormatter, heading: str, rows: Sequence[tuple[str, str]], names: int) -> None:
    """Write a heading, and names with their texts. The names get ``names`` columns; no text breaks at a dash."""
    width = formatter.width - names - _GAPS
    wrapped = [
        (name.ljust(names), _DO_NOT_WRAP + textwrap.fill(text, width, break_on_hyphens=False)) for name, text in rows
    ]
    with formatter.section(heading):
        formatter.write_dl(wrapped, col_max=names)


def _rows_of(context: click.Context, options: Iterable[click.Parameter]) -> list[tuple[str, str]]:
    """Return the name and the text of each option, as ``--help`` shows them."""
    return [row for option in options if (row := option.get_help_record(context))]


def _show_short_help(context: click.Context, parameter: click.Parameter, is_given: bool) -> None:
    """If ``-h`` is given, print the short help of the command, and exit."""
    del parameter
    if is_given and not context.resilient_parsing and isinstance(context.command, Command):
        formatter = context.make_formatter()
        context.command.format_short_help(context, formatter)
        click.echo(formatter.getvalue(), nl=False)
        context.exit()


class Command(click.Command):
    """A command whose ``--help`` shows everything, and whose ``-h`` shows one screen: its row of ``SHORT_HELP``."""

    _short_help_option = click.Option(
        ["-h"],
        is_flag=True,
        is_eager=True,
        expose_value=False,
        callback=_show_short_help,
        help="Show a help of one screen and exit.",
    )

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        """Return the parameters of the command, with ``--help`` and ``-h``."""
        return [*super().get_params(ctx), self._short_help_option]

    def format_usage(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the line that begins with ``Usage``."""
        usage = " ".join(["Usage:", ctx.command_path, *self.collect_usage_pieces(ctx)])
        _write_paragraph(formatter, usage, later_indent=" " * len("Usage: "))

    def format_help_text(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the whole docstring of the command, and its examples."""
        self._write_description(ctx, formatter, None)

    def format_short_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write what ``-h`` shows: the usage, the beginning of the docstring, the examples and the common options."""
        self.format_usage(ctx, formatter)
        self._write_description(ctx, formatter, _FIRST_PARAGRAPHS)
        self._write_choices(ctx, formatter)

    def _write_description(self, context: click.Context, formatter: click.HelpFormatter, most: int | None) -> None:
        """Write at most ``most`` paragraphs of the docstring, and then the examples."""
        for paragraph in inspect.cleandoc(self.help or "").split("\n\n")[:most]:
            formatter.write_paragraph()
            _write_paragraph(formatter, paragraph, "  ")
        short = _short_help_of(context)
        formatter.write(f"\n  {short.caption}:\n" + "".join(f"    quorumquake {each}\n" for each in short.examples))

    def _write_choices(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the common options, and point to ``--help`` if the command has others."""
        short = _short_help_of(context)
        options = {each.opts[0]: each for each in self.params if isinstance(each, click.Option)}
        brief = {**BRIEFLY, **short.briefly}
        rows: list[tuple[str, str]] = []
        for name, text in _rows_of(context, [options[name] for name in short.options]):
            shorter = brief.get(name.partition(" ")[0])
            rows.append((name, shorter + "".join(_DEFAULT.findall(text)) if shorter else text))
        is_whole = len(rows) == len(options)
        if rows:
            names = max((len(name) for name, _ in rows if len(name) <= _SHORT_OPTION_WIDTH), default=0)
            _write_rows(formatter, "Options" if is_whole else "Common options", rows, names)
        if not is_whole:
            formatter.write_paragraph()
            _write_paragraph(formatter, f"`{context.command_path} --help` lists all {len(options)} options.")


class GroupedCommand(Command):
    """A command with so many options that its ``--help`` has a heading for each group."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the options of each group to the help, with all texts in the same column."""
        for heading, options in options_by_heading(self.get_params(ctx)).items():
            _write_rows(formatter, heading, _rows_of(ctx, options), _OPTION_WIDTH)


class CommandGroup(Command, click.Group):
    """A command with subcommands, each of which gets a ``-h``."""

    command_class = Command

    def _write_choices(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the subcommands."""
        self._write_commands(formatter, "Commands", list(self.commands))
        formatter.write_paragraph()
        _write_paragraph(formatter, f"`{context.command_path} COMMAND -h` explains a command.")

    def _write_commands(self, formatter: click.HelpFormatter, heading: str, names: Sequence[str]) -> None:
        rows = [(name, summary_of(self.commands[name])) for name in names if name in self.commands]
        _write_rows(formatter, heading, rows, max(map(len, self.commands)))


class MainCommand(CommandGroup):
    """The command ``quorumquake``, whose ``--help`` lists the subcommands by task."""

    group_class = CommandGroup

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the subcommands of each task to the help, and then the options."""
        for task, names in COMMANDS_BY_TASK.items():
            self._write_commands(formatter, task, names)
        click.Command.format_options(self, ctx, formatter)

    def _write_choices(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the subcommands of the three uses, and the names of the others."""
        for use, names in FIRST_COMMANDS.items():
            self._write_commands(formatter, use, names)
        others = sorted(set(self.commands).difference(*FIRST_COMMANDS.values()))
        formatter.write_paragraph()
        _write_paragraph(formatter, f"Other commands: {', '.join(others)}.", later_indent="  ")
        formatter.write_paragraph()
        _write_paragraph(formatter, f"`{context.command_path} COMMAND -h` explains a command.")
        _write_paragraph(formatter, f"`{context.command_path} --help` lists all commands by task, and the exit codes.")
