"""Gives the writes of any workload to the detector, and returns their outages. Times are in ns."""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.checkers.outages.detector import SHORTEST, find_outages, patience_for, witnessed
from quorumquake.checkers.outages.regions import NEVER, Region, Tried, regions_of
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import FAIL, Op
from quorumquake.harness.records.borders import BorderChange
from quorumquake.harness.records.drill.entries import Regions

_NO_SERVICE: Final = ("timeout", "unavailable", "undetermined")
_MOST_SILENCES: Final = 300  # the time to examine them grows with the square of their number


class Layout(NamedTuple):
    """Where a workload writes: the functions and the split keys of ``TxnWorkload``."""

    keys_to_write: Callable[[Op], Sequence[Any]]
    stored_key: Callable[[Any, int], bytes | None]
    split_keys: Sequence[bytes]

    def keys_of(self, op: Op) -> dict[bytes, Any]:
        """Return the stored keys that an operation writes, each with its name in the history."""
        return {data: key for key in self.keys_to_write(op) if (data := self.stored_key(key, op.epoch)) is not None}


class Write(NamedTuple):
    """An attempt to write. ``keys`` is as of ``Layout.keys_of``; without any, it counts for no single region."""

    start: int
    end: int
    is_ok: bool
    is_unserved: bool
    keys: dict[bytes, Any]


class WriteOutage(msgspec.Struct, frozen=True):
    """An outage of writes. ``key`` is a key of its region that a write waited for; None if no region is known."""

    begin_ns: int
    end_ns: int
    key: Any = None

    @property
    def length(self) -> int:
        """Length in ns."""
        return self.end_ns - self.begin_ns


class Written(NamedTuple):
    """The writes to a range of keys that no border has ever divided.

    Attributes:
        first_key: where it begins; None for all keys together, which are down only if no write at all succeeds.
        outages: those of more than ``SHORTEST``, in order.
        ok_ends: when writes succeeded, in order.
    """

    first_key: bytes | None
    outages: list[WriteOutage]
    ok_ends: Longs


def lacked_service(op: Op, took: int) -> bool:
    """Whether the last entry of an unsuccessful operation shows that the cluster did not serve it.

    Conflicts and refusals do not, and neither does an operation that was cut short at once.
    """
    return op.error_word in _NO_SERVICE or (op.type != FAIL and took > SHORTEST)


def all_borders(split_keys: Sequence[bytes], changes: Sequence[BorderChange]) -> list[bytes]:
    """Return the keys at which a region has ever begun, in order."""
    return sorted({*split_keys, *(key for change in changes for key in change.split)})


def outages_of(
    writes: Sequence[Write], split_keys: Sequence[bytes], changes: Sequence[BorderChange], usual: int = 0
) -> list[Written]:
    """Return the outages of all keys together, and then those of each range of keys.

    Args:
        writes: in the order of their start.
        split_keys: where regions began at first.
        changes: the later splits and merges.
        usual: how long a write usually takes.
    """
    numbers = np.fromiter((write[:4] for write in writes), (np.int64, 4)).T.copy()
    columns = Tried(numbers[0], numbers[1], numbers[2].astype(bool), numbers[3].astype(bool))
    borders = all_borders(split_keys, changes)
    owner = np.repeat(np.arange(len(writes)), np.fromiter((len(write.keys) for write in writes), np.int64))
    place = np.fromiter((bisect_right(borders, key) for write in writes for key in write.keys), np.int64)
    ranges = regions_of(columns, (owner, place), _snapshots(borders, split_keys, changes))
    patience = patience_for(usual)

    def key_in(region: Region, time: int) -> Any:
        """Name a key of the write that began then, if possible one of this range."""
        keys = writes[int(region.own[np.searchsorted(region.start, time)])].keys
        own = [key for data, key in keys.items() if bisect_right(borders, data) in region.places]
        return next(iter(own or keys.values()), None) if region.places else None

    found: list[Written] = []
    for regions in ([Region(0, columns, np.arange(len(writes)))], ranges):
        firsts = ([b"", *borders][region.places.start] if region.places else None for region in regions)
        written = [Written(first, [], region.ok_ends) for first, region in zip(firsts, regions, strict=True)]
        for outage in find_outages(regions, -1, NEVER, patience, _MOST_SILENCES):
            (number,) = outage.regions
            written[number].outages.extend(
                WriteOutage(begin, end, key_in(regions[number], begin))
                for begin, end in witnessed(outage, regions[number], patience)
                if end - begin > SHORTEST
            )
        found += written
    return found


def _snapshots(borders: Sequence[bytes], split_keys: Sequence[bytes], changes: Sequence[BorderChange]) -> list[Regions]:
    """Return over time the region of each place: of the keys before the first border, and of those from each one on."""
    found: list[Regions] = []
    current: set[bytes] = set()
    for change in (BorderChange(0, 0, list(split_keys), []), *changes):
        current = current.difference(change.merged).union(change.split)
        regions = np.cumsum([False, *(border in current for border in borders)])
        found.append(Regions(change.time, min(change.since, change.time), regions.tolist(), {}))
    return found
