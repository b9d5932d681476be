"""What the trials of ``quorumquake isolation`` have shown about each anomaly on predicates."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from quorumquake.cluster.sql.claims import LevelClaim
from quorumquake.cluster.sql.predicates import ANOMALIES, Step, Trial, permits, shows_anomaly, story_of
from quorumquake.harness.core.text import upper_first

FOUND, NOT_FOUND, NOT_TESTED = "found", "not found", "not tested"
EVIDENCE: Final = "predicates.json"  # all trials of a level, in its folder


class PredicateRow(msgspec.Struct):
    """An anomaly on predicates at one level.

    Attributes:
        name: ``PMP``, ``PMP-write`` or ``G2``.
        heading: the same in words.
        result: ``found``, ``not found`` or ``not tested``.
        permitted: whether the level permits it.
        tries: how many trials count.
        example: what happened, if it was found.
        steps: the statements of the example, and their results.
        reason: why it was not tested.
        evidence: the file with all trials, relative to the folder of the page.
    """

    name: str
    heading: str
    result: str
    permitted: bool
    tries: int
    example: str = ""
    steps: list[Step] = []
    reason: str = ""
    evidence: str = ""

    @property
    def is_breach(self) -> bool:
        """Whether it was found although the level forbids it."""
        return self.result == FOUND and not self.permitted


def predicate_rows(claim: LevelClaim, trials: Sequence[Trial]) -> list[PredicateRow]:
    """Return a row for each anomaly."""
    return [_row(claim, name, [trial for trial in trials if trial.anomaly == name]) for name in ANOMALIES]


def _row(claim: LevelClaim, name: str, trials: Sequence[Trial]) -> PredicateRow:
    tries = sum(not trial.failure for trial in trials)
    row = PredicateRow(name, ANOMALIES[name].heading, NOT_FOUND, permits(claim, name), tries)
    row.evidence = f"{claim.level}/{EVIDENCE}" if trials else ""
    if shown := next(filter(shows_anomaly, trials), None):
        row.result, row.example, row.steps = FOUND, story_of(shown), shown.steps
    elif not tries:
        reason = trials[0].failure if trials else "the test ended before it had finished the predicates"
        row.result, row.reason = NOT_TESTED, f"{upper_first(reason).rstrip('.')}."
    return row
