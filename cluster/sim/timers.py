"""The timers of the simulated servers, which follow ``--set`` as those of TiKV and PD do."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from quorumquake.cluster.sim import pd, peer
from quorumquake.cluster.sim.raft import RaftConfig
from quorumquake.cluster.tikv.settings.leases import ELECTION_TICKS, HEARTBEAT_TICKS, LEASE, TICK
from quorumquake.cluster.tikv.settings.refused import why_refused
from quorumquake.cluster.tikv.settings.types import require_types
from quorumquake.cluster.tikv.settings.values import duration_ms, table_of, value_at
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import MILLISECOND, SECOND

_ELECTION_TICKS: Final = 10
_SHORTEST_NS: Final = 100 * MILLISECOND
_LONGEST_NS: Final = 60 * SECOND
_LEASE_PERCENT: Final = 90  # of the election; the rest is for clocks whose rates differ


class SimTimers(NamedTuple):
    """The timers of the regions, and those of PD."""

    regions: RaftConfig
    pd: RaftConfig


def timers_with(settings: Sequence[str], *, quick_elections: bool) -> SimTimers:
    """Return the timers with the values of ``--set``.

    Raises:
        UsageError: the simulation does not model a key or its value, or TiKV would refuse it.
    """
    usual = SimTimers(peer.QUICK_RAFT_CONFIG if quick_elections else peer.RAFT_CONFIG, pd.RAFT_CONFIG)
    if not settings:
        return usual
    of_tikv, of_pd = _modelled(settings, usual)
    if refused := why_refused(of_tikv, ""):
        raise UsageError(f"--set: TiKV refuses {refused}")
    tick_ns = duration_ms(of_tikv, TICK, "") * MILLISECOND
    regions = replace(
        usual.regions,
        heartbeat_ns=value_at(of_tikv, HEARTBEAT_TICKS) * tick_ns,
        election_ns=value_at(of_tikv, ELECTION_TICKS) * tick_ns,
        lease_ns=duration_ms(of_tikv, LEASE, "") * MILLISECOND,
    )
    election_ns = duration_ms(of_pd, "election-interval", "") * MILLISECOND
    timers = SimTimers(regions, replace(usual.pd, election_ns=election_ns, lease_ns=of_pd["lease"] * SECOND))
    _require_sound(timers)
    return timers


def _modelled(settings: Sequence[str], usual: SimTimers) -> list[dict[str, Any]]:
    """Return the settings of TiKV and of PD that the simulation models, with ``settings`` over the usual values."""
    tick_ns = usual.regions.election_ns // _ELECTION_TICKS
    defaults = {
        "tikv": {
            TICK: f"{tick_ns // MILLISECOND}ms",
            ELECTION_TICKS: _ELECTION_TICKS,
            HEARTBEAT_TICKS: usual.regions.heartbeat_ns // tick_ns,
            LEASE: f"{usual.regions.lease_ns // MILLISECOND}ms",
        },
        "pd": {"lease": usual.pd.lease_ns // SECOND, "election-interval": f"{usual.pd.election_ns // MILLISECOND}ms"},
    }
    known = [f"{role}.{key}" for role, values in defaults.items() for key in values]
    if others := [key for text in settings if (key := text.partition("=")[0]) not in known]:
        raise UsageError(f"--set {others[0]} needs --cluster docker: the simulation models only {listed(known)}")
    tables = {role: table_of(values | settings_of_role(settings, role)) for role, values in defaults.items()}
    for role, table in tables.items():
        require_types(role, table, f"--set {role}.")
    return list(tables.values())


def _require_sound(timers: SimTimers) -> None:
    """Refuse timers with which the simulation would be very slow, or would fail its checks without a bug."""
    times = [time for config in timers for time in (config.heartbeat_ns, config.election_ns, config.lease_ns)]
    if min(times) < _SHORTEST_NS or max(times) > _LONGEST_NS:
        raise UsageError("--set: simulated heartbeats, elections and leases must last from 100ms to 60s")
    if min(timers.pd.election_ns, timers.pd.lease_ns) < 2 * timers.pd.heartbeat_ns:
        raise UsageError("--set: the simulated PD needs an election-interval and a lease of at least 1s")
    longest_ms = timers.regions.election_ns * _LEASE_PERCENT // 100 // MILLISECOND
    if timers.regions.lease_ns > longest_ms * MILLISECOND:
        raise UsageError(f"--set tikv.{LEASE} must be at most {longest_ms}ms here, because simulated clocks drift")
