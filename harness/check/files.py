"""Judges a history that has no run folder, such as that of another tool. ``one_history.py`` checks those of runs."""

import functools
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from msgspec import UNSET

from quorumquake.checkers.incidents.diagnosis import with_incidents
from quorumquake.checkers.kind_detection import UnknownKind, detect_kind
from quorumquake.checkers.kinds import BANK, BANK_TOTALS, REGISTER, RW_REGISTER, Kind, kind_of
from quorumquake.checkers.known import accept
from quorumquake.checkers.models import LINEARIZABLE
from quorumquake.checkers.older_histories import missing_checks
from quorumquake.checkers.untimed import Untimed, judgeable
from quorumquake.harness.check.readings import Readings
from quorumquake.harness.check.verdicts import Report, ignore, merged, require_models, require_whole, run_checkers
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext, Checker
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.verdict import Validity, exit_code
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.epoch_folder import is_of_long_run, open_history
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers.detection import with_meaning
from quorumquake.harness.history.importers.loading import each_op, load_as_it_is
from quorumquake.harness.history.importers.names import Given
from quorumquake.harness.history.importers.records import is_ours
from quorumquake.harness.history.run_folder import is_in_run
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.results import Results


def judge_file(
    path: str | Path | Source,
    kind: str | None = None,
    models: Sequence[str] = (),
    *,
    key_order: str | None = None,
    total: int | None = None,
    initial: Any = UNSET,
    columns: Mapping[str, str] | None = None,
    order: str | None = None,
    ignore_fields: Sequence[str] = (),
    deadline: float = math.inf,
    report: Report = ignore,
    known: Sequence[KnownAnomaly] = (),
    sha256: bool = True,
    opened: Callable[[Source], None] = lambda _: None,
) -> tuple[Results, History]:
    """Judge a history that has no run folder.

    Args:
        path: a file in any format that ``quorumquake check`` reads.
        kind: the kind of the history, one of ``KINDS``; None: detect it from the operations.
        models: the consistency models that decide whether the history is valid. Empty: the default of the kind.
        key_order: each key of an rw-register history is known to be ``sequential`` or ``linearizable`` by itself.
        total: the money in all accounts of a bank; None: derive it from the history.
        initial: the value of registers before the first write, None for nil; by default it is derived from the history.
        columns: what the names of columns, fields and operations mean, as in ``--columns``.
        order: ``lines`` or ``times``: which of them says what happened first; None: the verdict must hold for both.
        ignore_fields: columns or fields that mean nothing for the verdict.
        deadline: when searches give up, in seconds of ``time.process_time()``.
        report: receives intermediate results, which count if the check does not finish.
        known: the anomalies that are accepted.
        sha256: whether to compute ``history_sha256``, which takes a tenth of the time of a quick check.
        opened: receives the open file before it is read; a pipe can be opened only once.

    Raises:
        UsageError: the file is not a history, or the options do not fit its kind.
    """
    source = path if isinstance(path, Source) else open_history(path)
    opened(source)
    check = _FileCheck(kind, tuple(models), key_order, total, initial, order, deadline, known)
    return check.judge(source, Given(columns, ignore_fields), report, sha256=sha256)


