"""Decide strict serializability of the bank, exactly and in time linear in the history.

The history is strictly serializable if and only if its records do not contradict each other
(``checkers.bank.versions``) and the graph of ww, wr and rw dependencies and realtime order has no cycle. Every version
names the one that it replaced, so all dependencies are known. An order of the transactions that respects all edges
explains every read, and an order that explains every read respects all edges (Adya 1999). If the order of versions were
unknown, the problem would be NP-complete (Papadimitriou 1979).

A read at an old timestamp may return the past, so realtime order does not restrict its beginning. What its timestamp
promises is checked by ``checkers.bank.timestamps``.
"""

from itertools import combinations

import numpy as np

from quorumquake.checkers.bank.columns import OLD_SNAPSHOT
from quorumquake.checkers.bank.explain import BankNarrator
from quorumquake.checkers.bank.half_commits import drop_guards, separate_reads
from quorumquake.checkers.bank.timestamps import report_timestamps
from quorumquake.checkers.bank.transactions import BankTransactions
from quorumquake.checkers.bank.versions import BankFacts, bank_facts
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.graph.decide import judge_graph
from quorumquake.checkers.graph.dsg import NEVER, GraphInput, Intervals, dependencies
from quorumquake.harness.core.arrays import Integers, Longs, Mask
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Edge, Verdict
from quorumquake.harness.history.columns import INFO_CODE, NEMESIS_CODE


class StrictSerializability:
    """The main checker of the bank."""

    name = "strict-serializability"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Decide whether the bank's transactions are strictly serializable, and explain the anomalies.

        The history needs the columns of ``checkers.bank.columns``.

        Raises:
            UsageError: see ``transactions_of``.
        """
        facts = separate_reads(bank_facts(history))
        narrator = BankNarrator(history, facts)
        evidence = FoundAnomalies(facts.txns.invocation)
        _report_contradictions(facts, narrator, evidence)
        report_timestamps(history, facts, narrator, evidence)

        verdict = judge_graph(self.name, _case(history, facts), evidence, narrator, context)
        verdict.details |= {
            "transactions": int(facts.committed.sum()) - len(facts.half),
            "versions": int((facts.versions.writer >= 0).sum()),
        }
        return verdict

    def case_of(self, history: HistoryLike, context: CheckContext) -> tuple[GraphInput, Integers]:
        """Return the bank's transactions as input for the dependency graph, and the position of each invocation."""
        del context
        facts = separate_reads(bank_facts(history))
        return _case(history, facts), facts.txns.invocation


def _case(history: HistoryLike, facts: BankFacts) -> GraphInput:
    graph = dependencies(facts.versions, facts.read_txn, facts.read_version)
    return GraphInput(
        intervals_of(history, facts),
        _processes(history, facts),
        facts.versions,
        facts.read_txn,
        facts.read_version,
        graph=drop_guards(graph, facts.half),
    )


def intervals_of(history: HistoryLike, facts: BankFacts) -> Intervals:
    """Return when each transaction ran; reads at an old timestamp have no beginning, ``info`` transfers no end."""
    txns = facts.txns
    took_part = facts.committed.copy()
    took_part[facts.read_txn] = True
    invoked = np.where(took_part & ~old_snapshots(history, txns), txns.invocation, NEVER)
    completed = np.where(took_part & (txns.status != INFO_CODE), txns.completion, NEVER)
    return Intervals(invoked.astype(np.int32), completed.astype(np.int32), int(history.n))


def _processes(history: HistoryLike, facts: BankFacts) -> Longs:
    """Return the process of each transaction.

    The transactions of one process must be numbered in their order. The reads of a partially applied commit form a
    transaction that is numbered after all others, so each of these gets a process of its own.
    """
    process = history.process[facts.txns.invocation]
    process[len(process) - len(facts.half) :] = NEMESIS_CODE - 1 - np.arange(len(facts.half))
    return process


def _report_contradictions(facts: BankFacts, narrator: BankNarrator, evidence: FoundAnomalies) -> None:
    found = facts.contradictions

    def explain(versions: list[int]) -> Explained:
        writers = sorted(int(facts.versions.writer[version]) for version in versions)
        cycle = _lost_update_cycle(versions, facts, narrator)
        return writers, narrator.lost_update(versions, [edge.why for edge in cycle]), cycle

    evidence.add_all("lost-update", found.twice_written, explain)
    for name, rows in (("G1a", found.aborted), ("garbage-read", found.garbage), ("future-read", found.future)):
        evidence.add_all(name, rows, narrator.contradiction)


def _lost_update_cycle(versions: list[int], facts: BankFacts, narrator: BankNarrator) -> list[Edge]:
    """Return the two rw edges between two transfers that read and replaced the same version, if there are two."""
    writer, parent = facts.versions
    for first, second in combinations(versions, 2):
        readers = facts.read_txn[facts.read_version == parent[first]]
        pair = [int(writer[first]), int(writer[second])]
        if parent[first] == parent[second] and np.isin(pair, readers).all():
            return narrator.rw_cycle(*pair)
    return []


def old_snapshots(history: HistoryLike, txns: BankTransactions) -> Mask:
    """Mark the reads at an old timestamp.

    The completion counts if there is one: a client that remembers no old timestamp reads at a fresh one instead.
    """
    last = np.where(txns.completion >= 0, txns.completion, txns.invocation)
    return (history.fields["flags"][last] & OLD_SNAPSHOT) != 0
