"""Finds and deletes the keys that runs have left on a cluster. See ``run_marks`` for how it knows who is going."""

import re
import time
from collections import Counter, defaultdict
from itertools import batched, chain
from typing import Final, Literal

import msgspec

from quorumquake.cluster.tikv.plain_keys import PlainKeys
from quorumquake.cluster.tikv.run_marks import MARKS, Mark

SILENT_S: Final = 3600  # many renewals, so that neither faults nor the clocks of two machines matter
_START, _END = b"qq/", b"qq0"  # "0" follows "/". The workload ``table`` has other keys, but never on a user's cluster.
# The workload ``backup`` has its copies below ``qq/backup/RUN.NUMBER/``.
_OF_RUN: Final = re.compile(rb"(qq/[^/]+/[0-9a-f]{8,})(?:\.\d+)?/")

# ``abandoned``: the run never said that it has ended, and has long been silent. Runs up to 0.7.0 said nothing at all.
State = Literal["going", "abandoned", "ended"]


class LeftKeys(msgspec.Struct, frozen=True):
    """The keys of one run. Those of a run that is going are not read, so ``count`` is None."""

    prefix: bytes
    state: State
    count: int | None


def prefix_of_run(key: bytes) -> bytes:
    """Return the prefix of the run that has written a key; empty if the key does not look like ours."""
    return found[1] + b"/" if (found := _OF_RUN.match(key)) else b""


def _range_of(prefix: bytes) -> tuple[bytes, bytes]:
    return prefix[:-1] + b".", prefix[:-1] + b"0"


async def _marks(keys: PlainKeys) -> dict[bytes, dict[bytes, Mark]]:
    """Return the marks by their prefix and their key."""
    marks: dict[bytes, dict[bytes, Mark]] = defaultdict(dict)
    async for page in keys.pages(MARKS, MARKS[:-1] + b"0"):
        for key, value in page:
            try:
                mark = msgspec.json.decode(value or b"", type=Mark)
            except msgspec.MsgspecError:
                continue
            if mark.prefix and mark.prefix == prefix_of_run(mark.prefix):
                marks[mark.prefix][key] = mark
    return marks


def _state(marks: dict[bytes, Mark]) -> State:
    now = time.time()
    states = {
        "ended" if mark.has_ended else "going" if now - mark.seen_s < SILENT_S else "abandoned"
        for mark in marks.values()
    }
    return "going" if "going" in states else "ended" if states == {"ended"} else "abandoned"


async def find_left_keys(keys: PlainKeys) -> list[LeftKeys]:
    """Return the keys of each run, in the order of the keys. Raises StoreError."""
    going = [_range_of(prefix) for prefix, marks in (await _marks(keys)).items() if _state(marks) == "going"]
    counts: Counter[bytes] = Counter()
    bounds = [_START, *chain(*sorted(going)), _END]  # a read would resolve the locks of a run, or wait for them
    for start, end in batched(bounds, 2, strict=True):
        if start < end:
            async for page in keys.pages(start, end):
                counts.update(filter(None, (prefix_of_run(key) for key, _ in page)))
    marks = await _marks(keys)  # again, for the runs that have begun meanwhile
    states: dict[bytes, State] = {prefix: _state(marks[prefix]) for prefix in sorted({*counts, *marks})}
    return [LeftKeys(prefix, state, None if state == "going" else counts[prefix]) for prefix, state in states.items()]


async def delete_left_keys(keys: PlainKeys, left: LeftKeys) -> bool:
    """Delete the keys and locks of a run, and then its marks. Return False instead if it turns out to be going.

    Raises:
        StoreError: the rest of the keys remains.
    """
    start, end = _range_of(left.prefix)
    marks = (await _marks(keys))[left.prefix]
    if _state(marks) == "going":
        return False
    await keys.resolve_locks(start, end)
    async for page in keys.pages(start, end):
        if own := [key for key, _ in page if prefix_of_run(key) == left.prefix]:
            await keys.delete(own)
    if marks:
        await keys.delete(list(marks))
    return True
