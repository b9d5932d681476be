"""Says why TiKV refuses settings: from the output of its config check, or before the start from known conflicts."""

import re
from typing import Final

from quorumquake.cluster.tikv.releases import IN_MEMORY_REFUSES_TTL_SINCE, TITAN_REFUSES_TTL_SINCE, is_older
from quorumquake.cluster.tikv.settings.leases import ELECTION_TICKS, HEARTBEAT_TICKS, LEASE, longest_lease_ms
from quorumquake.cluster.tikv.settings.machine_share import PARTITIONED
from quorumquake.cluster.tikv.settings.values import Table, duration_ms, value_at
from quorumquake.harness.core.sizes import parse_size

_TITAN: Final = "rocksdb.titan.enabled"
_IN_MEMORY: Final = "in-memory-engine.enable"
_TTL: Final = "storage.enable-ttl"
_OF_MEMORY: Final = ("storage.block-cache.capacity", "rocksdb.write-buffer-limit")
_LEAST_TICKS: Final = "raftstore.raft-min-election-timeout-ticks"
_MOST_TICKS: Final = "raftstore.raft-max-election-timeout-ticks"


def refusal_in(output: str) -> str:
    """Return the first fatal error in the output of ``tikv-server --config-check``; empty if there is none.

    An unknown key is not fatal.
    """
    found = re.search(r"^(?:failed to validate config|invalid .*configuration).*", output, re.MULTILINE)
    return found[0] if found else ""


def why_refused(settings: Table, version: str) -> str:
    """Return what a TiKV of this version refuses in these settings; empty if no known conflict applies."""
    return _storage_conflict(settings, version) or _memory_conflict(settings) or _tick_conflict(settings)


def _storage_conflict(settings: Table, version: str) -> str:
    is_v2 = value_at(settings, "storage.api-version") == 2
    if is_v2 and value_at(settings, _TTL) is False:
        return f"API version 2 beside {_TTL} = false"
    has_titan = value_at(settings, _TITAN) is True
    if has_titan and value_at(settings, "storage.engine") in PARTITIONED:
        return f"{_TITAN} beside the engine partitioned-raft-kv"
    if is_v2 or value_at(settings, _TTL) is True:
        ttl = "API version 2, which needs enable-ttl" if is_v2 else _TTL
        if has_titan and not is_older(version, TITAN_REFUSES_TTL_SINCE):
            return f"{_TITAN} beside {ttl}"
        if value_at(settings, _IN_MEMORY) is True and not is_older(version, IN_MEMORY_REFUSES_TTL_SINCE):
            return f"{_IN_MEMORY} beside {ttl}"
    return ""


def _memory_conflict(settings: Table) -> str:
    limit = value_at(settings, "memory-usage-limit")
    sizes = {key: size for key in _OF_MEMORY if (size := parse_size(value_at(settings, key)))}
    is_beyond = 0 < (parse_size(limit) or 0) < sum(sizes.values())
    return f'more for {" and ".join(sizes)} than memory-usage-limit = "{limit}"' if is_beyond else ""


def _tick_conflict(settings: Table) -> str:
    ticks = value_at(settings, ELECTION_TICKS, 10)
    least, most = (value_at(settings, key) for key in (_LEAST_TICKS, _MOST_TICKS))
    if isinstance(ticks, int) and isinstance(least, int) and 0 < least < ticks:
        return f"{_LEAST_TICKS} = {least} beside an election after {ticks} ticks"
    if isinstance(ticks, int) and isinstance(most, int) and 0 < most <= ticks:
        return f"{_MOST_TICKS} = {most} beside an election after {ticks} ticks"
    heartbeat = value_at(settings, HEARTBEAT_TICKS, 2)
    if isinstance(ticks, int) and isinstance(heartbeat, int) and not 0 < heartbeat < ticks:
        return f"{HEARTBEAT_TICKS} = {heartbeat} beside an election after {ticks} ticks"
    return _lease_conflict(settings)


def _lease_conflict(settings: Table) -> str:
    lease_ms, longest_ms = duration_ms(settings, LEASE, "9s"), longest_lease_ms(settings)
    if not 0 < longest_ms < lease_ms:
        return ""
    advice = f"the longest that fits is {longest_ms}ms, so add --set tikv.{LEASE}={longest_ms}ms"
    return f"a lease of {lease_ms}ms, which outlasts the quickest election: {advice}"
