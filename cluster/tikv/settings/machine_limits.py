"""Adds settings to a user's file if the machine allows few open files or has little disk space.

The functions ``for_...`` return the added settings by the reason for them, which the user sees.
"""

from collections.abc import Callable
from typing import Any, Final

from quorumquake.cluster.hosts.host import MachineLimits
from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.cluster.tikv.settings.varied import refuses_titan

# TiKV refuses to start unless it may open the files of both databases, and some more. Titan doubles the first number.
_KV_FILES = "rocksdb.max-open-files"
_RAFT_FILES = "raftdb.max-open-files"
_TITAN: Final = "rocksdb.titan.enabled"
_DEFAULT_FILES: Final = 40_960
_OTHER_FILES: Final = 1_000
_FEW_FILES: Final = 1_024

# TiKV refuses writes if less than its reserve is free: by default 5 GB, or 5 % of the disk. It allocates a fifth of it.
_DEFAULT_RESERVE: Final = 5 << 30
_ROOM: Final = 1 << 30  # for the data of a run


def for_open_files(settings: Table, find_limits: Callable[[], MachineLimits]) -> dict[str, dict[str, Any]]:
    """Return the limits of open files that the settings lack, and without which a store could not start."""
    open_keys = [key for key in (_KV_FILES, _RAFT_FILES) if value_at(settings, key) is None]
    if not open_keys or (limit := find_limits().open_files) is None:
        return {}
    may_have_titan = value_at(settings, _TITAN, not refuses_titan(settings))
    added: dict[str, Any] = {}
    for key in open_keys:
        if _files_needed(settings, added, has_titan=may_have_titan) > limit:
            added[key] = _FEW_FILES
    return {f"a container may open only {limit:,} files here": added} if added else {}


def why_too_many_files(settings: Table, added: Table, limits: MachineLimits) -> str:
    """Return a sentence if a store certainly wants more open files than it may have; else nothing."""
    needed = _files_needed(settings, added, has_titan=value_at(settings, _TITAN, default=False))
    limit = limits.open_files
    if limit is None or needed <= limit:
        return ""
    return f"{_KV_FILES} and {_RAFT_FILES} need {needed:,} open files, and a container may have {limit:,} here"


def _files_needed(settings: Table, added: Table, *, has_titan: bool) -> int:
    numbers = [value_at(settings, key, added.get(key, _DEFAULT_FILES)) for key in (_KV_FILES, _RAFT_FILES)]
    kv_files, raft_files = (number if isinstance(number, int) else 0 for number in numbers)  # TiKV refuses another type
    return kv_files * (2 if has_titan else 1) + raft_files + _OTHER_FILES


def for_free_space(settings: Table, stores: int, find_limits: Callable[[], MachineLimits]) -> dict[str, dict[str, Any]]:
    """Return ``reserve-space = 0`` if the user has not set it, and TiKV's default would leave the stores no room."""
    if value_at(settings, "storage.reserve-space") is not None:
        return {}
    limits = find_limits()
    reserve = max(_DEFAULT_RESERVE, limits.disk_size // 20)
    if limits.free_space is None or limits.free_space > reserve + stores * reserve // 5 + _ROOM:
        return {}
    return {f"Docker's disk has only {limits.free_space / 1e9:.1f} GB free": {"storage.reserve-space": "0MB"}}
