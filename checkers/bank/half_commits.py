"""Report half commits, and keep them from being reported as anomalies of TiKV.

A half commit is an acknowledged transfer of which a part is missing, see ``checkers.bank.readback``. Its missing write
does not guard what it read: another transfer may have changed that account before the commit. So its reads count as a
separate transaction that read one snapshot at some time during the transfer, and the transfer itself keeps its writes.
"""

from functools import partial
from typing import Any, Final

import numpy as np

from quorumquake.checkers.bank.explain import BankNarrator
from quorumquake.checkers.bank.readback import NO_ROW, HalfCommit, read_back
from quorumquake.checkers.bank.versions import BankFacts, bank_facts
from quorumquake.checkers.client_library import CLIENT_ANOMALY, HALF_COMMIT, blame_client, judge_half_commits
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.graph.dsg import RW, Dependencies, Edges
from quorumquake.checkers.mentions import mention_key, mention_ts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict

_WHY: Final = (
    "tikv-client drops a part of a transaction if it cannot look up the region of that part during prewrite or commit, "
    "and still reports success. So most likely TiKV never received the missing part, and the other checkers ignore it. "
    "An application loses data in the same way: it must read back its commits, or use a client that reports the error."
)
UNEXPLAINED: Final = (
    "No known defect of the client library explains this. So a guarantee is broken: the application received an "
    "acknowledgement for a commit that is incomplete."
)


def separate_reads(facts: BankFacts) -> BankFacts:
    """Return the facts plus one read-only transaction per partially applied commit, with a copy of its reads.

    The new transactions are numbered after all others.
    """
    if not facts.half:
        return facts
    own = np.array([half.txn for half in facts.half], np.int32)
    count = len(facts.txns.id)
    longer: dict[str, Any] = {
        name: np.append(getattr(facts.txns, name), getattr(facts.txns, name)[own])
        for name in ("invocation", "completion", "status", "f", "id")
    }
    txns = facts.txns._replace(**longer)
    twin = np.arange(count, count + len(own), dtype=np.int32)
    at = np.flatnonzero(np.isin(facts.read_txn, own))
    order = np.argsort(own)
    reader = twin[order][np.searchsorted(own[order], facts.read_txn[at])]
    return facts._replace(
        txns=txns,
        committed=np.append(facts.committed, np.ones(len(own), bool)),
        read_txn=np.append(facts.read_txn, reader),
        read_version=np.append(facts.read_version, facts.read_version[at]),
    )


def drop_guards(graph: Dependencies, half: list[HalfCommit]) -> Dependencies:
    """Return the graph without rw edges from partially applied commits, whose reads may have become stale."""
    if not half:
        return graph
    rw = graph[RW]
    keep = ~np.isin(rw.source, [partial.txn for partial in half])
    return {**graph, RW: Edges(rw.source[keep], rw.target[keep])}


class HalfCommits:
    """The checker that reports half commits."""

    name = CLIENT_ANOMALY

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Report the acknowledged transfers whose writes are missing in a later read at their commit_ts.

        The history needs the columns of ``checkers.bank.columns``.

        Raises:
            UsageError: see ``transactions_of``.
        """
        acknowledged, read, whole, half = read_back(history)
        evidence = FoundAnomalies()
        if half:
            narrator = BankNarrator(history, bank_facts(history))
            why = _WHY if blame_client(context)[1] else UNEXPLAINED
            evidence.add_all(HALF_COMMIT, half, partial(_explain, narrator, why))
        return judge_half_commits(evidence, context, acknowledged=acknowledged, read=read, whole=whole)


def _explain(narrator: BankNarrator, why: str, half: HalfCommit) -> Explained:
    history = narrator.history
    txns = narrator.facts.txns
    commit_ts = mention_ts(int(history.fields["commit_ts"][txns.completion[half.txn]]))
    present = " and ".join(_version(history, row) for row in half.present)
    instead = ", ".join(
        f"in place of {_version(history, row)} there is {'none' if found == NO_ROW else _version(history, found)}"
        for row, found in zip(half.missing, half.found, strict=True)
    )
    readbacks = [int(history.pair[position]) for position in half.readbacks]
    where = ", ".join(str(history.number(position)) for position in half.readbacks)
    text = (
        f"{narrator.describe(half.txn)} was acknowledged as committed at {commit_ts}. Readbacks at that timestamp, "
        f"after the run (index {where}), show: {present or 'nothing of it'} is there, and {instead}. No other "
        f"operation saw what is missing. {why}"
    )
    return [int(txns.invocation[half.txn]), *readbacks], text


def _version(history: HistoryLike, row: int) -> str:
    account, balance, version, writer = (
        int(history.rows[name][row]) for name in ("account", "balance", "version", "writer")
    )
    mention_key(account)
    return f"version {version} of account {account} (balance {balance}, by {f'T{writer}' if writer else 'the set-up'})"
