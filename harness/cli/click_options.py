"""Turns rows of the table of options into options of click, and lists them by group in the help."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import click

from quorumquake.harness.config.option_types import FLAG, PAIRS
from quorumquake.harness.config.options import Group, Option
from quorumquake.harness.core.errors import ExitCode

_NAME_WIDTH: Final = 23  # columns for an option in a grouped help; a longer one has its text on the next line


class GroupedOption(click.Option):
    """An option that knows its heading in the help."""

    def __init__(self, *arguments: Any, group: Group, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.group = group


class GroupedCommand(click.Command):
    """A command with so many options that its help has a heading for each group."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the options of each group, with all texts in the same column."""
        rows: dict[Group, list[tuple[str, str]]] = {group: [] for group in Group}
        for parameter in self.get_params(ctx):
            if isinstance(parameter, click.Option) and (row := parameter.get_help_record(ctx)):
                rows[getattr(parameter, "group", Group.GENERAL)].append((row[0].ljust(_NAME_WIDTH), row[1]))
        for group in filter(rows.get, Group):
            with formatter.section(group):
                formatter.write_dl(rows[group], col_max=_NAME_WIDTH)


def takes(*tables: Mapping[str, Option]) -> Callable[[Callable[..., ExitCode]], Callable[..., ExitCode]]:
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
        cls=GroupedOption,
        group=option.group,
        metavar=option.type.metavar or None,
        is_flag=option.type is FLAG,
        multiple=option.type is PAIRS,
        default=None,
        callback=read,
        help=option.help + default,
    )


def path_option(name: str, help_: str, group: Group = Group.GENERAL, metavar: str = "FILE") -> Callable[..., Any]:
    """Add an option whose value is a ``Path``, and which only the command line has."""
    path = click.Path(path_type=Path)
    return click.option(name, cls=GroupedOption, group=group, metavar=metavar, type=path, help=help_)