@dataclass(frozen=True)
class _FileCheck:
    """The arguments of ``judge_file`` that hold for every way to read the file."""

    kind: str | None
    models: tuple[str, ...]
    key_order: str | None
    total: int | None
    initial: Any
    order: str | None
    deadline: float
    known: Sequence[KnownAnomaly]

    def judge(self, source: Source, names: Given, report: Report, *, sha256: bool) -> tuple[Results, History]:
        """Load and check a history file; return the results and the history.

        ``names`` says what its columns, fields and operations mean. If the file is ambiguous, the verdict stands only
        if the other interpretations agree.
        """
        kind, loaded = with_meaning(functools.partial(self._load, report=report), source, names)
        readings = Readings(loaded, self.order, self.models or kind.default)
        history = readings.history
        require_whole(history)
        checkers, about = _plan(kind, self.models, self.key_order, readings)
        context = self._context(source, about)

        def report_provisional(results: Results) -> None:
            report(accept(readings.provisional(results), self.known))

        verdicts = run_checkers(checkers, history, context, about, report_provisional)
        verdicts = readings.settle(verdicts, lambda other: run_checkers(checkers, other, context, about, ignore))
        results = accept(merged(about, verdicts, history, sha256=sha256), self.known)
        _require_success(results, history)
        results = readings.confirm(results, self._validity_of)
        if results.valid is False:
            report(results)  # the verdict stands if the check is stopped now
        return with_incidents(results, history, kind.name), history

    def _load(self, source: Source, report: Report) -> tuple[Kind, History]:
        kind = kind_in(source, self.kind)
        require_models(self.models or kind.default, kind)
        _require_options(source.name, kind, self.key_order, self.total, self.initial)
        report(_about(kind, self.models))
        return kind, load_as_it_is(source, kind.encoder())

    def _context(self, source: Source, about: Results) -> CheckContext:
        return CheckContext(
            {} if self.total is None else {"total": self.total},
            models=tuple(about.asked),
            deadline=self.deadline,
            known=frozenset(entry.anomaly for entry in self.known),
            initial=initial_in(source, self.initial),
        )

    def _validity_of(self, other_reading: Source) -> Validity:
        results, _ = self.judge(other_reading, Given(None, ()), ignore, sha256=False)
        return results.valid


def _plan(
    kind: Kind, models: Sequence[str], key_order: str | None, readings: Readings
) -> tuple[Sequence[Checker], Results]:
    """Return the checkers for a kind of history, and initial ``Results`` that have no verdicts yet.

    If the history has no invocations, the checkers ignore real-time order.
    """
    history = readings.history
    about = _about(kind, models)
    checkers = kind.with_key_order(key_order) if key_order and kind.with_key_order else kind.checkers()
    if history.implied.any():
        if key_order == LINEARIZABLE:
            name = history.source.name
            raise UsageError(f"--key-order {key_order} needs invocations, and {name} has none: say sequential")
        about.asked = list(models or judgeable(kind.default))
        checkers = [Untimed(checker, kind.models) for checker in checkers]
    about.reading = readings.reading
    about.warnings += [*history.warnings, *missing_checks(history, checkers)]
    return checkers, about


def _require_success(results: Results, history: History) -> None:
    """Turn a valid verdict into unknown if no operation of a client succeeded."""
    if results.valid is True and not ((history.type == OK_CODE) & (history.process >= 0)).any():
        results.valid = "unknown"
        results.exit_code = int(exit_code(results.valid, interrupted=False))
        results.models = dict.fromkeys(results.models, "unknown")
        results.warnings.append("no operation succeeded, so the history proves nothing")


def _about(kind: Kind, models: Sequence[str]) -> Results:
    return Results(kind=kind.name, asked=list(models or kind.default), models=dict.fromkeys(kind.models, "unknown"))


def _require_options(path: str, kind: Kind, key_order: str | None, total: int | None, initial: Any) -> None:
    """Raise a UsageError if an option is for another kind of history."""
    if key_order and kind.with_key_order is None:
        raise UsageError(f"--key-order is for rw-register histories, and {path} is a {kind.name} history")
    if total is not None and kind not in (BANK, BANK_TOTALS):
        raise UsageError(f"--total is for histories of a bank, and {path} is a {kind.name} history")
    if initial is not UNSET and kind not in (REGISTER, RW_REGISTER):
        raise UsageError(f"--initial is for register and rw-register histories, and {path} is a {kind.name} history")


def kind_in(source: Source, name: str | None) -> Kind:
    """Return the kind of history called ``name``, such as ``bank``; for None, detect it from the operations."""
    try:
        return detect_kind(each_op(source), source.name) if name is None else kind_of(name)
    except UnknownKind as unknown:
        try:
            load_as_it_is(source, unknown.nearest.encoder())
        except UsageError as error:  # it has the line
            raise UsageError(f"{error}; {unknown.advice}") from None
        raise


def initial_in(source: Source, initial: Any) -> Any:
    """Return ``initial``, the registers' first value; None (nil) if it is unset and this harness wrote the history."""
    file = Path(source.name)
    return None if initial is UNSET and (is_in_run(file) or is_of_long_run(file) or is_ours(source)) else initial
