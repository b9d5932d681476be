"""The splits and merges among the keys of a run, as ``borders.jsonl`` has them. Without any, there is no such file."""

import contextlib
from collections.abc import Iterable
from typing import Final

import msgspec

from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.record import Folder, Record, UnusableRecord


class BorderChange(msgspec.Struct, frozen=True):
    """A line of ``borders.jsonl``. Before the first one, regions begin at the split keys of the workload.

    Attributes:
        since, time: the change happened between these times, in nanoseconds since the start of the run.
        split: the keys at which regions have come to begin.
        merged: those at which none begins any more.
    """

    since: int
    time: int
    split: list[bytes]
    merged: list[bytes]


BORDERS: Final = Record[BorderChange]("borders.jsonl", BorderChange)


class Borders:
    """The keys at which the regions of a workload begin. It ignores those of other programs and runs.

    The record lacks the prefix of the workload's keys, because a check does not know the name of the run in it.
    """

    def __init__(self, workload: Workload) -> None:
        split_keys = workload.split_keys()
        keys = [*split_keys, *workload.keys()] or [b""]
        low, high = min(keys), max(keys)
        shared = low[: next((at for at, byte in enumerate(low) if byte != high[at]), len(low))]
        self._prefix = shared[: shared.rfind(b"/") + 1] or shared
        self._known = self._own(split_keys)
        self._seen_at = 0

    def _own(self, keys: Iterable[bytes]) -> set[bytes]:
        return {key.removeprefix(self._prefix) for key in keys if key.startswith(self._prefix)}

    def change(self, starts: Iterable[bytes] | None, began: int, ended: int) -> BorderChange | None:
        """Take what a look between two times has shown, and return the line for any change since the last one."""
        if starts is None or not self._prefix:
            return None
        before, since = self._known, self._seen_at
        self._known, self._seen_at = self._own(starts), began
        split, merged = sorted(self._known - before - {b""}), sorted(before - self._known - {b""})
        return BorderChange(since, ended, split, merged) if split or merged else None

    def read(self, folder: Folder | None) -> list[BorderChange]:
        """Return the changes of a run with whole keys, and without damaged lines; none if there is no such file."""
        found: list[BorderChange] = []
        with contextlib.suppress(UnusableRecord):
            for change in BORDERS.read(folder).sound():
                split, merged = ([self._prefix + key for key in keys] for keys in (change.split, change.merged))
                found.append(BorderChange(change.since, change.time, split, merged))
        return sorted(found, key=lambda change: change.time)
