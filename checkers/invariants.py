"""Checkers that consist of one function: it yields what contradicts the promise of a workload."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention
from quorumquake.harness.core.facts import NO_FACTS, Facts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict

MEASURED: Final = "measured"  # the key of ``Verdict.details`` with the half sentence

FindingWithFacts = tuple[str, Sequence[int], str, Facts]
Finding = tuple[str, Sequence[int], str] | FindingWithFacts
"""The name of an anomaly, the indices of operations or their completions, a sentence about them, and its facts."""


class Undecided(Exception):
    """Raised by the function of an ``Invariant`` if the history proves nothing; the text says why."""


class Suspected(Undecided):
    """The history proves nothing, but something in it looks wrong. No search forgives that."""


@dataclass(eq=False)
class Invariant:
    """A checker that reports what its function yields.

    Args:
        name: the name of the checker.
        find: gets a ``harness.history.history.History``.
        measure: gets the same, and returns half a sentence about what else the history shows, for the report.
        finds_all: whether ``find`` yields each anomaly. If it ends at one, or yields the worst of many, say no: then an
            anomaly that is accepted with ``--known`` leaves the run unknown, because it may hide another one.
    """

    name: str
    find: Callable[[Any], Iterable[Finding]]
    measure: Callable[[Any], str] | None = None
    _: KW_ONLY
    finds_all: bool = True

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Run the function on the history, and report its findings. If it raises ``Undecided``, nothing is proved."""
        del context
        evidence = FoundAnomalies()
        note, shortfall = "", False
        try:
            for finding in self.find(history):
                evidence.add(finding[0], _explain, history, *finding[1:])
        except Undecided as reason:
            note, shortfall = str(reason), not isinstance(reason, Suspected)
        details = {MEASURED: self.measure(history)} if self.measure and not note else {}
        rest = True if self.finds_all and not note else "unknown"
        return evidence.verdict(self.name, note, details=details, rest=rest, shortfall=shortfall)


def _explain(history: HistoryLike, ops: Sequence[int], text: str, facts: Facts = NO_FACTS) -> Explained:
    mention(facts)
    return [_invocation(history, op) for op in ops], f"{text}."


def _invocation(history: HistoryLike, op: int) -> int:
    return min(op, int(history.pair[op])) if history.pair[op] >= 0 else op
