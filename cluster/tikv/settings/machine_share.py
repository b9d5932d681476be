"""Shrinks the memory, the pools and the disk of a store that was sized for a machine of its own.

Quotas stay, because they take no memory, and a smaller one would refuse requests that the deployment serves.
"""

import copy
import re
from typing import Any, Final, NamedTuple

from quorumquake.cluster.tikv.settings.values import Table, each_setting, laid_over, table_with, value_at
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.system.memory import Memory
from quorumquake.harness.system.slot import current_slot
from quorumquake.harness.system.tuning import usable_cores

FEWEST_THREADS: Final = 2  # with one, a pool has none of the races between its threads
PARTITIONED: Final = ("partitioned-raft-kv", "raft-kv2")  # the two names of one ``storage.engine``
_MIB: Final = 1 << 20
_LEAST_MEMORY: Final = 512 * _MIB
_MEMORY: Final = "memory-usage-limit"
_CACHE: Final = "storage.block-cache.capacity"
_IN_MEMORY: Final = "in-memory-engine.capacity"
_RESERVE: Final = "storage.reserve-space"
_BUFFERS: Final = "rocksdb.write-buffer-limit"
_JOBS: Final = "max-background-jobs"  # two pools: flushes and compactions
_POOL: Final = re.compile(
    r"(?:pool-size|thread-count|-threads|(?:grpc|high|normal|low)-concurrency|grpc-raft-conn-num"
    r"|max-background-(?:jobs|flushes|gc)|max-sub-compactions)$"
)
# A size whose key ends so gets the store's memory divided by this number. TiKV demands the order of the last three.
_DIVISORS: Final = frozendict({
    _MEMORY: 1,
    _CACHE: 4,
    "block-cache-size": 8,
    "blob-cache-size": 8,
    "write-buffer-limit": 4,
    "write-buffer-size": 16,
    "raft-engine.memory-limit": 8,
    _IN_MEMORY: 4,
    "in-memory-engine.evict-threshold": 5,
    "in-memory-engine.stop-load-threshold": 6,
})
# TiKV allocates a part of each reserve, and the faults of disks fill the whole capacity.
_OF_DISKS: Final = frozendict({
    _RESERVE: 256 * _MIB,
    "storage.reserve-raft-space": 256 * _MIB,
    "raftstore.capacity": 8192 * _MIB,
})


class Machine(NamedTuple):
    """The cores of a machine, and its memory in bytes."""

    cores: int
    memory: int

    @staticmethod
    def this() -> Machine:
        """Return the machine of the harness, or the part of it that this job has."""
        room = Memory().shared(with_swap=False)
        return Machine(usable_cores(), room.total // current_slot().jobs if room else 0)


class Share(NamedTuple):
    """What one store gets: threads for each pool, and bytes of memory."""

    threads: int
    memory: int

    @staticmethod
    def of(machine: Machine, stores: int) -> Share:
        """Divide a machine among stores. Half of its memory stays for PD, the clients and the check."""
        memory = machine.memory // 2 // stores // _LEAST_MEMORY * _LEAST_MEMORY
        return Share(max(FEWEST_THREADS, machine.cores // stores), max(_LEAST_MEMORY, memory))

    def within(self, limit: int) -> Share:
        """Return the share of a store whose process may have ``limit`` bytes. TiKV plans with 3/4 of them."""
        return self._replace(memory=min(self.memory, max(_LEAST_MEMORY, limit * 3 // 4)))


def is_pool(key: str) -> bool:
    """Return whether a setting of TiKV is a number of threads."""
    return _POOL.search(key) is not None


def is_size(key: str) -> bool:
    """Return whether a setting of TiKV is a size that shrinks."""
    return key in _OF_DISKS or key.endswith(tuple(_DIVISORS))


def for_write_buffers(settings: Table, users_own: Table) -> dict[str, dict[str, Any]]:
    """Return the limit of write buffers that the partitioned engine needs, with the reason as its key.

    By default the buffers take a fifth of the machine's memory. TiKV refuses to start unless they and the cache fit
    into its memory limit. The result is empty if the user has chosen that limit, in ``users_own``.
    """
    limit = value_at(settings, _MEMORY)
    is_unset = value_at(settings, "storage.engine") in PARTITIONED and value_at(settings, _BUFFERS) is None
    if not is_unset or limit == value_at(users_own, _MEMORY) or not (memory := parse_size(limit)):
        return {}
    room = min(memory // _DIVISORS["write-buffer-limit"], memory - (parse_size(value_at(settings, _CACHE)) or 0))
    why = f'the default of the partitioned engine may not fit into {_MEMORY} = "{limit}"'
    return {why: {_BUFFERS: f"{max(1, room // _MIB)}MB"}}


def without_machine(layer: dict[str, Any]) -> dict[str, Any]:
    """Return settings without their pools and their limit of memory, which ``shrunk`` decides for a topology."""
    inner = {name: without_machine(value) if isinstance(value, dict) else value for name, value in layer.items()}
    return {name: value for name, value in inner.items() if value != {} and not is_pool(name) and name != _MEMORY}


def shrunk(settings: dict[str, Any], share: Share, *, is_whole: bool) -> tuple[dict[str, Any], list[str]]:
    """Return the settings within a share, and a description of each change.

    With ``is_whole``, also set the sizes whose defaults assume that a store has the machine to itself.
    """
    share = share._replace(memory=min(share.memory, parse_size(value_at(settings, _MEMORY)) or share.memory))
    result, changes = copy.deepcopy(settings), []
    for key, old in [*each_setting(settings), *((key, None) for key in _unset_sizes(settings) if is_whole)]:
        if (new := _within(key, old, share)) != old:
            result = laid_over(result, table_with(key, new))
            changes.append(f"{key} = {toml_value(new)} instead of {'the default' if old is None else toml_value(old)}")
    return result, changes


def _unset_sizes(settings: Table) -> list[str]:
    # TiKV turns the in-memory engine off if it has no capacity of its own beside a small cache.
    keys = (_MEMORY, _CACHE, _RESERVE, *([_IN_MEMORY] if value_at(settings, "in-memory-engine.enable") else ()))
    return [key for key in keys if value_at(settings, key) is None]


def _within(key: str, value: Any, share: Share) -> Any:
    """Return the value of a key within the share. One of a wrong type stays, so that TiKV refuses it."""
    if is_pool(key):
        return min(value, share.threads * (2 if key.endswith(_JOBS) else 1)) if type(value) is int else value
    most = _OF_DISKS.get(key) or next(
        (share.memory // parts for end, parts in _DIVISORS.items() if key.endswith(end)), 0
    )
    is_too_large = value is None or str(value).endswith("%") or (parse_size(value) or 0) > most
    return f"{most // _MIB}MB" if most and is_too_large else value
