"""The ways to read a history file of another tool. Its verdict is known only if all of them give the same one."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.checkers.evidence import merge
from quorumquake.checkers.readings import agreed, in_words, withheld
from quorumquake.checkers.untimed import judgeable
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.verdict import Validity, Verdict, exit_code
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, NEMESIS_CODE, OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers.detection import other_reading
from quorumquake.harness.history.importers.entries import NO_INVOCATIONS, Entries
from quorumquake.harness.history.importers.records import NO_TIMES, without
from quorumquake.harness.history.importers.translation import Doubt, Translation
from quorumquake.harness.history.importers.words import first_few
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.time_order import Reordered, TimeOrder, differences, sort_by_time, without_ties
from quorumquake.harness.records.results import Reading, Results

LINES: Final = "lines"
TIMES: Final = "times"

_TWO_ORDERS: Final = (
    "the history is {} in the order of its lines, and {} in the order of its times: choose with --order lines or "
    "--order times"
)
_TIES: Final = (
    "the history is {} in one order of the operations that end and begin at the same time, and {} if they overlap: "
    "record finer times"
)


class _Other(NamedTuple):
    """Another order of the entries.

    Attributes:
        order: the order.
        accuses: whether it may show anomalies that the first reading does not have.
        excuses: whether it may explain those of the first reading away.
        note: says that the verdicts differ, with a place for each.
    """

    order: TimeOrder
    accuses: bool
    excuses: bool
    note: str


class Readings:
    """The reading of a file by which it is judged, and the doubts about it.

    Attributes:
        history: the history as it is read.
        reading: what was assumed for this.
    """

    def __init__(self, history: History, order: str | None, models: Sequence[str]) -> None:
        """Choose whether line order or timestamps order a history file, and collect the file's ambiguities.

        The choice depends on ``order`` (the value of ``--order``) and on the ``models`` to check.

        Raises:
            UsageError: the order is that of times, and the file has none.
        """
        if order not in (None, LINES, TIMES):
            raise UsageError(f"the order must be {LINES} or {TIMES}, not {order!r}")
        self._file = self.history = history
        self._other: _Other | None = None
        source = history.source
        alone = bool(history.implied.any())
        entries = source if isinstance(source, Entries) else None
        clock = _clock_in_fields(history, entries.moments) if entries and order != LINES else None
        self._invoked = alone and clock is not None
        used = entries.clocks if entries and clock is not None else []
        clock = history.times if clock is None else clock
        if order == TIMES and clock is None and not history.time.any():
            raise UsageError(f"--order {TIMES} is for histories with times, and this one has none")
        if clock is not None and order != LINES:
            self._sort(clock, by_time=self._invoked or order == TIMES, models=models)
        self._doubts = list(source.doubts) if isinstance(source, Translation) else []
        if entries and entries.timing and not self._invoked and order != LINES:
            self._doubts.insert(0, entries.timing)
        self.reading = self._describe(entries.unread if entries else [], used)

    def _sort(self, clock: Longs, *, by_time: bool, models: Sequence[str]) -> None:
        history = self._file
        if history.implied.any() and not self._invoked:
            if not _falls_in_a_process(history, clock):
                return  # only the order of each process counts
            filled = clock[np.maximum.accumulate(np.where(clock >= 0, np.arange(history.n), 0))]
            order = TimeOrder(np.argsort(filled, kind="stable"), history.process, np.zeros(history.n, bool))
        else:
            order = sort_by_time(history, clock)
        if not by_time:
            self._other = _Other(order, *differences(history, order), _TWO_ORDERS)
            return
        self.history = Reordered(history, order, invoked=self._invoked)
        if order.tied.any() and (not models or judgeable(models) != tuple(models)):
            self._other = _Other(without_ties(history, clock, order), accuses=False, excuses=True, note=_TIES)

    def _describe(self, fields: Sequence[str], clocks: Sequence[str]) -> Reading:
        reading = self._file.reading
        is_sorted = self.history is not self._file
        gone = [NO_TIMES] if is_sorted else []
        if self._invoked:
            gone.append(NO_INVOCATIONS)
        assumed = [phrase for phrase in reading.assumed if phrase not in gone]
        needed = [*reading.needed]
        if is_sorted:
            assumed.append(f"order of the times{f' in {first_few(clocks)}' if clocks else ''}")
        if unread := [name for name in fields if name not in clocks]:
            assumed.append(without(unread))
            if self._file.implied.any():  # other tools have more fields, and invocations
                needed.append(assumed[-1])
        return msgspec.structs.replace(reading, assumed=assumed, needed=needed)

    def excusing(self) -> History | None:
        """Return the history in another order that may explain anomalies away; None if there is none."""
        other = self._other
        return Reordered(self._file, other.order, invoked=self._invoked) if other and other.excuses else None

    def provisional(self, results: Results) -> Results:
        """Return the results, made unknown if another interpretation of the history file may remove the anomalies."""
        may_excuse = (self._other and self._other.excuses) or any(False in doubt.against for doubt in self._doubts)
        return _unknown(results) if may_excuse else results

    def confirm(self, results: Results, judge: Callable[[Source], Validity]) -> Results:
        """Return the results, made unknown if another interpretation of the history file may change the verdict.

        ``judge`` checks the file under one interpretation.

        Raises:
            UsageError: the file is a table, and the verdicts differ.
        """
        source = self._file.source
        if results.valid == "unknown":
            results.warnings += dict.fromkeys(doubt.question for doubt in self._doubts if False in doubt.against)
        for doubt in (doubt for doubt in self._doubts if results.valid in doubt.against):
            assert isinstance(source, Translation)
            if _changes(doubt, results.valid, source, judge):
                if source.mapping:
                    raise UsageError(f"the verdict on {source.name} depends on how it is read; {doubt.question}")
                return _unknown(results, doubt.question)
        return results

    def settle(self, verdicts: list[Verdict], check: Callable[[History], list[Verdict]]) -> list[Verdict]:
        """Return the verdicts, but unknown where the other possible order of the entries changes them.

        ``check`` judges the history in that other order.
        """
        valid = merge(verdicts)
        other = self._other
        if other is None or valid == "unknown" or not (other.accuses if valid else other.excuses):
            return verdicts
        others = check(Reordered(self._file, other.order, invoked=self._invoked))
        if merge(others) == valid:
            return verdicts
        pairs = zip(verdicts, others, strict=True)
        return [agreed(one, two, other.note.format(in_words(one), in_words(two))) for one, two in pairs]


def _changes(doubt: Doubt, valid: Validity, source: Translation, judge: Callable[[Source], Validity]) -> bool:
    """Return whether the verdict ``valid`` may change under ``doubt``, another interpretation of the history file."""
    if doubt.columns is None:
        return True
    try:
        other = judge(other_reading(source, doubt.columns))
    except UsageError:
        return False  # the file cannot be read in that way
    return other is (not valid) or (other == "unknown" and len(doubt.against) > 1)


def _unknown(results: Results, note: str = "") -> Results:
    verdicts = [withheld(verdict, note or verdict.note) for verdict in results.verdicts]
    code = int(exit_code("unknown", interrupted=False)) if note else results.exit_code
    models = dict.fromkeys(results.models, "unknown")
    return msgspec.structs.replace(results, valid="unknown", exit_code=code, models=models, verdicts=verdicts)


def _clock_in_fields(history: History, moments: Mapping[int, tuple[str, float]]) -> Longs | None:
    """Return each history entry's rank in time, from extra time fields in the file; -1 for an entry without one.

    ``moments`` has the time scale and the time by entry. Return None if these times are incomplete or inconsistent, or
    only confirm the order of the lines.
    """
    if len({scale for scale, _ in moments.values()}) != 1:
        return None
    rank = {at: number for number, at in enumerate(sorted({at for _, at in moments.values()}))}
    clock = np.full(history.n, -1, np.int64)
    clock[list(moments)] = [rank[at] for _, at in moments.values()]
    is_client = history.process != NEMESIS_CODE
    if (clock[is_client & np.isin(history.type, (INVOKE_CODE, OK_CODE))] < 0).any():
        return None
    if not history.implied.any():
        return clock if (np.diff(clock[clock >= 0]) < 0).any() else None
    begun = np.flatnonzero(history.implied)
    ended = history.pair[begun]
    is_open = (history.type[ended] == INFO_CODE) | (clock[ended] < 0)
    clock[ended[is_open]] = clock[begun[is_open]]  # the process may go on at any time
    line = np.lexsort((clock[begun], history.process[begun]))
    overlaps = (np.diff(history.process[begun[line]]) == 0) & (clock[begun[line[1:]]] < clock[ended[line[:-1]]])
    return None if overlaps.any() or (clock[ended] < clock[begun]).any() else clock


def _falls_in_a_process(history: History, clock: Longs) -> bool:
    timed = np.flatnonzero((clock >= 0) & (history.process != NEMESIS_CODE))
    line = timed[np.argsort(history.process[timed], kind="stable")]
    return bool(((np.diff(history.process[line]) == 0) & (np.diff(clock[line]) < 0)).any())
