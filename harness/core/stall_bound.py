"""The time within which a healthy majority must serve, derived from the timers of its cluster."""

from __future__ import annotations

from typing import Final

import msgspec

MARGIN: Final = 2


class Timers(msgspec.Struct, frozen=True):
    """The timers that decide how long a sound cluster needs to recover. The defaults are those of TiKV and PD.

    Attributes:
        election_ms: the longest time that a follower waits before it campaigns.
        heartbeat_ms: between two heartbeats of a store to PD.
        resolved_ms: between two advances of the resolved timestamps; 0 if the stores have none.
        pd_election_ms: the lease of PD's leader, plus the longest election of its etcd.
        lock_ms: the lifetime of a lock whose client has died.
        throttle_ms: the longest delay that a quota gives a request; 0 if the stores have none.
    """

    election_ms: int = 20_000
    heartbeat_ms: int = 10_000
    resolved_ms: int = 20_000
    pd_election_ms: int = 11_000
    lock_ms: int = 20_000
    throttle_ms: int = 0

    @property
    def _longest_beat_ms(self) -> int:
        return max(self.heartbeat_ms, self.resolved_ms)

    @property
    def bound_ms(self) -> int:
        """The bound. It has two elections, because a leader that is cut off needs as long to step down."""
        recovery_ms = 2 * self.election_ms + self._longest_beat_ms + self.pd_election_ms
        return MARGIN * (recovery_ms + self.throttle_ms) + self.lock_ms

    def describe(self) -> str:
        """Return the bound with its derivation, as half a sentence."""
        quota = f" + {self.throttle_ms / 1000:g} s for a quota" if self.throttle_ms else ""
        return (
            f"{self.bound_ms / 1000:g} s = {MARGIN} x (2 elections of {self.election_ms / 1000:g} s + a heartbeat of "
            f"{self._longest_beat_ms / 1000:g} s + {self.pd_election_ms / 1000:g} s for PD's election{quota}) + "
            f"{self.lock_ms / 1000:g} s for a lock"
        )
