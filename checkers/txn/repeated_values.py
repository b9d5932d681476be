"""Decides histories in which a value was written to a key several times, so that the writer of a read is ambiguous.

A model holds if some choice of the writers satisfies it. The search has three steps:

1. Check the history with the likely writer of each ambiguous read.
2. If that breaks the model, check the history without these reads. If it is still broken, every choice breaks it.
3. Otherwise rule out writers of the reads that take part in the anomalies, and try the remaining ones.
"""

import math
import time
from bisect import bisect
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.arrays import first_of_each, last_where, next_where
from quorumquake.checkers.graph.acyclicity_solver import OutOfTime, check_deadline
from quorumquake.checkers.graph.decide import UNASKED_S, sort_anomalies
from quorumquake.checkers.models import TRANSACTIONAL, VISIBLE, answer, is_below, stronger
from quorumquake.checkers.txn.columns import ELEMENT, HIDDEN, UNREAD, MicroOps
from quorumquake.checkers.txn.facts import Facts
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.verdict import Anomaly, Doubt, Validity, Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL

Choice = Mapping[int, int]  # the chosen write for some reads, by the number of the read
Check = Callable[[MicroOps, CheckContext], Verdict]

_SUPPOSED: Final = (
    "Some of these values were written more than once. The explanation assumes a writer for each read; every other "
    "choice breaks {}, too."
)
_UNDECIDED: Final = (
    "{} reads returned values that were written more than once, and the search for writers ran out of time for {}"
)


_BEGINNING: Final = -1  # stands for a write of the initial value


class AmbiguousRead(NamedTuple):
    """An ambiguous read of a register, or an ambiguous element of a list.

    Attributes:
        line: for lists the key, because the elements of a key are decided in their order; otherwise a unique number.
        writes: the possible writes.
        likely: the likely one of them.
    """

    line: int
    writes: Sequence[int]
    likely: int


