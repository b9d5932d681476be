"""The timers with which PD replaces the replicas of a dead store within one outage, and TiKV removes the old ones."""

from typing import Final

from quorumquake.cluster.tikv.settings.values import Table, duration_ms, value_at

STORE_DOWN_TIME: Final = "max-store-down-time"  # of PD; it changes only while such an outage lasts
SHORT_DOWN_TIME: Final = "25s"  # PD calls a store disconnected after 20 s


def replacement_timers(settings: Table) -> dict[str, str]:
    """Return the shortest timers that a store with these settings accepts.

    Other runs must keep the defaults: the check for stale peers also wakes hibernating followers, which hides stalls.
    """
    ticks = value_at(settings, "raftstore.raft-election-timeout-ticks")
    tick_ms = duration_ms(settings, "raftstore.raft-base-tick-interval", "1s")
    check_ms = round(2 * tick_ms * (ticks if isinstance(ticks, int) else 10))
    checks = {
        "peer-stale-state-check-interval": 1,
        "abnormal-leader-missing-duration": 1,
        "max-leader-missing-duration": 2,  # with 1, a peer would only ask PD, and never the other peers
        "max-peer-down-duration": 2,
    }
    return {f"raftstore.{name}": f"{count * check_ms}ms" for name, count in checks.items()}
