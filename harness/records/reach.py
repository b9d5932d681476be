"""What a run reached: the counts of server events in which bugs often hide, such as splits and elections.

docs/verdicts.md#what-a-run-reached lists the events.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

ELECTIONS: Final = "elections"
SPLITS: Final = "splits"
MERGES: Final = "merges"
FLUSHES: Final = "flushes"
COMPACTIONS: Final = "compactions"
LONG_VALUES: Final = "long-values"
SNAPSHOTS: Final = "snapshots-with-data"
VERSIONS_COLLECTED: Final = "versions-collected"
LOCKS_RESOLVED: Final = "locks-resolved"
ENGINE_READS: Final = "engine-reads"  # is not among ``ROWS``, and has a count only if the in-memory engine has served
# Likewise, the count of each of ``--small-limits`` that a store counts. The other limits change how it works anyway.
LIMITS_MET: Final[Mapping[str, str]] = frozendict({
    name: f"met-{name}"
    for name in ("memory-locks", "write-queue", "bandwidth", "compactions", "load-splits", "raft-cache")
})

ROWS: Final = (
    ELECTIONS,
    SPLITS,
    MERGES,
    FLUSHES,
    COMPACTIONS,
    LONG_VALUES,
    SNAPSHOTS,
    VERSIONS_COLLECTED,
    LOCKS_RESOLVED,
)


class Reach(msgspec.Struct, frozen=True, omit_defaults=True):
    """How often the servers did each thing in ``ROWS`` during a run: elections, splits, compactions and so on.

    Attributes:
        counts: the count for each row, from the start of the main phase on. None: it was not measured.
        why: why rows were not measured, as a phrase.
        gaps: the stores that were not read at the start or before an end, so that the counts may be too low.
        shared: whether others use the cluster, too, so that the counts include their work.
    """

    counts: dict[str, int | None]
    why: str = ""
    gaps: list[str] = []
    shared: bool = False

    def not_seen(self) -> list[str]:
        """Return the kinds of server events that were measured and never happened."""
        return [row for row in ROWS if self.counts.get(row) == 0]

    def not_measured(self) -> list[str]:
        """Return the kinds of server events that have no count."""
        return [row for row in ROWS if self.counts.get(row) is None]


def sum_known(numbers: Iterable[int | None]) -> int | None:
    """Sum the numbers that are not None; return None if there are none."""
    known = [number for number in numbers if number is not None]
    return sum(known) if known else None


def total_reach(runs: Iterable[Reach]) -> Reach:
    """Add up the counts of server events over several runs."""
    found = list(runs)
    counts = {row: sum_known(reach.counts.get(row) for reach in found) for row in ROWS}
    return Reach(
        counts, next((reach.why for reach in found if reach.why), ""), shared=any(reach.shared for reach in found)
    )
