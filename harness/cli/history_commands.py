"""The commands for recorded histories. They import little, so that ``check`` starts at once."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any, TypeVar

from quorumquake.checkers.kinds import kind_of
from quorumquake.checkers.models import require_known
from quorumquake.harness.check.memory_estimate import need_of_conversion, notice
from quorumquake.harness.cli import check_command as checking
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import CheckOptions, HistoryOptions, options_of
from quorumquake.harness.core.errors import ExitCode, harmless
from quorumquake.harness.history.convert import convert as convert_history
from quorumquake.harness.history.convert import convert_run
from quorumquake.harness.history.epoch_folder import long_run_at, open_history
from quorumquake.reports.console import say

Options = TypeVar("Options", bound=HistoryOptions)


def check(targets: Sequence[str], typed: dict[str, Any]) -> ExitCode:
    """Judge run folders and history files."""
    return checking.check(targets, history_options(CheckOptions, typed))


def history_options(table: type[Options], typed: dict[str, Any]) -> Options:
    """Convert the typed options; raise a UsageError for an unknown model or kind."""
    options = table(**fields_of(options_of(table), typed))
    require_known(options.model)
    if options.kind is not None:
        kind_of(options.kind)
    return options


def convert(source: str, target: str, typed: dict[str, Any]) -> ExitCode:
    """Write a history in another format."""
    if run := long_run_at(Path(source)):
        convert_run(run, target)
        return ExitCode.VALID
    history = open_history(source)
    if sentence := notice(f"the conversion of {source}", need_of_conversion(history, typed.get("columns"))):
        say(harmless(sentence))
    convert_history(history, target, typed.get("columns"))
    for warning in history.warnings:
        say(warning)
    if history.assumed:
        say(f"{history.name} was read with {', '.join(history.assumed)}")
    return ExitCode.VALID
