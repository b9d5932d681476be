"""The runs of two releases, A and B, and the result of their comparison."""

from typing import Final

import msgspec

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.records.release_bugs import KnownBug
from quorumquake.reports.compare.change import (
    Change,
    percent,
    rounded,
)
from quorumquake.reports.compare.lockstep import LockstepSearches
from quorumquake.reports.compare.upgrade_costs import NodeCost
from quorumquake.reports.statistics.measures import WRITES_DOWN

ERROR: Final = 0.01  # probability that a comparison of equal releases shows a difference
SEEDS: Final = 8  # on each side, enough for the intervals of 64 numbers; docs/compare.md names it
WORSE: Final = "worse"
BETTER: Final = "better"
SAME: Final = "no difference"
TOO_FEW: Final = "too few seeds"
AFTER: Final = "recovery after "  # precedes the kind of fault in the name of a measure
THROUGHPUT: Final = "throughput"
LABELS: Final = {  # of the measures, in this order; the recoveries follow
    "p50": "latency p50",
    "p95": "latency p95",
    "p99": "latency p99",
    THROUGHPUT: THROUGHPUT,
    "unavailable": "time without success",
    WRITES_DOWN: "outage of writes",
}


class ComparedRun(msgspec.Struct):
    """A run that takes part in a comparison.

    Attributes:
        test: the workload and the faults.
        verdict: ``valid``, ``anomaly``, ``unknown`` or ``failed``.
        measures: as in ``reports/statistics/measures.py``, with the recovery after each kind of fault and the longest
            outage of writes. A shorter outage than ``NOTABLE_NS`` is rounded up to it, because 0 has no ratio.
        known: the bugs that explain further anomalies, see ``--known``.
        peaks: the most that any store used, as in ``Leaks``. These decide no verdict.
        reported: the titles of the findings that are only reported.
        crowding: as in ``Results``. A crowded run has no measures.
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


class Side(msgspec.Struct):
    """One of the two releases: the path that the user gave, facts for the header, and the runs."""

    path: str
    facts: dict[str, str]
    runs: list[ComparedRun]


class Difference(msgspec.Struct):
    """How a measure differs.

    Attributes:
        measure: the key in ``ComparedRun.measures``.
        a: the median of the runs of A, in seconds or operations per second; see ``change.medians``.
        b: the median of the runs of B.
        change: the ratio of ``b`` to ``a``.
        state: ``worse``, ``better``, ``no difference`` or ``too few seeds``.
    """

    measure: str
    a: float
    b: float
    change: Change
    state: str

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
