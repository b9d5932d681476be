"""The commands for recorded histories. They import little, so that ``check`` starts at once.

``check`` judges run folders and history files, each in a child process with limits, and prints the verdicts.
"""

import dataclasses
import os
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from quorumquake.checkers.kinds import kind_of
from quorumquake.checkers.models import require_known
from quorumquake.checkers.run.stats import outcomes
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.check.memory_estimate import need_of_run, warn_about_memory
from quorumquake.harness.check.verdicts import Report, search_deadline
from quorumquake.harness.config.command_options import CheckOptions, HistoryOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.option_table import options_of
from quorumquake.harness.config.options import ADVISORY
from quorumquake.harness.core.errors import ExitCode, UsageError, describe, worst_code
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.verdict import exit_code
from quorumquake.harness.history.epoch_folder import EpochFolder, epochs_of, long_run_at
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import SPEC, RunFolder, history_file, is_in_run
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.stored.own_code import named_workloads
from quorumquake.harness.system.memory import Memory
from quorumquake.harness.system.subprocess_limits import PATIENCE, Ended, Limits, run_limited
from quorumquake.harness.system.tuning import keep_freed_memory
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.drill.result import is_drill_folder
from quorumquake.reports.run.file_document import file_text
from quorumquake.reports.run.results_json import results_json
from quorumquake.reports.terminal.console import say, show
lazy from quorumquake.checkers.shipped.runs import acceptable_findings
lazy from quorumquake.harness.check.stored_run import read_spec
lazy from quorumquake.harness.cli.file_commands import check_file
lazy from quorumquake.harness.cli.run_checks import check_again, check_one_epoch, document_of_run, unchecked
lazy from quorumquake.harness.drill.checking import check_drill, update_drill


class _CheckMessage(msgspec.Struct):
    """A message from the child process: intermediate results, or the outcome.

    Attributes:
        results: the results so far.
        output: text for standard output.
        error: text for standard error.
        code: the exit code of the outcome; -1: intermediate results.
    """

    results: Results | None = None
    output: str = ""
    error: str = ""
    code: int = -1


def history_options[Options: HistoryOptions](table: type[Options], typed: dict[str, Any]) -> Options:
    """Build an instance of ``table`` from the command line's options; raise UsageError for an unknown model or kind."""
    options = table(**fields_of(options_of(table), typed))
    require_known(options.model)
    if options.kind is not None:
        kind_of(options.kind)
    return options


def check(targets: Sequence[str], typed: dict[str, Any]) -> ExitCode:
    """Check each run or history in turn, print its verdict, and return the worst exit code. Ctrl-C skips the rest."""
    advisory = {name: typed[name] for name in ADVISORY if name in typed}
    options = dataclasses.replace(history_options(CheckOptions, typed), advisory=advisory)
    codes: list[ExitCode] = []
    for number, target in enumerate(targets, start=1):
        if is_drill_folder(path := Path(target)):
            check_runs = partial(check, typed=typed)
            codes.append(check_drill(path, check_runs, as_text=options.format != "json"))
            if codes[-1] == ExitCode.INTERRUPTED:
                break
            continue
        outcome, ended = _check_limited(target, options)
        if in_run_folder(path) and is_drill_folder(drill := RunFolder.open(path).path.parent.parent):
            update_drill(drill, save=options.save)
        if outcome.error:
            say(outcome.error)
        if outcome.output:
            separator = "\n" if options.format != "json" and number < len(targets) else ""
            show(outcome.output.rstrip("\n") + separator)
            sys.stdout.flush()  # the next child process would inherit the text, and print it again
        codes.append(ExitCode(outcome.code))
        if ended == "interrupted":
            codes.append(ExitCode.INTERRUPTED)
            break
    return worst_code(codes)


def _check_limited(target: str, options: CheckOptions) -> tuple[_CheckMessage, Ended]:
    """Check one run or history in a child process with limits. Return the outcome, and how the child ended.

    If the child does not finish, the outcome is made from its last intermediate results.
    """
    if is_bare_history(Path(target)):
        _ = check_file  # imports it once for all child processes, and outside their limits
    started = time.monotonic()
    cpu = _cpu_of_children()
    run = long_run_at(Path(target))
    limits = Limits(options.check_timeout_s * (len(epochs_of(run)) if run else 1), options.check_memory)
    child = run_limited(
        limits, lambda send: _check(target, options, lambda message: send(msgspec.json.encode(message)))
    )
    messages = [msgspec.json.decode(report, type=_CheckMessage) for report in child.reports]
    for message in messages:
        if message.code >= 0:
            return message, child.ended
    results = next((message.results for message in reversed(messages) if message.results), Results())
    results.interrupted = child.ended == "interrupted"
    results.took_s = _cpu_of_children() - cpu
    results.warnings.append(_why_unfinished(child.ended, limits, time.monotonic() - started))
    results.exit_code = int(exit_code(results.valid, interrupted=results.interrupted))
    return _verdict_message(target, options, results), child.ended


def _cpu_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system


