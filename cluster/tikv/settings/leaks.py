"""Reads the timers that decide the bounds for leaks from the settings of TiKV."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from quorumquake.cluster.tikv.settings.timers import positive_number
from quorumquake.cluster.tikv.settings.values import Table, duration_ms, value_at
from quorumquake.harness.records import leaks
from quorumquake.harness.records.stalls.bound import MARGIN

_KEEPALIVE: Final = (("time", "10s"), ("timeout", "3s"))
_CLEAN_TICKS: Final = "raftstore.clean-stale-ranges-tick"
_NEVER_MS: Final = 365 * 24 * 3_600_000
_GAUGES_MS: Final = 10_000  # a store refreshes its slowest gauges at this interval, which no setting changes


class LeakTimers(NamedTuple):
    """How long an idle store may keep each holding, and the age from which an unsent snapshot is a leak."""

    bounds_ms: dict[str, int]
    unsent_snapshot_ms: int


def leak_timers_of(tikv: Table) -> LeakTimers:
    """Return the timers of a store with these settings. docs/checks.md#leaks names them."""

    def of_raftstore(name: str, default: str) -> int:
        return duration_ms(tikv, f"raftstore.{name}", default)

    check_ms = of_raftstore("peer-stale-state-check-interval", "5m")
    own_ms = {
        leaks.WAITING_LOCKS: _wait_ms(tikv, "wait-for-lock-timeout", 1000)
        + _wait_ms(tikv, "wake-up-delay-duration", 20),
        leaks.SNAPSHOT_FILES: of_raftstore("snap-mgr-gc-tick-interval", "1m"),
        leaks.IMPORT_FILES: of_raftstore("cleanup-import-sst-interval", "10m"),
        # A replica asks PD after the first two timers, and one such round may fail.
        leaks.REPLICAS: 2 * (of_raftstore("max-leader-missing-duration", "2h") + check_ms) + check_ms,
        # The gauge lags by one pass.
        leaks.RANGES: 2 * of_raftstore("region-worker-tick-interval", "1s") * positive_number(tikv, _CLEAN_TICKS, 10),
    }
    vanished_client_ms = sum(duration_ms(tikv, f"server.grpc-keepalive-{key}", usual) for key, usual in _KEEPALIVE)
    bounds_ms = {name: MARGIN * (vanished_client_ms + _GAUGES_MS + own_ms.get(name, 0)) for name in leaks.HOLDINGS}
    never = {name: _NEVER_MS for name, interval in own_ms.items() if not interval}  # 0 turns a tick off
    return LeakTimers(bounds_ms | never, of_raftstore("snap-gc-timeout", "4h"))


def longest_leak_timers(stores: Sequence[Table]) -> LeakTimers:
    """Return the longest value of each timer among stores with these settings."""
    timers = list(map(leak_timers_of, stores))
    bounds_ms = {name: max(store.bounds_ms[name] for store in timers) for name in leaks.HOLDINGS}
    return LeakTimers(bounds_ms, max(store.unsent_snapshot_ms for store in timers))


def _wait_ms(settings: Table, name: str, default_ms: int) -> int:
    """Return a duration of pessimistic transactions, which may also be a number of milliseconds."""
    key = f"pessimistic-txn.{name}"
    value = value_at(settings, key, default_ms)
    return value if isinstance(value, int) else duration_ms(settings, key, "")
