"""Follows the locks, rollback records and safe timestamps of keys along the logs, through splits and merges.

A region's state has only what is certain. Wherever the record leaves a doubt, the state forgets.
"""

import heapq
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from quorumquake.checkers.rules.applied import Step
from quorumquake.checkers.rules.group import Group, Logged
from quorumquake.harness.history.store_message import Lock, Message


class HeldLock(NamedTuple):
    """The lock on a key, and the entry that wrote it last.

    Attributes:
        foreign_rollbacks: the entries that rolled another transaction back on this key, and left the lock.
        safe_before: the safe timestamp of the key before the first of them.
        follows_gap: whether the record may lack its prewrite, and such a rollback after that.
    """

    lock: Lock
    logged: Logged
    foreign_rollbacks: tuple[Logged, ...] = ()
    safe_before: int = 0
    follows_gap: bool = False


class Claim(NamedTuple):
    """The announcement of a safe timestamp, and the range in which it covers the keys of a region."""

    message: Message
    start: bytes = b""
    end: bytes = b""


@dataclass
class RegionState:
    """What a region holds at some index.

    Attributes:
        locks: by key; None if it has no lock. A key is absent if that is unknown.
        rollbacks: by key and start_ts, the entries that wrote the rollback records.
        claims: those for earlier indices.
        widened_at: the last index at which the region may have gained keys. TiKV ignores claims for earlier indices.
        has_gap: whether the record may lack writes of the keys that are absent from ``locks``.
    """

    locks: dict[bytes, HeldLock | None] = field(default_factory=dict)
    rollbacks: dict[tuple[bytes, int], Logged] = field(default_factory=dict)
    claims: list[Claim] = field(default_factory=list)
    widened_at: int = 0
    has_gap: bool = False

    def claim_on(self, key: bytes) -> Message | None:
        """Return the announcement of the highest safe timestamp of a key."""
        highest = None
        for message, start, end in self.claims:
            if _is_in(key, start, end) and (highest is None or message.safe_ts > highest.safe_ts):
                highest = message
        return highest

    def take(self, start: bytes, end: bytes) -> RegionState:
        """Remove a range of keys, and return its state."""
        locks = {key: self.locks.pop(key) for key in list(self.locks) if _is_in(key, start, end)}
        rollbacks = {lock: self.rollbacks.pop(lock) for lock in list(self.rollbacks) if _is_in(lock[0], start, end)}
        claims = self.claims
        self.claims = (_clip(claims, b"", start) if start else []) + (_clip(claims, end, b"") if end else [])
        return RegionState(locks, rollbacks, _clip(claims, start, end), has_gap=self.has_gap)

    def add(self, other: RegionState) -> RegionState:
        """Add the state of other keys, and return this state."""
        self.locks |= other.locks
        self.rollbacks |= other.rollbacks
        self.claims += other.claims
        self.has_gap |= other.has_gap
        return self


def replay(groups: Mapping[int, Group], logs: Iterable[Iterable[Step]]) -> Iterator[tuple[Step, RegionState]]:
    """Yield each committed write with the region's state before it. The caller applies the write to that state."""
    states: dict[int, RegionState] = defaultdict(RegionState)
    sources: dict[tuple[int, int], RegionState] = defaultdict(RegionState)  # of merges, by region and index
    waiting = {
        region: sorted(group.claims.values(), key=lambda claim: -claim.index) for region, group in groups.items()
    }
    # After a gap, a region may get its turn before the one that hands keys to it. It then knows nothing of them.
    for step in heapq.merge(*logs, key=lambda step: step.logged.message.time):
        region, index, command = step.logged.message.region, step.logged.entry.index, step.logged.entry.command
        if step.follows_hole or command.kind == "bulk":
            states[region] = RegionState(widened_at=index - 1, has_gap=True)
        state = states[region]
        if step.is_current and command.kind in ("write", "split", "prepare-merge", "commit-merge"):
            _adopt_claims(state, waiting[region], index, command.version)
        if command.kind == "write":
            yield step, state
        elif command.kind == "split":
            for new in command.new_regions:  # if the split failed, they have no log
                states.setdefault(new.id, state.take(new.start, new.end))
        elif command.kind == "prepare-merge":
            sources[region, index].add(state)
        elif command.kind == "commit-merge" and (source := command.other):
            state.take(source.start, source.end)
            state.widened_at = index
            state.has_gap |= not step.is_current or (source.id, command.index) not in sources
            if step.is_current:  # otherwise it may repeat an earlier merge, and the source's state is outdated
                state.add(sources[source.id, command.index].take(source.start, source.end))


def _adopt_claims(state: RegionState, waiting: list[Message], index: int, version: int) -> None:
    """Put the announcements for indices below ``index`` in force, if they speak of the region's present range."""
    while waiting and waiting[-1].index < index:
        message = waiting.pop()
        if message.index >= state.widened_at and message.version <= version:
            state.claims = [claim for claim in state.claims if claim.message.safe_ts > message.safe_ts]
            state.claims.append(Claim(message))


def _is_in(key: bytes, start: bytes, end: bytes) -> bool:
    return start <= key and (not end or key < end)


def _clip(claims: list[Claim], start: bytes, end: bytes) -> list[Claim]:
    """Return the parts of claims that lie in a range."""
    parts = (Claim(claim.message, max(claim.start, start), min(claim.end or end, end or claim.end)) for claim in claims)
    return [part for part in parts if not part.end or part.start < part.end]
