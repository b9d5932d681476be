"""Checks and converts histories that have no run folder, such as those of other tools."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from msgspec import UNSET

from quorumquake.harness.check.file_memory import need_of_conversion, need_of_file
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.check.memory_estimate import notice, warn_about_memory
from quorumquake.harness.check.verdicts import Report, ignore, search_deadline
from quorumquake.harness.config.command_options import HistoryOptions
from quorumquake.harness.core.errors import ExitCode, harmless
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.history.convert import convert as convert_history
from quorumquake.harness.history.convert import convert_run
from quorumquake.harness.history.epoch_folder import long_run_at, open_history
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.terminal.console import say


def check_file(
    path: Path,
    options: HistoryOptions,
    report: Report = ignore,
    known: Sequence[KnownAnomaly] = (),
    *,
    sha256: bool = True,
) -> tuple[Results, History]:
    """Check a history that has no run folder, and warn first if that needs much memory.

    Args:
        path: the history.
        options: how to read and judge it. Unless they are ``CheckOptions``, the warning includes a report's memory.
        report: receives intermediate results.
        known: the anomalies that the user accepts.
        sha256: whether the results get the hash of the history.
    """
    source = open_history(path)  # a pipe can be opened only once
    warn_about_memory(path, need_of_file(source, options.kind, options.columns), options)
    return judge_file(
        source,
        options.kind,
        options.model,
        key_order=options.key_order,
        total=options.total,
        initial=options.initial[0] if options.initial else UNSET,
        columns=options.columns,
        order=options.order,
        ignore_fields=options.ignore_fields,
        deadline=search_deadline(options),
        report=report,
        known=known,
        sha256=sha256,
    )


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
        say(f"how {history.name} was read: {'; '.join(history.assumed)}")
    return ExitCode.VALID
