"""Whether the lease of a region's leader is safe while clocks drift.

A follower refuses to vote for so many ticks after it has heard its leader. The first tick may come at once, so the
quickest election takes one tick less. TiKV's default lease is exactly that long. If the leader's clock is slow and the
followers' clocks are fast, the old leader then still serves reads when a new one has been elected.
"""

from typing import Any, Final

from quorumquake.cluster.tikv.settings.values import Table, duration_ms, value_at

LEASE: Final = "raftstore.raft-store-max-leader-lease"
USUAL_LEASE: Final = "9s"  # TiKV's default
TICK: Final = "raftstore.raft-base-tick-interval"
ELECTION_TICKS: Final = "raftstore.raft-election-timeout-ticks"
HEARTBEAT_TICKS: Final = "raftstore.raft-heartbeat-ticks"
DRIFT_PERCENT: Final = 2  # the most that the fault clock-drift makes a clock fast or slow


def settings_for_tick(tick_ms: int) -> dict[str, Any]:
    """Return the settings of a store with this Raft tick: an election after ten ticks, and a lease of 8.6 ticks."""
    return {
        "raftstore": {
            "raft-base-tick-interval": f"{tick_ms}ms",
            "raft-heartbeat-ticks": 2,
            "raft-election-timeout-ticks": 10,
            "raft-store-max-leader-lease": f"{tick_ms * 86 // 10}ms",
        }
    }


def longest_lease_ms(settings: Table) -> int:
    """Return the longest lease with which TiKV starts: that of the quickest election."""
    ticks = value_at(settings, ELECTION_TICKS, 10)
    return (ticks - 1) * duration_ms(settings, TICK, "1s") if isinstance(ticks, int) else 0  # TiKV refuses another type


def longest_safe_lease_ms(settings: Table) -> int:
    """Return the longest lease that ends on a slow clock before the quickest election on a fast one."""
    return int(longest_lease_ms(settings) * (100 - DRIFT_PERCENT) / (100 + DRIFT_PERCENT))


def why_no_drift(settings: Table) -> str:
    """Return why a drift of clocks could make a correct TiKV with these settings read stale data; else nothing."""
    longest_ms = longest_safe_lease_ms(settings)
    if duration_ms(settings, LEASE, USUAL_LEASE) <= longest_ms:
        return ""
    return f'the lease of the stores allows no drift; it needs {LEASE} = "{longest_ms}ms" or less'
