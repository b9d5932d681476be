"""Reads the timers that decide the bound for stalls from the settings of TiKV and PD."""

from __future__ import annotations

from quorumquake.cluster.tikv.leases import milliseconds
from quorumquake.cluster.tikv.settings import Table, value_at
from quorumquake.harness.core.stall_bound import Timers


def timers_of(tikv: Table, pd: Table) -> Timers:
    """Return the timers of servers with these settings."""
    ticks = _number(tikv, "raftstore.raft-election-timeout-ticks", 10)
    most_ticks = _number(tikv, "raftstore.raft-max-election-timeout-ticks", 2 * ticks)
    has_resolved_ts = value_at(tikv, "resolved-ts.enable", default=True)
    return Timers(
        election_ms=most_ticks * _duration_ms(tikv, "raftstore.raft-base-tick-interval", "1s"),
        heartbeat_ms=_duration_ms(tikv, "raftstore.pd-store-heartbeat-tick-interval", "10s"),
        resolved_ms=_duration_ms(tikv, "resolved-ts.advance-ts-interval", "20s") if has_resolved_ts else 0,
        pd_election_ms=1000 * _number(pd, "lease", 5) + 2 * _duration_ms(pd, "election-interval", "3s"),
    )


def _number(settings: Table, key: str, default: int) -> int:
    """Return a setting for which 0 means the default. A server refuses another type."""
    value = value_at(settings, key)
    return value if isinstance(value, int) and value > 0 else default


def _duration_ms(settings: Table, key: str, default: str) -> int:
    return round(milliseconds(value_at(settings, key, default)))
