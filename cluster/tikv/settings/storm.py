"""The settings with which regions split, move and merge many times a second. None changes what TiKV promises."""

from typing import Any, Final

from quorumquake.cluster.tikv.settings.outages import replacement_timers
from quorumquake.cluster.tikv.settings.values import Table
from quorumquake.harness.core.rng import Streams

_POOLS: Final = ("raftstore.store-pool-size", "raftstore.apply-pool-size")
_THREADS: Final = (2, 2, 2, 1)  # the source and the target of a merge can race only on different threads
_SETTINGS: Final[frozendict[str, Any]] = frozendict({
    "raftstore.store-io-pool-size": 1,  # a fault needs this thread to stall only the Raft log
    "raftstore.merge-check-tick-interval": "300ms",
    "raftstore.region-worker-tick-interval": "100ms",
    "raftstore.snap-mgr-gc-tick-interval": "5s",
    "raftstore.pd-heartbeat-tick-interval": "2s",
    "raftstore.pd-store-heartbeat-tick-interval": "2s",
    "raftstore.raft-log-gc-tick-interval": "1s",
    # A leader refuses a merge while a follower lacks a truncation, so only the limit of the count causes one.
    "raftstore.raft-log-gc-threshold": 50,
    "raftstore.raft-log-reserve-max-ticks": 60,
    "raftstore.raft-log-gc-count-limit": 12,
    "raftstore.merge-max-log-gap": 8,
    "server.raft-client-max-backoff": "500ms",
    "server.raft-client-initial-reconnect-backoff": "200ms",
    # These only save CPU time; tikv-deep.toml says how.
    "raftstore.inspect-interval": "500ms",
    "server.inspect-network-interval": "2s",
    "split.region-cpu-overload-threshold-ratio": 0.0,
    "log.file.filename": "/dev/stderr",
    "log.file.max-size": 0,
})


def storm_settings(settings: Table, seed: int | None) -> dict[str, Any]:
    """Return the overrides of a storm for these settings of a store. ``seed`` is that of ``--vary-settings``."""
    pools = {key: _THREADS[0] if seed is None else Streams(seed)("storm", key).choice(_THREADS) for key in _POOLS}
    return pools | _SETTINGS | replacement_timers(settings)