class RepeatedValues:
    """The ambiguous reads, and the history with a choice of their writers.

    ``initial`` is the initial value of all keys. A transaction that writes it, too, repeats it.
    """

    def __init__(self, facts: Facts, *, of_lists: bool, initial: int = NIL) -> None:
        self.reads: list[AmbiguousRead] = []
        txns, ops, wrote = facts.txns, facts.ops, facts.written
        twice = wrote.twice
        if initial != NIL:
            again = np.flatnonzero((wrote.value == initial) & (txns.status[wrote.txn] != FAIL_CODE))
            twice = np.concatenate((twice, again))
        if not len(twice):
            return
        self._initial = initial
        self._txns = txns
        self._ops = ops
        self._wrote = wrote
        self._of_lists = of_lists
        value = np.cumsum(first_of_each(wrote.key, wrote.value)) - 1  # a number for each value of each key
        is_repeated = np.zeros(len(value), bool)
        is_repeated[value[twice]] = True
        self._repeated = np.flatnonzero(is_repeated[value])
        # Each of these writes gets a unique value instead.
        unused = np.setdiff1d(np.arange(len(ops.value) + len(self._repeated)), ops.value)
        self._own_value = np.full(len(value) + 1, NIL)  # the last one is that of ``_BEGINNING``
        self._own_value[self._repeated] = unused[: len(self._repeated)]

        rows = np.flatnonzero((wrote.seen >= 0) & (txns.status[ops.txn] != FAIL_CODE))
        self._rows = rows[is_repeated[value[wrote.seen[rows]]]]
        self._number = np.zeros(len(self._rows), np.int64)  # the number of each read in ``reads``
        shown = value[wrote.seen[self._rows]]
        for places, read in (self._elements if of_lists else self._registers)(shown, self._writes(value)):
            self._number[places] = len(self.reads)
            self.reads.append(read)

    def _writes(self, value: Integers) -> dict[int, list[int]]:
        """Map each repeated value's number to its writes that did not fail, in the order of their invocations.

        ``value`` has this number for each write.
        """
        wrote = self._wrote
        writes = self._repeated[self._txns.status[wrote.txn[self._repeated]] != FAIL_CODE]
        found: dict[int, list[int]] = {}
        for write in writes[np.lexsort((wrote.row[writes], wrote.txn[writes]))].tolist():
            of_initial = [_BEGINNING] if wrote.value[write] == self._initial else []
            found.setdefault(int(value[write]), of_initial).append(write)
        return found

    def _registers(
        self, shown: Integers, writes_of: Mapping[int, list[int]]
    ) -> Iterator[tuple[list[int], AmbiguousRead]]:
        """Yield each register read with its possible writers, preceded by its indices in ``shown``.

        ``shown`` has the repeated values that were read, and ``writes_of`` the writes of each value. A transaction that
        reads a value again reads the same version, so these reads count as one.
        """
        wrote = self._wrote
        own: dict[tuple[int, int], list[int]] = {}
        for value, writes in writes_of.items():
            for write in (write for write in writes if write != _BEGINNING):
                own.setdefault((int(wrote.txn[write]), value), []).append(write)
        places: dict[tuple[int, int, int], list[int]] = {}
        for place, (row, value) in enumerate(zip(self._rows.tolist(), shown.tolist(), strict=True)):
            txn = int(self._ops.txn[row])
            before = sum(int(wrote.row[write]) < row for write in own.get((txn, value), ()))
            places.setdefault((txn, value, before), []).append(place)
        for (txn, value, before), same in places.items():
            mine = own.get((txn, value), [])
            others = [write for write in writes_of[value] if write not in mine] if mine else writes_of[value]
            writes = mine[before - 1 : before] or others or mine
            # The likely writer is the last one that began before the read ended.
            ended = self._txns.completion[txn] if self._txns.status[txn] == OK_CODE else math.inf
            begun = bisect(writes, ended, key=self._begun)
            yield same, AmbiguousRead(same[0], writes, writes[max(begun - 1, 0)])

    def _begun(self, write: int) -> int:
        return -1 if write == _BEGINNING else int(self._txns.invocation[self._wrote.txn[write]])

    def _elements(
        self, shown: Integers, writes_of: Mapping[int, list[int]]
    ) -> Iterator[tuple[list[int], AmbiguousRead]]:
        """Yield each repeated list element with its possible writers, preceded by its indices in ``shown``.

        ``shown`` has the repeated values that were read, and ``writes_of`` the writes of each value. Equal elements at
        one position of a key count as one.
        """
        ops, wrote = self._ops, self._wrote
        is_head = ops.what != ELEMENT
        position = ops.value[last_where(is_head)] - next_where(is_head) + np.arange(len(is_head))
        rows = np.flatnonzero(~is_head)
        rows = rows[np.lexsort((position[rows], ops.key[rows]))]
        is_repeated = np.isin(rows, self._rows)
        # The nearest element with a certain writer: the last one before, or else the next one.
        before = last_where(~is_repeated)
        after = np.minimum(next_where(~is_repeated), len(rows) - 1)
        neighbour = rows[np.where((before >= 0) & (ops.key[rows[before]] == ops.key[rows]), before, after)]
        elements: dict[tuple[int, int, int], list[int]] = {}  # by key, position and value
        neighbours: list[int] = []
        value_of = dict(zip(self._rows.tolist(), enumerate(shown.tolist()), strict=True))
        for row, near in zip(rows[is_repeated].tolist(), neighbour[is_repeated].tolist(), strict=True):
            place, value = value_of[row]
            same = elements.setdefault((int(ops.key[row]), int(position[row]), value), [])
            if not same:
                neighbours.append(int(wrote.txn[wrote.seen[near]]))
            same.append(place)
        # The likely writer is an ``ok`` transaction that ran at about the same time as the writer of the neighbour.
        times = Counter(value for _, _, value in elements)
        left = {
            value: sorted(writes_of[value], key=lambda write: self._txns.status[wrote.txn[write]] != OK_CODE)[:count]
            for value, count in times.items()
        }
        for ((key, _, value), same), near in zip(elements.items(), neighbours, strict=True):
            writes = writes_of[value]
            likely = min(left[value], key=lambda write: abs(int(wrote.txn[write]) - near), default=writes[-1])
            left[value] = [write for write in left[value] if write != likely]
            yield same, AmbiguousRead(key, writes, likely)

    def supposing(self, choice: Choice, *, others: bool) -> MicroOps:
        """Return the micro-operations with unique values, as if each ambiguous read saw its write in ``choice``.

        With ``others``, the other reads show their likely writes; otherwise their results count as unknown.
        """
        ops = self._ops
        shown = np.array([choice.get(number, read.likely) for number, read in enumerate(self.reads)], np.int64)
        value = ops.value.copy()
        value[self._wrote.row[self._repeated]] = self._own_value[self._repeated]
        value[self._rows] = self._own_value[shown[self._number]]
        what = ops.what.copy()
        if not others:
            is_open = np.array([
                len(read.writes) > 1 and number not in choice for number, read in enumerate(self.reads)
            ])
            what[self._rows[is_open[self._number]]] = HIDDEN if self._of_lists else UNREAD
        return ops._replace(value=value, what=what)

    def concerned(self, anomalies: Sequence[Anomaly]) -> list[int]:
        """Return the numbers of the reads with several possible writers, in the transactions of these anomalies.

        For lists, return all such elements of the keys that these transactions access.
        """
        taking_part = np.searchsorted(self._txns.invocation, [op for anomaly in anomalies for op in anomaly.ops])
        same = self._ops.key if self._of_lists else self._ops.txn
        wanted = same[np.isin(self._ops.txn, taking_part)]
        return np.unique(self._number[np.isin(same[self._rows], wanted)]).tolist()


