"""Anomalies on predicates: a schedule that provokes each, how to recognise it, and the levels that must prevent it.

The anomalies are PMP and G2 of Hermitage (https://github.com/ept/hermitage). In each schedule, T1 and T2 take turns,
and a statement begins when the one before it has ended. So no result depends on speed. No row matches the predicate at
first. At the end, T3 reads what has been committed.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Literal, NamedTuple

import msgspec

from quorumquake.cluster.sql.claims import MARIADB, MYSQL, POSTGRESQL, REPEATABLE_READ, SERIALIZABLE, TIDB, LevelClaim

HERMITAGE: Final = "https://github.com/ept/hermitage"
PMP = "PMP"
PMP_WRITE = "PMP-write"
G2 = "G2"

# All statements but `add` and `commit` have the predicate. `add` lets a row match it, whose id belongs to the
# transaction, and `mark` updates all rows that match.
Action = Literal["search", "add", "mark", "commit"]


class TrialStep(msgspec.Struct, omit_defaults=True):
    """A statement of T1, T2 or T3. A search has ``rows``, each an id and its mark. An ``error`` ends a transaction."""

    transaction: int
    action: Action
    statement: str
    rows: list[tuple[int, int]] | None = None
    error: str = ""


class PredicateTrial(msgspec.Struct):
    """One execution of a schedule.

    Attributes:
        anomaly: the name of the anomaly that it tries to provoke.
        predicate: such as ``v = 30``.
        inserts: whether a row comes to match by an INSERT; else by an UPDATE.
        steps: what the transactions did and saw.
        failure: why the trial counts for nothing. A conflict, a deadlock or a lock timeout is no such reason.
    """

    anomaly: str
    predicate: str
    inserts: bool
    steps: list[TrialStep] = []
    failure: str = ""

    def committed(self) -> set[int]:
        """Return the transactions that have committed."""
        return {step.transaction for step in self.steps if step.action == "commit" and not step.error}

    def reads(self, transaction: int) -> list[list[tuple[int, int]]]:
        """Return the rows that each successful predicate query of this transaction (1 to 3) found."""
        return [step.rows for step in self.steps if step.transaction == transaction and step.rows is not None]


class PredicateAnomaly(NamedTuple):
    """An anomaly on predicates, with the schedule that provokes it.

    Attributes:
        heading: its name in words.
        schedule: the transaction and the action of each step.
        is_seen: whether the reads show it, if T1 and T2 have both committed.
        story: what happened then.
    """

    heading: str
    schedule: Sequence[tuple[int, Action]]
    is_seen: Callable[[PredicateTrial], bool]
    story: str


ANOMALIES: Final[Mapping[str, PredicateAnomaly]] = frozendict({
    PMP: PredicateAnomaly(
        "Phantom read",
        ((1, "search"), (2, "add"), (2, "commit"), (1, "search"), (1, "commit")),
        lambda trial: [len(rows) for rows in trial.reads(1)] == [0, 1],
        "T1 found no row with {predicate}. T2 {added} and committed. T1 searched again and found that row.",
    ),
    PMP_WRITE: PredicateAnomaly(
        "Phantom write",
        ((1, "search"), (2, "add"), (2, "commit"), (1, "mark"), (1, "commit")),
        lambda trial: trial.reads(1) == [[]] and any(marked for _, marked in trial.reads(3)[0]),
        "T1 found no row with {predicate}. T2 {added} and committed. T1 updated all rows with {predicate}, "
        "and this changed the row of T2.",
    ),
    G2: PredicateAnomaly(
        "Predicate write skew",
        ((1, "search"), (2, "search"), (1, "add"), (2, "add"), (1, "commit"), (2, "commit")),
        lambda trial: trial.reads(1) == trial.reads(2) == [[]] and len(trial.reads(3)[0]) == 2,
        "T1 and T2 each found no row with {predicate}. Then each {added}, and both committed.",
    ),
})

# What Hermitage and the manuals in `claims` say that a level prevents. InnoDB's writes act on the newest rows, and the
# snapshot isolation of MariaDB 11.6.2 leaks. For TiDB, the sources on writes cover only its pessimistic mode.
PREVENTED: Final[Mapping[tuple[str, str], tuple[str, ...]]] = frozendict({
    (POSTGRESQL, REPEATABLE_READ): (PMP, PMP_WRITE),
    (POSTGRESQL, SERIALIZABLE): (PMP, PMP_WRITE, G2),
    (MYSQL, REPEATABLE_READ): (PMP,),
    (MYSQL, SERIALIZABLE): (PMP, PMP_WRITE, G2),
    (MARIADB, REPEATABLE_READ): (PMP,),
    (MARIADB, SERIALIZABLE): (PMP, PMP_WRITE, G2),
    (TIDB, REPEATABLE_READ): (PMP,),
})


def permits(claim: LevelClaim, anomaly: str) -> bool:
    """Return whether a level keeps its promise in spite of an anomaly."""
    return anomaly not in PREVENTED.get((claim.product, claim.level), ())


def shows_anomaly(trial: PredicateTrial) -> bool:
    """Return whether a trial proves its anomaly. A database promises nothing about a transaction that it aborts."""
    return not trial.failure and trial.committed() == {1, 2, 3} and ANOMALIES[trial.anomaly].is_seen(trial)


def story_of(trial: PredicateTrial) -> str:
    """Return a text for the user on how the transactions of a trial produced its predicate anomaly."""
    added = "inserted such a row" if trial.inserts else "changed a row to match"
    return ANOMALIES[trial.anomaly].story.format(predicate=trial.predicate, added=added)
