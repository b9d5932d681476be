"""A Raft member's log, term and vote, both as written and as they would survive a kill.

Every write appends a record to a write-ahead log. An fsync makes all records durable up to the position at which it was
requested. Replacing entries is such a record too: until it is synced, a kill restores the old entries.
"""

from collections import deque
from collections.abc import Sequence

from quorumquake.cluster.sim.raft_messages import RaftEntry


class RaftLog:
    """One member's log and hard state (term and vote).

    The log begins after a snapshot at ``base_index`` and ``base_term``, which the state machine holds.

    Attributes:
        term, vote: the hard state as written.
        base_index, base_term: the last compacted entry; 0 and 0 if there is none.
        last_index, last_term: the end of the log as written.
        stable: the log is durable up to this index.
        position: the number of records ever written. An fsync requested now covers all of them.
    """

    def __init__(self, base_index: int = 0, base_term: int = 0) -> None:
        self._origin = (base_index, base_term)
        self.term = base_term
        self.vote: str | None = None
        self.base_index = self.last_index = self.stable = base_index
        self.base_term = self.last_term = base_term
        self._entries: list[RaftEntry] = []
        self._durable: list[RaftEntry] = []
        self._durable_hard_state: tuple[int, str | None] = (base_term, None)
        self._records: deque[list[RaftEntry] | tuple[int, str | None]] = deque()  # written, not yet synced
        # The position and the first index of those records that no later one replaces entirely. Both ascend.
        self._firsts: deque[tuple[int, int]] = deque()
        self.position = 0

    # Reading.

    @property
    def fresh(self) -> bool:
        """Whether this member has never voted and never heard from a leader."""
        return (self.last_index, self.term, self.vote) == (*self._origin, None)

    @property
    def hard_state_synced(self) -> bool:
        """Whether the term and the vote would survive a kill now."""
        return self._durable_hard_state == (self.term, self.vote)

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at ``index``, or None if the log does not contain it."""
        if index == self.last_index:
            return self.last_term
        if index == self.base_index:
            return self.base_term
        if self.base_index < index < self.last_index:
            return self._entries[index - self.base_index - 1].term
        return None

    def entries(self, first: int, last: int) -> list[RaftEntry]:
        """Return the entries ``first .. last``, both included. The log must contain them."""
        return self._entries[first - self.base_index - 1 : last - self.base_index]

    def last_not_above(self, index: int, term: int) -> tuple[int, int]:
        """Return (index, term) of the last entry up to ``index`` whose term is at most ``term``.

        Two logs that differ at ``index`` may match there.
        """
        index = min(index, self.last_index)
        while index > self.base_index:
            found = self._entries[index - self.base_index - 1].term
            if found <= term:
                return index, found
            index -= 1
        return self.base_index, self.base_term

    # Writing. A write is durable after ``persist`` was called with a later ``position``.

    def write_hard_state(self, term: int, vote: str | None) -> None:
        """Write the term and the vote."""
        self.term, self.vote = term, vote
        self._records.append((term, vote))
        self.position += 1

    def write_entries(self, entries: list[RaftEntry]) -> None:
        """Write entries without a gap. They replace all entries from the first new index on."""
        first = entries[0].index
        if first <= self.last_index:
            del self._entries[first - self.base_index - 1 :]
            self.stable = min(self.stable, first - 1)
        self._entries += entries
        last = entries[-1]
        self.last_index, self.last_term = last.index, last.term
        self._records.append(entries)
        while self._firsts and self._firsts[-1][1] >= first:
            self._firsts.pop()
        self._firsts.append((self.position, first))
        self.position += 1

    def persist(self, position: int) -> None:
        """Mark everything before ``position`` as durable, because an fsync requested there has completed."""
        records = self._records
        for _ in range(len(records) - (self.position - position)):
            record = records.popleft()
            if isinstance(record, tuple):
                self._durable_hard_state = record
            else:
                self._persist_entries(record)
        firsts = self._firsts
        while firsts and firsts[0][0] < position:
            firsts.popleft()
        stable = self.base_index + len(self._durable)
        self.stable = min(stable, firsts[0][1] - 1) if firsts else stable

    def _persist_entries(self, entries: Sequence[RaftEntry]) -> None:
        keep = entries[0].index - self.base_index - 1
        if keep < len(self._durable):
            # A record written before a compaction may begin before the base.
            del self._durable[max(keep, 0) :]
            entries = entries[max(-keep, 0) :]
        self._durable += entries

    # Compaction, snapshots and kills. The state machine's flush makes a compaction and a reset durable at once.

    def compact(self, index: int) -> None:
        """Drop the entries up to ``index``. They must be stable, and the state machine must have flushed them."""
        drop = index - self.base_index
        if drop <= 0:
            return
        self.base_term = self._entries[drop - 1].term
        self.base_index = index
        del self._entries[:drop]
        del self._durable[:drop]

    def reset(self, index: int, term: int) -> None:
        """Start again, empty, after a snapshot that the state machine has flushed together with the hard state."""
        self.base_index = self.last_index = self.stable = index
        self.base_term = self.last_term = term
        self._entries = []
        self._durable = []
        self.term = max(self.term, term)
        self._durable_hard_state = (self.term, self.vote)
        self._records.clear()
        self._firsts.clear()

    def lose_unsynced(self, flushed: int) -> None:
        """Return to the durable state after a kill.

        ``flushed`` is the last entry that the state machine has flushed; its flush has synced the log up to there.
        """
        missing = flushed - self.base_index - len(self._durable)
        if missing > 0:
            self._durable = self._entries[: flushed - self.base_index]
        self._entries = list(self._durable)
        self.term, self.vote = self._durable_hard_state
        self.last_index = self.stable = self.base_index + len(self._entries)
        self.last_term = self._entries[-1].term if self._entries else self.base_term
        self._records.clear()
        self._firsts.clear()
