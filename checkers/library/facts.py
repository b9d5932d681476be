"""What the facts of all accusations against a library have in common.

A key or a value is a text with one character for each byte; a long value ends with its hash. A name that ends in ``at``
is a moment: the number of an event at the tap, or 0 if there was none. No field has a default, so a missing fact is
never taken for a harmless one.
"""

from typing import ClassVar

import msgspec


class Facts(msgspec.Struct, frozen=True, tag_field="rule"):
    """The recorded facts of one accusation against a client library. Each subclass is one rule.

    ``accuses`` is the name of the anomaly that the rule reports, such as ``protocol-breach``.
    """

    accuses: ClassVar[str]

    def judge(self) -> str:
        """Return the kind of mistake that the facts show, such as ``stale-start``; empty if they show no mistake.

        A rule that does not distinguish kinds returns ``accuses``, which confirms the recorded kind.
        """
        raise NotImplementedError


class Grant(msgspec.Struct, frozen=True):
    """The moment at which PD gave the library the timestamp ``ts``. A fresh timestamp comes after ``needed_after``."""

    ts: int
    granted_at: int  # 0: never, or the tap has forgotten it
    needed_after: int
    forgotten_at: int  # of the newest timestamp that the tap has forgotten
    has_seen_pd: bool  # whether any timestamp has passed the tap

    @property
    def is_stale(self) -> bool:
        """Whether PD has certainly not given the timestamp after ``needed_after``."""
        if self.granted_at:
            return self.granted_at < self.needed_after
        return self.has_seen_pd and self.forgotten_at <= self.needed_after


class Fate(msgspec.Struct, frozen=True):
    """The state of a transaction, as the stores reported it to the library.

    The fields may contradict each other if a store is faulty.
    A request is open if it has left, and no answer rules out that it takes effect.
    """

    start_ts: int
    commit_tss: list[int]  # at which a store has confirmed or reported the commit
    min_commit_tss: list[int]  # of its async locks
    async_ts: int  # the commit_ts that these locks determine; 0 unless the stores have shown them all
    one_phase_ts: int
    status_ts: int  # the commit_ts in the answer to a status check
    refused_ts: int  # the highest commit_ts that the primary key has refused
    pushed_above: int  # it cannot commit at or below this timestamp
    has_async_lock: bool  # the library has met one
    has_fallen_back: bool  # from an async commit to two phases
    is_rolled_back: bool
    is_doomed: bool  # one of its keys can never be prewritten
    is_pipelined: bool
    has_sent_commit: bool
    open_commits: list[int]  # their timestamps
    has_open_one_phase: bool
    has_open_async: bool  # open prewrites cover all keys that the primary key lists

    @property
    def proven_tss(self) -> list[int]:
        """The timestamps at which the transaction has committed, by the stores' answers."""
        return [*self.commit_tss, *(ts for ts in self.min_commit_tss if 0 < self.async_ts <= ts)]
