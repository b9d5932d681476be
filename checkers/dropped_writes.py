"""Writes that are missing although the client library reported the commit.

tikv-client drops a part of a transaction if it cannot look up a region. The application loses data, but TiKV never had
it. Commits are therefore read back after the run (``workloads.parts.readback``). If a write is missing, no anomaly in
the history is known to be one of TiKV. The checkers of the bank are more exact: see ``checkers.bank.half_commits``.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from quorumquake.checkers.arrays import calls_of, f_code
from quorumquake.checkers.client_blame import (
    CLIENT_ANOMALY,
    HALF_COMMIT,
    NOT_READ_BACK,
    blame_client,
    judge_half_commits,
)
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.stats import clients_work
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import READBACK, Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import OK_CODE


def acknowledged_writes(history: HistoryLike) -> Longs:
    """Return the positions of the completions of all operations that succeeded and may have written."""
    return np.flatnonzero(clients_work(history) & (history.type == OK_CODE) & (history.f != f_code(history, "read")))


class DroppedWrites:
    """The checker that reports missing writes."""

    name = CLIENT_ANOMALY

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge a ``harness.history.history.History``."""
        calls = calls_of(history, READBACK)
        if not len(calls.invoked):
            return Verdict(self.name, valid=True, note=NOT_READ_BACK)
        readbacks = [history.op(int(position)) for position in calls.where(calls.outcome == OK_CODE).completed]
        broken = [op for op in readbacks if op.value["missing"]]

        def explain(op: Op) -> Explained:
            of, readback = op.value["of"], int(history.pair[op.index])
            commit = history.op(of)
            keys = ", ".join(map(str, op.value["missing"]))
            text = f"the {commit.f} by process {commit.process} (index {of}) was acknowledged as committed"
            return [of, readback], f"{text}, but its writes of these keys are not there: {keys}"

        evidence = FoundAnomalies()
        evidence.add_all(HALF_COMMIT, broken, explain)
        acknowledged, read = len(acknowledged_writes(history)), len(readbacks)
        verdict = judge_half_commits(evidence, context, acknowledged=acknowledged, read=read, whole=read - len(broken))
        if broken:
            verdict.details["because_of_client"] = bool(blame_client(context)[1])
        return verdict


def excuse(verdicts: Sequence[Verdict]) -> None:
    """Make other verdicts unknown if writes that the client dropped may be the reason for their anomalies."""
    own = next(verdict for verdict in verdicts if verdict.checker == CLIENT_ANOMALY)
    for verdict in verdicts if own.details.get("because_of_client") else ():
        if verdict.valid is False and verdict.checker != CLIENT_ANOMALY:
            verdict.valid = "unknown"
            verdict.models = {model: valid or "unknown" for model, valid in verdict.models.items()}
            verdict.note = f"the missing writes may explain the anomalies of {verdict.checker}"
