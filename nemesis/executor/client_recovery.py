"""Whether the clients have recovered from the last disruptive step of the nemesis."""

from typing import Final

from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND

IDLE_NS: Final = 2 * SECOND  # without an operation, after which a client thread counts as idle


class ClientRecovery:
    """Follows the operations of ``threads`` client threads.

    A thread has recovered with its first successful operation that began after the last disruptive step. An idle
    thread cannot show that, so it does not count.
    """

    def __init__(self, threads: int) -> None:
        self.disturbed_at = 0  # when the last disruptive step began or ended
        self._threads = max(threads, 1)
        self._began: dict[int, int] = {}  # the open operation of each thread
        self._ended: dict[int, int] = {}  # the last operation of each thread that has none open
        self._recovered: set[int] = set()

    def all_recovered(self, now: int) -> bool:
        """Return whether every busy thread has recovered."""
        return not self._waiting(now)

    def most_recovered(self, now: int) -> bool:
        """Return whether at least half have. Under faults of requests and Raft messages, some client always waits."""
        return len(self._recovered) >= self._waiting(now)

    def _waiting(self, now: int) -> int:
        busy = {*self._began, *(thread for thread, time in self._ended.items() if now - time < IDLE_NS)}
        return len(busy - self._recovered)

    def disturb(self, now: int) -> None:
        """Mark all clients as not recovered, because a disruptive step began or ended."""
        self.disturbed_at = now
        self._recovered.clear()

    def observe(self, op: Op, now: int) -> None:
        """Record a client's operation. A success that began after the last disruption marks its thread as recovered."""
        thread = int(op.process) % self._threads
        if op.type == INVOKE:
            self._began[thread] = now
            return
        self._ended[thread] = now
        began = self._began.pop(thread, -1)
        if op.type == OK and began >= self.disturbed_at:
            self._recovered.add(thread)
