"""What a run on the simulated cluster reached. The servers only count, so the history is the same without it."""

from collections import Counter
from typing import Final

from quorumquake.cluster.sim.mvcc import DEFAULT, Batch
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.states import ASYNC_FINISHED, LOCK_COMMITTED, LOCK_ROLLED_BACK
from quorumquake.harness.records.reach import COMPACTIONS, LOCKS_RESOLVED, MERGES, ROWS, SPLITS, Reach

SHORT_BYTES: Final = 255  # TiKV keeps longer values apart from their records


def count_long_values(batch: Batch) -> int:
    """Count the long values that a batch writes."""
    return sum(family == DEFAULT and len(value or b"") > SHORT_BYTES for family, _, value in batch)


class SimMeter:
    """Counts the events that a simulated run reached, without waiting. Implements ``cluster.facilities.Meter``."""

    every_s = 0.0

    def __init__(self, network: SimNetwork, replicas: int) -> None:
        self._network = network
        self._replicas = replicas
        self._before: Counter[str] = Counter()

    async def begin(self) -> None:
        """Start counting server events, such as elections, splits and merges, from zero."""
        self._before = self._counts()

    async def read(self) -> Reach:
        """Return how many elections, splits, merges and other server events have happened since ``begin``."""
        found = self._counts() - self._before
        for row in (SPLITS, MERGES):  # each replica has counted them
            found[row] = -(-found[row] // self._replicas)
        counts = {row: None if row == COMPACTIONS else found[row] for row in ROWS}
        return Reach(counts, "the simulated cluster has none")

    async def close(self) -> None:
        """Do nothing."""

    def _counts(self) -> Counter[str]:
        resolved = sum(self._network.reached[state] for state in (LOCK_COMMITTED, LOCK_ROLLED_BACK, ASYNC_FINISHED))
        return self._network.counts + Counter({LOCKS_RESOLVED: resolved})
