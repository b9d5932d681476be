"""Reads the timers that decide the bound for stalls from the settings of TiKV and PD."""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.tikv.settings.values import Table, duration_ms, value_at
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.records.stalls.bound import Timers

_QUOTAS: Final = ("cpu-time", "write-bandwidth", "read-bandwidth")  # 0 turns each off


def timers_of(tikv: Table, pd: Table) -> Timers:
    """Return the timers of servers with these settings."""
    ticks = positive_number(tikv, "raftstore.raft-election-timeout-ticks", 10)
    most_ticks = positive_number(tikv, "raftstore.raft-max-election-timeout-ticks", 2 * ticks)
    has_resolved_ts = value_at(tikv, "resolved-ts.enable", default=True)
    hibernates = value_at(tikv, "raftstore.hibernate-regions", default=True)
    has_quota = any(parse_size(value_at(tikv, f"quota.foreground-{name}", 0)) != 0 for name in _QUOTAS)
    return Timers(
        election_ms=most_ticks * duration_ms(tikv, "raftstore.raft-base-tick-interval", "1s"),
        heartbeat_ms=duration_ms(tikv, "raftstore.pd-store-heartbeat-tick-interval", "10s"),
        resolved_ms=duration_ms(tikv, "resolved-ts.advance-ts-interval", "20s") if has_resolved_ts else 0,
        pd_election_ms=1000 * positive_number(pd, "lease", 5) + 2 * duration_ms(pd, "election-interval", "3s"),
        throttle_ms=duration_ms(tikv, "quota.max-delay-duration", "500ms") if has_quota else 0,
        region_heartbeat_ms=duration_ms(tikv, "raftstore.pd-heartbeat-tick-interval", "1m"),
        stale_check_ms=duration_ms(tikv, "raftstore.peer-stale-state-check-interval", "5m") if hibernates else 0,
        limits_resolver=value_at(tikv, "resolved-ts.memory-quota") is not None,
    )


def failover_timers(stores: Sequence[Table], pd: Table, replicas: int) -> Timers:
    """Return the timers after a failure of stores, whose settings may differ.

    A majority of a region's replicas survives, at worst on the slowest stores, and its quickest member campaigns. So a
    single store that is set up never to lead delays no election, unless it also withholds its vote for longer.
    """
    slowest_first = sorted(stores, key=lambda store: timers_of(store, pd).election_ms, reverse=True)
    survivors = max(1, min(replicas // 2 + 1, len(stores) - 1))
    candidate = slowest_first[survivors - 1]
    timers = timers_of(candidate, pd)
    return replace(timers, election_ms=timers.election_ms + max(map(_no_vote_ms, stores)) - _no_vote_ms(candidate))


def _no_vote_ms(tikv: Table) -> int:
    """Return for how long a follower refuses to vote after it has heard from its leader."""
    ticks = positive_number(tikv, "raftstore.raft-election-timeout-ticks", 10)
    return ticks * duration_ms(tikv, "raftstore.raft-base-tick-interval", "1s")


def positive_number(settings: Table, key: str, default: int) -> int:
    """Return a setting for which 0 means the default. A server refuses another type."""
    value = value_at(settings, key)
    return value if isinstance(value, int) and value > 0 else default
