"""How large the disk of a server is, and how much of it the server keeps in reserve. Its configuration decides."""

import contextlib
import re
import tomllib
from typing import Any, Final, NamedTuple

from quorumquake.cluster.tikv.settings.values import value_at
from quorumquake.harness.core.sizes import parse_size

_GB: Final = 1 << 30
_ROOM: Final = 8 * _GB  # for data; also PD's default quota. Images are sparse, so unused room costs nothing.
_SMALLEST: Final = _GB // 4
_DEFAULT_RESERVE: Final = 5 * _GB  # TiKV's default
_OUR_RESERVE: Final = b'reserve-space = "256MB"'
_NO_RESERVE: Final = re.compile(rb'^reserve-space = "0MB"', re.MULTILINE)
_AMPLE: Final = 8 * _GB  # with more free space, PD ignores the ratio while a store has few regions


class DiskSize(NamedTuple):
    """The size of a disk and its reserve, in bytes. With less free space than the reserve, TiKV refuses writes."""

    size: int
    reserve: int


def with_reserve(config: bytes) -> bytes:
    """Return our configuration of TiKV with reserved disk space. By default it has none, to save space."""
    return _NO_RESERVE.sub(_OUR_RESERVE, config)


def room_for(preloaded: int) -> int:
    """Return the bytes that a store needs for ``preloaded`` bytes of data. PD avoids a store that is nearly full."""
    return preloaded * 3 // 2


def disk_size(role: str, config: bytes, preloaded: int = 0) -> DiskSize:
    """Return the disk size and the reserved space, in bytes, for a server with this TOML configuration.

    A store also gets room for ``preloaded`` bytes, unless it has a capacity.
    An unreadable setting counts as its default, because the server itself reports the mistake.
    """
    settings: dict[str, Any] = {}
    with contextlib.suppress(ValueError):
        settings = tomllib.loads(config.decode())
    if role == "pd":
        return DiskSize((parse_size(value_at(settings, "quota-backend-bytes")) or _ROOM) + _GB, 0)  # and etcd's log
    reserve = parse_size(value_at(settings, "storage.reserve-space"))
    reserve = _DEFAULT_RESERVE if reserve is None else reserve
    room = _ROOM + room_for(preloaded)
    size = max(parse_size(value_at(settings, "raftstore.capacity")) or room + 2 * reserve, 2 * reserve, _SMALLEST)
    return DiskSize(size, reserve and max(reserve, size // 20))  # TiKV reserves at least 5 %, or nothing


def is_low_space(free: int, size: int, low_space_ratio: float = 0.8) -> bool:
    """Whether PD considers the disk too full for another replica, in a cluster with few regions."""
    return free <= _AMPLE and free < size * (1 - low_space_ratio)