def decide_repeated(repeated: RepeatedValues, check: Check, context: CheckContext) -> Verdict:
    """Decide the requested and weaker models for a history in which some reads have several possible writers.

    A model holds if some choice of writers satisfies it. ``check`` judges the micro-operations of one such choice.
    """
    quiet = replace(context, report=lambda _: None)
    now = time.process_time()
    likely = check(repeated.supposing({}, others=True), replace(quiet, deadline=now + (context.deadline - now) / 2))
    if set(likely.models.values()) == {True}:
        return likely
    verdict = check(repeated.supposing({}, others=False), quiet)
    models: dict[str, Validity] = dict.fromkeys(TRANSACTIONAL, "unknown")
    models |= {model: True for model, valid in likely.models.items() if valid is True}
    models |= {model: False for model, valid in verdict.models.items() if valid is False}
    verdict.models = models
    verdict.valid = answer(models, context.asked)
    context.report(verdict)
    wanted = [model for model in reversed(TRANSACTIONAL) if is_below(model, context.asked)]
    refuted: dict[tuple[str | int, ...], Anomaly] = {}
    for model in sorted(wanted, key=lambda model: model not in context.asked):
        if models[model] != "unknown":
            continue
        if model not in context.asked:
            quiet.deadline = min(quiet.deadline, time.process_time() + UNASKED_S)
        try:
            anomaly = _WriterSearch(repeated, check, replace(quiet, models=(model,))).refute({})
        except OutOfTime:
            continue
        if anomaly is None:
            models |= {weaker: True for weaker in TRANSACTIONAL if model in stronger(weaker)}
            continue
        models |= dict.fromkeys(stronger(model), False)
        if model in VISIBLE and set(context.asked).isdisjoint(VISIBLE):
            continue  # only their models are reported, see ``judge_graph``
        text = f"{anomaly.explanation} {_SUPPOSED.format(model)}"
        # The same operations often break several models. The last of these is the weakest.
        refuted[anomaly.name, *anomaly.ops] = replace(anomaly, explanation=text, rules_out=stronger(model))
    verdict.anomalies += refuted.values()
    for anomaly in refuted.values():
        verdict.counts[anomaly.name] = verdict.counts.get(anomaly.name, 0) + 1
    sort_anomalies(verdict.anomalies, context.asked)
    left = [model for model in wanted if models[model] == "unknown"]
    verdict.models = {model: valid for model, valid in models.items() if valid != "unknown" or model in left}
    verdict.valid = answer(models, context.asked)
    verdict.note = _UNDECIDED.format(len(repeated.reads), ", ".join(left)) if left else ""
    verdict.doubts = [Doubt.OUT_OF_TIME] if left else []
    return verdict


