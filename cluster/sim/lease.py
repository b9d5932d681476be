"""How a leader proves that it still leads before it serves a read: by its lease, or by a read index.

Lease: the leader numbers its messages and adds its clock. Suppose that a quorum has replied to messages sent at or
after time t. None of these members votes for another leader until an election timeout after t on its own clock. So the
leader may serve reads until t plus a lease, which is shorter. A lease of 9 s against an election timeout of 10 s allows
clock rates that err by 2 % each. It does not allow clocks that step, neither here nor in TiKV.

Read index: without a lease, a read waits until a quorum has replied to a message sent after the read arrived (Ongaro's
thesis, section 6.4).
"""

from collections import deque
from collections.abc import Callable, Sequence

ReadDone = Callable[[bool], object]


class LeaderLease:
    """The lease and the waiting reads of a leader in one term. All times are nanoseconds of the leader's clock."""

    __slots__ = ("_acked_sent", "_acked_seq", "_clock", "_length", "_needed", "_reads", "_suspended", "seq")

    def __init__(self, clock: Callable[[], int], length: int, followers: Sequence[str]) -> None:
        self.seq = 0  # number of the last message sent
        self._clock = clock
        self._length = length
        self._needed = (len(followers) + 1) // 2  # replies that form a quorum together with the leader
        self._acked_seq = dict.fromkeys(followers, 0)
        self._acked_sent = dict.fromkeys(followers, clock() - length)
        self._reads: deque[tuple[int, int, ReadDone]] = deque()
        self._suspended = False

    def stamp(self) -> tuple[int, int]:
        """Allocate the next message's sequence number; return it with the current time of the leader's clock."""
        self.seq += 1
        return self.seq, self._clock()

    def answered(self, follower: str, seq: int, sent: int) -> None:
        """Record a follower's reply to the message with this number and time."""
        if seq > self._acked_seq[follower]:
            self._acked_seq[follower] = seq
            self._acked_sent[follower] = sent

    def answered_within(self, follower: str, ns: int) -> bool:
        """Return whether a follower has replied to a message sent in the last ``ns`` nanoseconds."""
        return self._clock() - self._acked_sent[follower] < ns

    def valid(self) -> bool:
        """Return whether the lease is valid now."""
        if self._suspended:
            return False
        if not self._needed:
            return True
        sent = sorted(self._acked_sent.values())
        return self._clock() - sent[-self._needed] < self._length

    def suspend(self) -> None:
        """Use no lease for the rest of the term, because the leader has asked another member to take over.

        The lease does not return when the leader gives up the transfer. A paused member may receive the request much
        later, and the election that it then starts ignores leases. Read indices remain safe.
        """
        self._suspended = True

    # Read indices.

    def await_quorum(self, index: int, done: ReadDone) -> None:
        """Hold a read of the state at ``index`` until a quorum has replied to a message sent from now on."""
        self._reads.append((self.seq + 1, index, done))

    def confirmed(self) -> list[tuple[int, ReadDone]]:
        """Remove and return the reads (index, done) that a quorum has confirmed."""
        if not self._reads:
            return []
        acked = sorted(self._acked_seq.values())[-self._needed] if self._needed else self.seq + 1
        ready: list[tuple[int, ReadDone]] = []
        while self._reads and self._reads[0][0] <= acked:
            _, index, done = self._reads.popleft()
            ready.append((index, done))
        return ready

    def abandon(self) -> list[ReadDone]:
        """Remove and return all reads, because the term has ended."""
        waiting = [done for _, _, done in self._reads]
        self._reads.clear()
        return waiting
