"""The checkers of list-append and rw-register. ``checkers.graph`` decides the models and finds the cycles."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable

from msgspec import UNSET

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.graph.decide import judge_graph
from quorumquake.checkers.graph.dsg import Case
from quorumquake.checkers.initial_values import Beginning, Start, judge_from
from quorumquake.checkers.txn import list_append, rw_register
from quorumquake.checkers.txn.columns import MicroOps, Transactions, micro_ops_of, transactions_of
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.initial import begin_with, beginning_of, code_derived, code_given
from quorumquake.checkers.txn.repeated_values import RepeatedValues, decide_repeated
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.interning import NIL

_Read = tuple[Case, FoundAnomalies, TxnNarrator]


class _TxnChecker(ABC):
    """What both have in common."""

    name: str

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge a ``History``."""
        from_nil, begin, code = self._beginning(history, context)
        return judge_from(begin, lambda start, own: self._check_from(code(start), history, from_nil, own), context)

    def case_of(self, history: HistoryLike, context: CheckContext) -> tuple[Case, Integers]:
        """Return the transactions without the reads whose writer is ambiguous, and the position of each invocation."""
        from_nil, begin, code = self._beginning(history, context)
        (case, _, narrator), repeated = self._read_from(code(begin.start), history, from_nil)
        if repeated.reads:
            case = self._read(history, narrator.facts.txns, repeated.supposing({}, others=False))[0]
        return case, narrator.facts.txns.invocation

    def _beginning(
        self, history: HistoryLike, context: CheckContext
    ) -> tuple[_Read, Beginning, Callable[[Start], int]]:
        """Return what ``_read`` finds if the keys begin with nil, the initial values, and the code of each."""
        txns = transactions_of(history)
        from_nil = case, _, narrator = self._read(history, txns, micro_ops_of(history, txns))
        if case.prefix or context.initial is not UNSET:
            return from_nil, Beginning(), lambda _: NIL if case.prefix else code_given(context.initial, narrator)
        return from_nil, beginning_of(history, narrator), lambda start: code_derived(start, narrator.facts)

    def _read_from(self, initial: int, history: HistoryLike, from_nil: _Read) -> tuple[_Read, RepeatedValues]:
        """Return what ``_read`` finds if the keys begin with the value that has this code, and the ambiguous reads."""
        facts = from_nil[2].facts
        read = from_nil if initial == NIL else self._read(history, facts.txns, begin_with(initial, facts))
        return read, RepeatedValues(read[2].facts, of_lists=read[0].prefix, initial=initial)

    def _check_from(self, initial: int, history: HistoryLike, from_nil: _Read, context: CheckContext) -> Verdict:
        read, repeated = self._read_from(initial, history, from_nil)

        def judged(ops: MicroOps, context: CheckContext) -> Verdict:
            case, evidence, narrator = self._read(history, read[2].facts.txns, ops)
            return judge_graph(self.name, case._replace(is_trial=True), evidence, narrator, context)

        return decide_repeated(repeated, judged, context) if repeated.reads else judge_graph(self.name, *read, context)

    @abstractmethod
    def _read(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> _Read:
        """The versions, what is odd without any cycle, and the words for both."""


class ListAppend(_TxnChecker):
    """Checks histories with the columns of ``ListAppendEncoder``."""

    name = "list-append"

    def _read(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> _Read:
        found = list_append.append_facts(txns, ops)
        narrator = list_append.AppendNarrator(history, found)
        return found.facts.case(history.n)._replace(prefix=True), list_append.anomalies(found, narrator), narrator


class RwRegister(_TxnChecker):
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

    def _read(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> _Read:
        found = rw_register.register_facts(txns, ops)
        narrator = rw_register.RegisterNarrator(history, found.facts)
        case, evidence = found.facts.case(history.n), rw_register.anomalies(found, narrator)
        if self._sequential or self._linearizable:
            before, backwards = rw_register.orders_of(found.facts, case, linearizable=self._linearizable)
            rw_register.anomalies_backwards(evidence, backwards, found, narrator)
            case = case._replace(before=before)
        return case, evidence, narrator
