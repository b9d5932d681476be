"""The runs of two releases, A and B, and the result of their comparison."""

from typing import Final

import msgspec

from quorumquake.checkers.run.stats import NOTABLE_NS
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.release_bugs import KnownBug
from quorumquake.reports.compare.lockstep import LockstepSearches
from quorumquake.reports.compare.upgrade_costs import NodeCost
from quorumquake.reports.statistics.measures import ANSWERED_P50, THROUGHPUT, UNANSWERED, WRITES_DOWN, Basis

ERROR: Final = 0.01  # probability that a comparison of equal releases shows a difference
SEEDS: Final = 8  # on each side, enough for the intervals of 32 numbers; docs/compare.md names it
WORSE: Final = "worse"
BETTER: Final = "better"
SAME: Final = "no difference"
MAY_BE_WORSE: Final = "may be worse"
TOO_FEW: Final = "too few seeds"
AFTER: Final = "recovery after "  # precedes the kind of fault in the name of a measure
LABELS: Final = frozendict({  # of the measures, in this order; the recoveries follow
    "p50": "latency p50",
    "p95": "latency p95",
    "p99": "latency p99",
    ANSWERED_P50: "latency p50 of the answered",
    UNANSWERED: "gave up or never began",
    THROUGHPUT: THROUGHPUT,
    "unavailable": "time without success",
    WRITES_DOWN: "outage of writes",
})
_SHORTEST_S: Final = NOTABLE_NS / SECOND
_FLOORS: Final = frozendict({UNANSWERED: 0.01, "unavailable": _SHORTEST_S, WRITES_DOWN: _SHORTEST_S})
_FOLD: Final = 10  # a ratio from this size on is written as a factor, a smaller one in percent


def floor_of(measure: str) -> float:
    """Return the value to which a smaller one is rounded up, because the ratio of two such values means nothing."""
    return _SHORTEST_S if measure.startswith(AFTER) else _FLOORS.get(measure, 0.0)


def rounded(value: float) -> float:
    """Round a value to the three digits that readers see."""
    return float(f"{value:.3g}")


def percent(ratio: float) -> str:
    """Format a ratio as a change: ``+4 %``, ``-12 %``, or ``15 x`` for a large one."""
    return f"{ratio:,.0f} x" if ratio >= _FOLD else f"{(ratio - 1) * 100:+.0f} %".replace("-0 ", "+0 ")


class ComparedRun(msgspec.Struct):
    """A run that takes part in a comparison.

    Attributes:
        test: the workload and the faults.
        verdict: ``valid``, ``anomaly``, ``unknown`` or ``failed``.
        measures: as in ``reports/statistics/measures.py``, with the recovery after each kind of fault and the longest
            outage of writes.
        known: the bugs that explain further anomalies, see ``--known``.
        peaks: the most that any store used, as in ``Leaks``. These decide no verdict.
        reported: the titles of the findings that are only reported.
        crowding: how the machine was crowded, or the harness too slow. Such a run has no measures.
        bases: the upper bound of each latency among the ``measures``, and the operations that it covers.
    """

    folder: str
    test: str
    seed: int
    verdict: str
    anomalies: list[str]
    measures: dict[str, float]
    history_sha256: str
    known: list[str] = []
    peaks: dict[str, int] = {}
    reported: list[str] = []
    crowding: str = ""
    bases: dict[str, Basis] = {}


class Side(msgspec.Struct):
    """One of the two releases: the path that the user gave, facts for the header, and the runs."""

    path: str
    facts: dict[str, str]
    runs: list[ComparedRun]


class Change(msgspec.Struct, frozen=True):
    """The ratio of B's median to A's. If there are too few runs for an interval, ``low`` and ``high`` are None."""

    ratio: float
    low: float | None = None
    high: float | None = None


class Difference(msgspec.Struct):
    """How a measure differs.

    Attributes:
        measure: the key in ``ComparedRun.measures``.
        a: the median of the runs of A, in seconds, in operations per second, or as a share.
        b: the median of the runs of B.
        change: the ratio of ``b`` to ``a``.
        state: ``worse``, ``better``, ``no difference``, ``may be worse`` or ``too few seeds``.
        lower_bounds: for ``a`` and for ``b``, whether it is only a lower bound.
    """

    measure: str
    a: float
    b: float
    change: Change
    state: str
    lower_bounds: tuple[bool, bool] = (False, False)

    @property
    def label(self) -> str:
        """The measure in words."""
        return LABELS.get(self.measure, self.measure)

    @property
    def percent(self) -> str:
        """The change from side A's rounded value to B's, such as ``+4 %``; empty if there are too few seeds."""
        return "" if self.state == TOO_FEW else percent(rounded(self.b) / rounded(self.a))


class UpgradeRuns(msgspec.Struct):
    """Runs that upgraded a cluster from A to B while clients worked: the path, the runs, what each node cost."""

    path: str
    runs: list[ComparedRun]
    nodes: list[NodeCost]


class AnomalyCount(msgspec.Struct):
    """How many seeds led to an anomaly on each side; ``state`` is as for ``Difference``."""

    name: str
    a: int
    b: int
    state: str


class KnownCount(msgspec.Struct):
    """How many runs of each side, and of the upgrade, had an anomaly that is accepted as known."""

    name: str
    a: int
    b: int
    upgrade: int


class Comparison(msgspec.Struct):
    """What differs between A and B.

    Attributes:
        code: 1 if B is worse, 3 if the runs cannot show it, otherwise 0.
        worse: what is worse in B, in words.
        undecided: why the comparison is unknown, in sentences.
        upgrade: the runs that upgraded A to B; None if there were none.
        is_cost: whether only the runs of B had a rolling upgrade, so that the differences are what it costs.
        lockstep: the searches that sent the same requests to A and B; None if there were none.
        mended: the known bugs that B fixes: only A's servers have them. They decide no verdict.
        brought: the known bugs that B introduces: only B's servers have them.
    """

    code: ExitCode
    worse: list[str]
    undecided: list[str]
    notes: list[str]
    a: Side
    b: Side
    anomalies: list[AnomalyCount]
    differences: list[Difference]
    known: list[KnownCount] = []
    upgrade: UpgradeRuns | None = None
    is_cost: bool = False
    lockstep: LockstepSearches | None = None
    mended: list[KnownBug] = []
    brought: list[KnownBug] = []

    @property
    def sides(self) -> dict[str, Side]:
        """The sides by name."""
        return {"A": self.a, "B": self.b}
