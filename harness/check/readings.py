"""The ways to read a history file of another tool. Its verdict is known only if all of them give the same one."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.checkers.evidence import merge
from quorumquake.checkers.readings import agreed, in_words, withheld
from quorumquake.checkers.untimed import judgeable
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.verdict import Reading, Results, Verdict
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, NEMESIS_CODE, OK_CODE
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers.entries import NO_INVOCATIONS, NO_PROCESSES, NO_TIMES
from quorumquake.harness.history.other_fields import Doubt
from quorumquake.harness.history.time_order import Reordered, TimeOrder, differences, sort_by_time, without_ties

LINES: Final = "lines"
TIMES: Final = "times"
_NAMED: Final = 5  # fields or processes in a phrase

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
        """``order`` is the value of ``--order``, and ``models`` decide the verdict.

        Raises:
            UsageError: the order is that of times, and the file has none.
        """
        if order not in (None, LINES, TIMES):
            raise UsageError(f"the order must be {LINES} or {TIMES}, not {order!r}")
        self._file = self.history = history
        self._other: _Other | None = None
        dialect = history.dialect or Dialect()
        clock = _clock_in_fields(history, dialect)
        self._invoked = dialect.alone and clock is not None and order != LINES
        used = [*dialect.fields.clocks] if clock is not None and order != LINES else []
        if clock is None or (dialect.alone and not self._invoked):
            clock = history.times
        if order == TIMES and clock is None and not history.time.any():
            raise UsageError(f"--order {TIMES} is for histories with times, and this one has none")
        if clock is not None and order != LINES:
            self._sort(clock, by_time=self._invoked or order == TIMES, models=models)
        has_invocations = not dialect.alone or self._invoked or order == LINES
        has_processes = NO_PROCESSES not in history.reading.assumed
        self._doubts = list(dialect.fields.doubts(has_processes=has_processes, has_invocations=has_invocations))
        self.reading = self._describe(dialect, used)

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

    def _describe(self, dialect: Dialect, clocks: Sequence[str]) -> Reading:
        reading, fields = self._file.reading, dialect.fields
        is_sorted = self.history is not self._file
        gone = (NO_TIMES,) * is_sorted + (NO_INVOCATIONS,) * self._invoked
        assumed, needed = [phrase for phrase in reading.assumed if phrase not in gone], [*reading.needed]
        if fields.clients:
            assumed.append(f"{_listed(fields.clients)} as the process")
        if is_sorted:
            assumed.append(f"order of the times{f' in {_listed(clocks)}' if clocks else ''}")
        if dialect.clients and dialect.highest >= 0:
            assumed.append(_listed(f"{name} as process {number}" for name, number in dialect.clients.items()))
        if dialect.others:
            needed.append(f"{_listed(dialect.others)} as the nemesis")
            assumed.append(needed[-1])
        if unread := [name for name in fields.names if name not in fields.clients and name not in clocks]:
            assumed.append(f"without the field{'s' * (len(unread) > 1)} {_listed(unread)}")
            needed += assumed[-1:] if dialect.alone else []  # other tools have more fields, but also invocations
        return msgspec.structs.replace(reading, assumed=assumed, needed=needed)

    def excusing(self) -> History | None:
        """Return the history in another order that may explain anomalies away; None if there is none."""
        other = self._other
        return Reordered(self._file, other.order, invoked=self._invoked) if other and other.excuses else None

    def provisional(self, results: Results) -> Results:
        """Return intermediate results without the verdict if another reading may still excuse its anomalies."""
        if not (self._other and self._other.excuses) and not any(doubt.excuses for doubt in self._doubts):
            return results
        verdicts = [withheld(verdict, verdict.note) for verdict in results.verdicts]
        models = dict.fromkeys(results.models, "unknown")
        return msgspec.structs.replace(results, valid="unknown", models=models, verdicts=verdicts)

    def settle(self, verdicts: list[Verdict], check: Callable[[History], list[Verdict]]) -> list[Verdict]:
        """Return the verdicts on ``history`` as far as they hold for all readings. ``check`` judges another one."""
        valid = merge(verdicts)
        if doubt := next((doubt for doubt in self._doubts if doubt.excuses or valid is True), None):
            return [withheld(verdict, _doubt_words(doubt)) for verdict in verdicts]
        other = self._other
        if other is None or valid == "unknown" or not (other.accuses if valid else other.excuses):
            return verdicts
        others = check(Reordered(self._file, other.order, invoked=self._invoked))
        if merge(others) == valid:
            return verdicts
        pairs = zip(verdicts, others, strict=True)
        return [agreed(one, two, other.note.format(in_words(one), in_words(two))) for one, two in pairs]


def _clock_in_fields(history: History, dialect: Dialect) -> Longs | None:
    """Return the times that other fields give, as ranks; None unless they say when each operation ran."""
    moments = dialect.fields.moments
    if len({moment.scale for moment in moments.values()}) != 1:
        return None
    rank = {at: number for number, at in enumerate(sorted({moment.at for moment in moments.values()}))}
    clock = np.full(history.n, -1, np.int64)
    clock[list(moments)] = [rank[moment.at] for moment in moments.values()]
    is_client = history.process != NEMESIS_CODE
    if (clock[is_client & np.isin(history.type, (INVOKE_CODE, OK_CODE))] < 0).any():
        return None
    if not dialect.alone:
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


def _doubt_words(doubt: Doubt) -> str:
    fields = f"the fields {_listed(doubt.names)} are" if doubt.names[1:] else f"the field {doubt.names[0]} is"
    return f"{fields} not read, but may say {doubt.meaning}, or use --ignore-fields {','.join(doubt.names)}"


def _listed(names: Iterable[str]) -> str:
    found = [f"{name:.40}" for name in names]
    if len(found) > _NAMED:
        found[_NAMED:] = ["others"]
    return f"{', '.join(found[:-1])} and {found[-1]}" if found[1:] else found[0]
