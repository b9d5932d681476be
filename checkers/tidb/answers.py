"""Judges what the clients have noted of TiDB's answers: its errors on inconsistent data, and who answered."""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.invariants import MEASURED, Finding, Invariant
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIR_LOCKS, INCONSISTENT_DATA, NEMESIS, OK, PREPARED, TIDB
from quorumquake.harness.core.text import either, listed
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History

ANOMALY: Final = "inconsistent-data"


class TidbAnswers:
    """Reports each error on inconsistent data. Its note names those of the ``servers`` that the run has not tested."""

    name = "tidb"

    def __init__(self, servers: Sequence[str] = ()) -> None:
        self._servers = servers

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Read all operations once."""
        findings: list[Finding] = []
        answered = Counter[str]()
        ways = Counter[str]()
        for op in history.ops():
            notes = op.ext or {}
            if message := notes.get(INCONSISTENT_DATA):
                server = notes.get(TIDB, "TiDB")
                client = "" if op.process == NEMESIS else f" by process {op.process}"
                text = f"{server} reported inconsistent data to the {op.f}{client}: {message}"
                findings.append((ANOMALY, [op.index], text, Facts.of_message(str(message))))
            if op.type == OK and TIDB in notes:
                answered[str(notes[TIDB])] += 1
                ways.update(way for way in (PREPARED, FAIR_LOCKS) if notes.get(way))
        verdict = Invariant(self.name, lambda _: findings).check(history, context)
        if answered:
            shares = listed([f"{answered[name]:,} by {name}" for name in sorted(answered)])
            used = f"{ways[PREPARED]:,} with prepared statements, {ways[FAIR_LOCKS]:,} with fair locks"
            verdict.details |= {"answered": dict(answered), MEASURED: f"successful operations: {shares}; {used}"}
        if idle := [name for name in self._servers if name not in answered]:
            verdict.note = f"no operation succeeded on {either(idle)}"
        return verdict