class _WriterSearch:
    """Searches for writers that satisfy one model."""

    def __init__(self, repeated: RepeatedValues, check: Check, context: CheckContext) -> None:
        self._repeated = repeated
        self._check = check
        self._context = context
        self._known: dict[tuple[bool | tuple[int, int], ...], list[Anomaly]] = {}

    def refute(self, given: Mapping[int, Sequence[int]]) -> Anomaly | None:
        """Return an anomaly if no choice of writers for the ambiguous reads satisfies the model; None if one does.

        Args:
            given: the remaining writes of some reads, the likely one first. The other reads may show any of theirs.

        Raises:
            OutOfTime: the deadline has passed.
        """
        given = dict(given)
        certain = {number: writes[0] for number, writes in given.items() if len(writes) == 1}
        tried: set[int] = set()
        anomalies = self._anomalies(certain, others=False)
        while not anomalies:
            anomalies = self._anomalies({number: writes[0] for number, writes in given.items()}, others=True)
            if not anomalies:
                return None
            concerned = self._open(self._repeated.concerned(anomalies), given) or self._open(
                range(len(self._repeated.reads)), given
            )
            if not concerned:
                break
            number = next((number for number in concerned if number not in tried), None)
            if number is None:
                return self._try_each(given, concerned[0])
            tried.add(number)
            refuted = {
                write: self._anomalies(certain | {number: write}, others=False) for write in self._writes(number, given)
            }
            given[number] = [write for write, why in refuted.items() if not why]
            anomalies = [] if given[number] else next(iter(refuted.values()))
            if len(given[number]) == 1:
                certain[number] = given[number][0]
        return anomalies[0]

    def _try_each(self, given: Mapping[int, Sequence[int]], number: int) -> Anomaly | None:
        """Try each candidate write for the ambiguous read ``number``; return None if one fits, else an anomaly.

        The write that has just led to anomalies comes last.
        """
        anomaly = None
        for write in (*given[number][1:], given[number][0]):
            anomaly = self.refute({**given, number: [write]})
            if anomaly is None:
                break
        return anomaly

    def _open(self, numbers: Iterable[int], given: Mapping[int, Sequence[int]]) -> list[int]:
        """Return the reads in ``numbers`` that still have several candidate writes; for lists only the first per key.

        ``given`` has the remaining candidates of the reads that the search has narrowed down.
        """
        reads = self._repeated.reads
        found: dict[int, int] = {}
        for number in numbers:
            if len(given.get(number, reads[number].writes)) > 1:
                found.setdefault(reads[number].line, number)
        return list(found.values())

    def _writes(self, number: int, given: Mapping[int, Sequence[int]]) -> Sequence[int]:
        """Return the candidate writes of the ambiguous read ``number``, the likely one first.

        ``given`` has the remaining candidates of the reads that the search has narrowed down.
        """
        read = self._repeated.reads[number]
        return given.get(number) or sorted(read.writes, key=lambda write: write != read.likely)

    def _anomalies(self, choice: Choice, *, others: bool) -> list[Anomaly]:
        """Return the anomalies that break the model if each read in ``choice`` saw the write chosen for it.

        With ``others``, the other reads with several possible writers see their likely one; else they count as unknown.
        """
        case = (others, *sorted(choice.items()))
        if case not in self._known:
            check_deadline(self._context.deadline)
            verdict = self._check(self._repeated.supposing(choice, others=others), self._context)
            if verdict.valid == "unknown":
                raise OutOfTime
            (model,) = self._context.models
            self._known[case] = [anomaly for anomaly in verdict.anomalies if model in anomaly.rules_out]
        return self._known[case]
