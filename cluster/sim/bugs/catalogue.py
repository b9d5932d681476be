"""All planted bugs, by name. Each is in one place in the other modules of this folder."""

from collections.abc import Mapping
from typing import Final

from quorumquake.cluster.sim.bugs import (
    clients,
    feed,
    pd,
    pessimistic_locks,
    raft,
    reads,
    regions,
    scans,
    stalls,
    transactions,
)
from quorumquake.cluster.sim.bugs.bug import Bug

_MODULES: Final = (transactions, pessimistic_locks, clients, reads, raft, regions, scans, pd, feed, stalls)
BUGS: Final[Mapping[str, Bug]] = frozendict({
    bug.name: bug for module in _MODULES for bug in vars(module).values() if isinstance(bug, Bug)
})