def _why_unfinished(ended: Ended, limits: Limits, seconds: float) -> str:
    room = Memory().shared()
    where = "" if room is None else f" {room.where}"
    reasons = {
        "cpu time": f"stopped after {limits.seconds:g} s of CPU time, the limit of --check-timeout",
        "wall time": f"stopped after {seconds:.3g} s, {PATIENCE} times the CPU time that --check-timeout allows",
        "memory": f"stopped at {(limits.memory or 0) / 2**20:,.0f} MiB, the limit of --check-memory",
        "no memory left": f"stopped after {seconds:.0f} s, because almost no memory was left{where}",
        "interrupted": f"interrupted after {seconds:.0f} s",
        "done": f"stopped after {seconds:.0f} s, because the memory was exhausted",
        "crash": f"killed from outside after {seconds:.0f} s, perhaps because the memory was exhausted",
    }
    return f"The check was {reasons[ended]}. The verdict is about what was known by then."


def _check(target: str, options: CheckOptions, send: Callable[[_CheckMessage], None]) -> None:
    """Check one run or history in this process. Send intermediate results, and then the outcome or the error.

    After a MemoryError, nothing more is sent.
    """
    try:
        send(_outcome(target, options, lambda results: send(_CheckMessage(results=results))))
    except MemoryError:
        return  # the parent process reports it
    except Exception as error:  # noqa: BLE001 (the parent process prints it)
        sentence, code = describe(error)
        details = f"\n{traceback.format_exc()}" if code == ExitCode.INTERNAL else ""
        text = results_json(Results(exit_code=int(code)), target, error=sentence) if options.format == "json" else ""
        send(_CheckMessage(output=text, error=f"quorumquake: {sentence}{details}", code=int(code)))


def _outcome(target: str, options: CheckOptions, report: Report) -> _CheckMessage:
    path = Path(target)
    if not path.exists():
        raise UsageError(f"there is no run or history at {target}")
    of_runs = [f"--{name} fail" for name, how in options.advisory.items() if how == "fail"]
    of_runs += ["--save"] if options.save else []
    if of_runs and (EpochFolder.at(path) or not in_run_folder(path)):
        raise UsageError(f"{of_runs[0]} needs the folder of a whole run, and {target} is none")
    if in_run_folder(path) or EpochFolder.at(path):
        return _outcome_of_run(target, options, report)
    if named_workloads():
        raise UsageError(f"--workload is for the folder of a run, and {target} is none")
    keep_freed_memory()
    is_json = options.format == "json"  # the text does not show the SHA-256
    results, history = check_file(path, options, report, _read_known(options), sha256=is_json)
    return _verdict_message(target, options, results, history)


def _verdict_message(
    target: str, options: CheckOptions, results: Results, history: History | None = None, run: Path | None = None
) -> _CheckMessage:
    """Return the outcome in the short form of a history file. With a ``history``, the text counts its operations."""
    if options.format == "json":
        return _CheckMessage(output=results_json(results, target, run=run), code=results.exit_code)
    found = None if history is None else outcomes(history)
    counts = (found["ok"], found["fail"], found["info"]) if found else None
    return _CheckMessage(output=file_text(target, results, counts), code=results.exit_code)


def _outcome_of_run(target: str, options: CheckOptions, report: Report) -> _CheckMessage:
    only_for_files: dict[str, object] = {
        "--kind": options.kind,
        "--key-order": options.key_order,
        "--total": options.total,
        "--initial": options.initial,
        "--columns": options.columns,
        "--order": options.order,
        "--ignore-fields": options.ignore_fields,
    }
    for name, value in only_for_files.items():
        if value not in (None, ()):
            raise UsageError(f"{name} is for a history without a run folder, and {target} is a run folder")
    known = None if options.known is None else _read_known(options)
    typed = Terms(options.model, known, acceptable_findings() if options.only_new else None, dict(options.advisory))
    epoch = EpochFolder.at(Path(target))
    folder = epoch.run if epoch else RunFolder.open(Path(target))
    if unknown := unchecked(folder):
        return _verdict_message(target, options, unknown, run=folder.path)
    if epoch:
        return _verdict_message(target, options, *check_one_epoch(epoch, typed, search_deadline(options)))
    announce_run(folder, options)
    results, history, why_kept, error = check_again(folder, typed, search_deadline(options), report, save=options.save)
    if options.format == "json":
        page = folder.report if folder.report.exists() and not why_kept else None
        output = results_json(results, target, run=folder.path, report=page)
    else:
        spec, details = read_spec(folder), options.details
        document = document_of_run(results, history, folder, spec, details=details, is_report_stale=bool(why_kept))
        output = screen_text(document, details=details)
    kept = f"this verdict was not stored, because {why_kept}; add --save to store it" if why_kept else ""
    return _CheckMessage(output=output, error="\n".join(filter(None, (error, kept))), code=results.exit_code)


def _read_known(options: CheckOptions) -> tuple[KnownAnomaly, ...]:
    return read_known(Path(options.known)) if options.known else ()


def announce_run(folder: RunFolder, options: CheckOptions | None = None) -> None:
    """Print a warning if the check of a run needs much memory. Without ``options``, estimate its report instead."""
    if folder.history.is_file():
        warn_about_memory(folder.path, need_of_run(Source.open(folder.history), read_spec(folder).workload), options)


def in_run_folder(path: Path) -> bool:
    """Whether ``path`` is a run folder, or the history in one."""
    if path.is_dir():
        return (path / SPEC).exists()
    return is_in_run(path)


def is_bare_history(path: Path) -> bool:
    """Whether ``path`` is a history without a run folder: a file, or a folder of Jepsen."""
    return path.exists() and not in_run_folder(path) and not history_file(path).is_dir()
