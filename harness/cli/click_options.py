"""What all commands of click need: options from the rows of the table, and the module that does their work."""

from __future__ import annotations

import functools
import importlib
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

import click

from quorumquake.harness.cli.help_layout import GroupedOption, heading_of
from quorumquake.harness.config.command_options import BINARIES
from quorumquake.harness.config.image_names import is_binary
from quorumquake.harness.config.option_table import Group, Option
from quorumquake.harness.config.option_types import FLAG, PAIRS
from quorumquake.harness.core.errors import ExitCode, UsageError


def takes(*tables: Mapping[str, Option]) -> Callable[[Callable[..., ExitCode]], Callable[..., ExitCode]]:
    """Return a decorator that adds the options in ``tables`` to a command.

    The command gets them in its argument ``typed``, which maps the name of each option that the user gave to its value.
    """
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
        heading=heading_of(option),
        metavar=option.type.metavar or None,
        is_flag=option.type is FLAG,
        multiple=option.type is PAIRS,
        default=None,
        callback=read,
        help=option.help + default,
    )


def path_option(name: str, help_: str, group: Group = Group.GENERAL, metavar: str = "FILE") -> Callable[..., Any]:
    """Return a decorator that adds an option whose value is a ``Path``. TOML files have no key for such an option."""
    path = click.Path(path_type=Path)
    return click.option(name, cls=GroupedOption, heading=group, metavar=metavar, type=path, help=help_)


def output_file_option(name: str, help_: str, group: Group = Group.GENERAL) -> Callable[..., Any]:
    """Like ``path_option``, for a file that the command writes at its end. The option creates the file's folder."""

    def prepare(context: click.Context, parameter: click.Parameter, file: Path | None) -> Path | None:
        del context, parameter
        if file is not None and (problem := _prepare_folder(file)):
            raise UsageError(f"{name}: cannot write {file}: {problem}")
        return file

    path = click.Path(path_type=Path)
    return click.option(name, cls=GroupedOption, heading=group, metavar="FILE", type=path, callback=prepare, help=help_)


def _prepare_folder(file: Path) -> str:
    """Create the folder of a file. Return why the file cannot be written; empty if it can."""
    try:
        if file.is_dir():
            return "it is a folder"
        file.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        return f"cannot create the folder {file.parent}: {error.strerror}"
    return "" if os.access(file.parent, os.W_OK | os.X_OK) else f"the folder {file.parent} is not writable"


def load(module: str) -> ModuleType:
    """Import the module that carries out a command. This takes up to half a second, which ``--help`` does not need."""
    return importlib.import_module(f"quorumquake.harness.{module}")


def with_images(typed: dict[str, Any]) -> dict[str, Any]:
    """Return the options with an image instead of each binary."""
    has_binary = any(name in typed for name in BINARIES) or is_binary(typed.get("against", ""))
    return load("run.binaries").with_images(typed) if has_binary else typed


CONFIG = path_option("--config", "TOML file with options.")
