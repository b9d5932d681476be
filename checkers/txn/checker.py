"""The checkers of list-append and rw-register. ``checkers.graph`` decides the models and finds the cycles."""

from __future__ import annotations

from abc import ABC, abstractmethod

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.graph.decide import judge_graph
from quorumquake.checkers.graph.dsg import Case
from quorumquake.checkers.initial_values import say_assumed
from quorumquake.checkers.txn import list_append, rw_register
from quorumquake.checkers.txn.columns import MicroOps, Transactions, micro_ops_of, transactions_of
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.initial import Beginning, begin_with, beginning_of
from quorumquake.checkers.txn.repeated_values import RepeatedValues, decide_repeated
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.interning import NIL


class _TxnChecker(ABC):
    """What both have in common."""

    name: str

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge a ``History``."""
        txns = transactions_of(history)
        begin, case, evidence, narrator = self._read_from_beginning(history, txns, context)
        context = say_assumed(context, begin.assumed)
        repeated = RepeatedValues(narrator.facts, of_lists=case.prefix, initial=begin.code)

        def judged(ops: MicroOps, context: CheckContext) -> Verdict:
            case, evidence, narrator = self._read(history, txns, ops)
            return self._judge(history, case._replace(is_trial=True), evidence, narrator, context)

        if repeated.reads:
            verdict = decide_repeated(repeated, judged, context)
        else:
            verdict = self._judge(history, case, evidence, narrator, context)
        verdict.assumed = [*begin.assumed]
        return verdict

    def case_of(self, history: HistoryLike, context: CheckContext) -> tuple[Case, Integers]:
        """Return the transactions without the reads whose writer is ambiguous, and the position of each invocation."""
        txns = transactions_of(history)
        begin, case, _, narrator = self._read_from_beginning(history, txns, context)
        repeated = RepeatedValues(narrator.facts, of_lists=case.prefix, initial=begin.code)
        if repeated.reads:
            case = self._read(history, txns, repeated.supposing({}, others=False))[0]
        return case, txns.invocation

    def _read_from_beginning(
        self, history: HistoryLike, txns: Transactions, context: CheckContext
    ) -> tuple[Beginning, Case, FoundAnomalies, TxnNarrator]:
        """The initial value, and what ``_read`` returns if the keys begin with it."""
        case, evidence, narrator = self._read(history, txns, micro_ops_of(history, txns))
        begin = Beginning() if case.prefix else beginning_of(context.initial, narrator)
        if begin.code != NIL:
            case, evidence, narrator = self._read(history, txns, begin_with(begin.code, narrator.facts))
        return begin, case, evidence, narrator

    @abstractmethod
    def _read(
        self, history: HistoryLike, txns: Transactions, ops: MicroOps
    ) -> tuple[Case, FoundAnomalies, TxnNarrator]:
        """The versions, what is odd without any cycle, and the words for both."""

    def _judge(
        self, history: HistoryLike, case: Case, evidence: FoundAnomalies, narrator: TxnNarrator, context: CheckContext
    ) -> Verdict:
        txns = narrator.facts.txns
        return judge_graph(self.name, history, case, (txns.invocation, txns.completion), evidence, narrator, context)


class ListAppend(_TxnChecker):
    """Checks histories with the columns of ``ListAppendEncoder``."""

    name = "list-append"

    def _read(
        self, history: HistoryLike, txns: Transactions, ops: MicroOps
    ) -> tuple[Case, FoundAnomalies, TxnNarrator]:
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

    def _read(
        self, history: HistoryLike, txns: Transactions, ops: MicroOps
    ) -> tuple[Case, FoundAnomalies, TxnNarrator]:
        found = rw_register.register_facts(txns, ops)
        narrator = rw_register.RegisterNarrator(history, found.facts)
        case, evidence = found.facts.case(history.n), rw_register.anomalies(found, narrator)
        if self._sequential or self._linearizable:
            before, backwards = rw_register.orders_of(found.facts, case, linearizable=self._linearizable)
            rw_register.anomalies_backwards(evidence, backwards, found, narrator)
            case = case._replace(before=before)
        return case, evidence, narrator
