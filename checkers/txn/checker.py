"""The checkers of list-append and rw-register. ``checkers.graph`` decides the models and finds the cycles.

The keys of rw-register need not begin with nil. Reads of the initial value get the value ``NIL``, which stands for it
everywhere else. Where a transaction writes the same value again, ``checkers.txn.repeated_values`` decides which reads
saw which of the two.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

import numpy as np
from msgspec import UNSET

from quorumquake.checkers.arrays import first_of_each
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.graph.decide import judge_graph
from quorumquake.checkers.graph.dsg import GraphInput
from quorumquake.checkers.initial_values import (
    NEVER,
    Beginning,
    Observed,
    RegisterAccesses,
    Start,
    code_of,
    derive_beginning,
    judge_from,
)
from quorumquake.checkers.txn import list_append, rw_register
from quorumquake.checkers.txn.columns import READ, MicroOps, Transactions, micro_ops_of, transactions_of
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.facts import Facts
from quorumquake.checkers.txn.repeated_values import RepeatedValues, decide_repeated
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL

_Analysis = tuple[GraphInput, FoundAnomalies, TxnNarrator]


class _TxnChecker(ABC):
    name: str

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Find the anomalies of the transactions and decide the models, for each plausible initial value."""
        from_nil, begin, code = self._beginning(history, context)
        return judge_from(begin, lambda start, own: self._check_from(code(start), history, from_nil, own), context)

    def case_of(self, history: HistoryLike, context: CheckContext) -> tuple[GraphInput, Integers]:
        """Return the transactions without the reads whose writer is ambiguous, and the position of each invocation."""
        from_nil, begin, code = self._beginning(history, context)
        (case, _, narrator), repeated = self._read_from(code(begin.start), history, from_nil)
        if repeated.reads:
            case = self._read(history, narrator.facts.txns, repeated.supposing({}, others=False))[0]
        return case, narrator.facts.txns.invocation

    def _beginning(
        self, history: HistoryLike, context: CheckContext
    ) -> tuple[_Analysis, Beginning, Callable[[Start], int]]:
        """Analyse the history as if the keys began with nil, and derive the possible initial values.

        Return the analysis, the initial values, and a function that gives the integer code of such a value.
        """
        txns = transactions_of(history)
        from_nil = case, _, narrator = self._read(history, txns, micro_ops_of(history, txns))
        if case.prefix or context.initial is not UNSET:
            return from_nil, Beginning(), lambda _: NIL if case.prefix else _code_given(context.initial, narrator)
        return from_nil, _beginning_of(history, narrator), lambda start: _code_derived(start, narrator.facts)

    def _read_from(self, initial: int, history: HistoryLike, from_nil: _Analysis) -> tuple[_Analysis, RepeatedValues]:
        """Analyse the transactions as if every key began with the value whose integer code is ``initial``.

        Return the analysis, and the reads that have several possible writers. ``from_nil`` is the analysis for keys
        that begin with nil.
        """
        facts = from_nil[2].facts
        read = from_nil if initial == NIL else self._read(history, facts.txns, _begin_with(initial, facts))
        return read, RepeatedValues(read[2].facts, of_lists=read[0].prefix, initial=initial)

    def _check_from(self, initial: int, history: HistoryLike, from_nil: _Analysis, context: CheckContext) -> Verdict:
        read, repeated = self._read_from(initial, history, from_nil)

        def judged(ops: MicroOps, context: CheckContext) -> Verdict:
            case, evidence, narrator = self._read(history, read[2].facts.txns, ops)
            return judge_graph(self.name, case._replace(is_trial=True), evidence, narrator, context)

        return decide_repeated(repeated, judged, context) if repeated.reads else judge_graph(self.name, *read, context)

    @abstractmethod
    def _read(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> _Analysis:
        """Analyse the history: return the input of the graph, the anomalies that need no cycle, and a narrator."""


class ListAppendChecker(_TxnChecker):
    """Checks histories with the columns of ``ListAppendEncoder``."""

    name = "list-append"

    def _read(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> _Analysis:
        found = list_append.append_facts(txns, ops)
        narrator = list_append.AppendNarrator(history, found)
        return found.facts.case(history.n)._replace(prefix=True), list_append.anomalies(found, narrator), narrator


class RwRegisterChecker(_TxnChecker):
    """Checks histories with the columns of ``RwRegisterEncoder``.

    Args:
        sequential_keys: each key is known to be sequentially consistent: the operations of a process on it take effect
            in their order.
        linearizable_keys: each key is known to be linearizable: the operations on it take effect in real time.
    """

    name = "rw-register"

    def __init__(self, *, sequential_keys: bool = False, linearizable_keys: bool = False) -> None:
        self._sequential = sequential_keys
        self._linearizable = linearizable_keys

    def _read(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> _Analysis:
        found = rw_register.register_facts(txns, ops)
        narrator = rw_register.RegisterNarrator(history, found.facts)
        case = found.facts.case(history.n)
        evidence = rw_register.anomalies(found, narrator)
        if self._sequential or self._linearizable:
            before, backwards = rw_register.orders_of(found.facts, case, linearizable=self._linearizable)
            evidence.add_all("cyclic-versions", np.stack(backwards, axis=1), narrator.backwards)
            case = case._replace(before=before)
        return case, evidence, narrator


def _code_given(value: Any, narrator: TxnNarrator) -> int:
    """Return the code of the initial value that the user gave."""
    if value is None:
        return NIL
    ops = narrator.facts.ops
    reads = np.flatnonzero(ops.what == READ)
    return code_of(value, ops.value[reads], lambda place: narrator.micro_op(int(reads[place]))[2])


def _code_derived(start: Start, facts: Facts) -> int:
    """Return the integer code of an initial value that was derived from the reads."""
    return NIL if start.read is None else int(facts.ops.value[_committed_reads(facts)[start.read]])


def _beginning_of(history: HistoryLike, narrator: TxnNarrator) -> Beginning:
    """Infer the initial value of the keys from the reads; return it with its assumptions and an alternative, if any.

    ``narrator`` holds the reads and writes, as analysed for keys that begin with nil.
    """
    facts = narrator.facts
    ops, txns, wrote = facts.ops, facts.txns, facts.written
    reads = _committed_reads(facts)
    is_odd = len(facts.odd["garbage-read"]) or _is_any_too_early(reads, facts)
    if not is_odd and (first_of_each(wrote.key, wrote.value).all() or (ops.value[reads] == NIL).any()):
        return Beginning()
    values, number = np.unique(ops.value, return_inverse=True)
    ended = np.where(txns.status == OK_CODE, txns.completion.astype(np.int64), NEVER)

    def accesses(rows: Integers) -> RegisterAccesses:
        key = ops.key[rows].astype(np.int64)
        txn = ops.txn[rows]
        return RegisterAccesses(
            key, ops.value[rows], key * len(values) + number[rows], txns.invocation[txn], ended[txn]
        )

    def unsuccessful() -> tuple[Integers, Integers]:
        rows = np.flatnonzero(txns.status[ops.txn] != OK_CODE)
        return ops.key[rows], txns.invocation[ops.txn[rows]]

    def text(read: int) -> str:
        return narrator.value(int(reads[read]))

    failed = txns.status[wrote.txn] == FAIL_CODE
    observed = Observed(accesses(reads), accesses(wrote.row), failed, len(ops.keys), text, unsuccessful)
    return derive_beginning(history, observed)


def _committed_reads(facts: Facts) -> Integers:
    return np.flatnonzero((facts.ops.what == READ) & facts.committed.take(facts.ops.txn))


def _is_any_too_early(reads: Integers, facts: Facts) -> bool:
    """Whether one of these reads returned a value that was written only later."""
    txns, wrote = facts.txns, facts.written
    begun = txns.invocation.take(wrote.txn)
    first = first_of_each(wrote.key, wrote.value)
    if not first.all():
        begun = np.minimum.reduceat(begun, np.flatnonzero(first))[np.cumsum(first) - 1]
    ended = np.where(txns.status == OK_CODE, txns.completion, np.iinfo(np.int32).max)
    # The last entry is for values that no write shows.
    return bool((np.append(begun, np.int32(-1)).take(wrote.seen[reads]) > ended.take(facts.ops.txn[reads])).any())


def _begin_with(code: int, facts: Facts) -> MicroOps:
    """Return the micro-operations with ``NIL`` for reads of the initial value, unless a transaction wrote it, too.

    No operation wrote nil, so a read of nil gets a value that occurs nowhere else.
    """
    ops, wrote = facts.ops, facts.written
    again = wrote.key[(wrote.value == code) & (facts.txns.status[wrote.txn] != FAIL_CODE)]
    value = ops.value.copy()
    reads = ops.what == READ
    value[reads & (ops.value == NIL)] = np.setdiff1d(np.arange(len(value) + 1), value)[0]
    value[reads & (ops.value == code) & ~np.isin(ops.key, again)] = NIL
    return ops._replace(value=value)
