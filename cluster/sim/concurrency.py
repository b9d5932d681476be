"""What a server needs to choose commit timestamps by itself, after TiKV's ``concurrency_manager``.

In async commit and one-phase commit, the servers choose the commit_ts. A snapshot that was read must never change, so
they choose it above ``max_ts``, the highest timestamp that they have seen in a read. Until the commit is applied, no
read finds it in the data. So a memory lock stands for it, and a read that should see the commit waits there.
"""

from msgspec.structs import replace

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.mvcc import Lock
from quorumquake.cluster.sim.percolator import Evaluation, blocks, locked


class Concurrency:
    """The timestamps and the memory locks of one server, for all its regions. A restart loses both.

    A region's leader needs a ``max_ts`` that covers the reads of earlier leaders: see ``Peer``.
    """

    __slots__ = ("_locks", "max_ts")

    def __init__(self) -> None:
        self.max_ts = 0
        self._locks: dict[bytes, Lock] = {}

    def raise_max_ts(self, ts: int) -> None:
        """Choose all further commit timestamps above ``ts``."""
        self.max_ts = max(self.max_ts, ts)

    def read(self, command: wire.ReadCommand) -> wire.Locked | None:
        """Raise ``max_ts`` to the read's timestamp; return an in-memory lock that blocks the read, or None."""
        ts = command.ts
        if ts > self.max_ts:  # noqa: PLR1730 (a hot path: max() is slower)
            self.max_ts = ts
        if self._locks:
            for key, lock in self._locks.items():
                if blocks(lock, ts) and _reads(command, key):
                    return locked(key, lock)
        return None

    def search(self, command: wire.ScanLocks) -> bool:
        """Raise ``max_ts`` for a scan of locks; return whether the scan would miss a lock that is only in memory."""
        self.raise_max_ts(command.max_ts)
        return any(key >= command.start and lock.start_ts <= command.max_ts for key, lock in self._locks.items())

    def choose_commit_ts(self, command: wire.Prewrite, early: wire.EarlyCommit) -> wire.Prewrite:
        """Return a copy of an async or one-phase prewrite, with its lowest possible commit_ts in ``early.lowest_ts``.

        That timestamp is above all reads on this server. It is 0 if it would exceed ``early.highest_ts``.
        """
        lowest = max(early.lowest_ts, 1 + max(self.max_ts, command.start_ts, command.for_update_ts))
        return replace(command, early=replace(early, lowest_ts=lowest if lowest <= early.highest_ts else 0))

    def lock(self, evaluation: Evaluation) -> None:
        """Keep the locks of an async or one-phase prewrite in memory, so that reads see them before it is applied."""
        self._locks.update(evaluation.early)

    def unlock(self, evaluation: Evaluation) -> None:
        """Release the memory locks of a command that is now applied or lost."""
        for key, lock in evaluation.early:
            # After a split, a command of the new region may have replaced the lock of one that the split discards.
            if self._locks.get(key) is lock:
                del self._locks[key]

    def start_timestamps(self) -> list[int]:
        """Return the start_ts of each memory lock."""
        return [lock.start_ts for lock in self._locks.values()]


def _reads(command: wire.ReadCommand, key: bytes) -> bool:
    if isinstance(command, wire.Get):
        return command.key == key
    if isinstance(command, wire.BatchGet):
        return key in command.keys
    return command.start <= key and (command.end == wire.INFINITY or key < command.end)
