"""The time within which a healthy majority must serve, derived from the timers of its cluster."""

from typing import Final

import msgspec

MARGIN: Final = 2
_CHECK_LEADER_MS: Final = 5_000  # the longest that a leader waits for its followers in a round of safe timestamps
_SCAN_RETRIES_MS: Final = 11_100  # the pauses of a new leader that cannot scan its locks
_STALE_CHECKS: Final = 4  # a follower that hibernates starts its clock at the third check without a message


class Timers(msgspec.Struct, frozen=True):
    """The timers that decide how long a sound cluster needs to recover. The defaults are those of TiKV and PD.

    Attributes:
        election_ms: the longest time that a follower waits before it campaigns.
        heartbeat_ms: between two heartbeats of a store to PD.
        resolved_ms: between two advances of the resolved timestamps; 0 if the stores have none.
        pd_election_ms: the lease of PD's leader, plus the longest election of its etcd.
        lock_ms: the lifetime of a lock whose client has died.
        throttle_ms: the longest delay that a quota gives a request; 0 if the stores have none.
        region_heartbeat_ms: between two reports of a region's leader to PD.
        stale_check_ms: between two checks of a hibernating replica for its leader; 0 without hibernation.
        limits_resolver: the settings limit the memory for the locks that hold a resolved timestamp back.
    """

    election_ms: int = 20_000
    heartbeat_ms: int = 10_000
    resolved_ms: int = 20_000
    pd_election_ms: int = 11_000
    lock_ms: int = 20_000
    throttle_ms: int = 0
    region_heartbeat_ms: int = 60_000
    stale_check_ms: int = 300_000
    limits_resolver: bool = False

    @property
    def _longest_beat_ms(self) -> int:
        return max(self.heartbeat_ms, self.resolved_ms)

    @property
    def bound_ms(self) -> int:
        """The bound for stalls. It allows two elections, because a leader that is cut off needs one to step down."""
        recovery_ms = 2 * self.election_ms + self._longest_beat_ms + self.pd_election_ms
        return MARGIN * (recovery_ms + self.throttle_ms) + self.lock_ms

    @property
    def route_ms(self) -> int:
        """The deadline for PD to know a region's leader and epoch. A leader repeats a lost report only at its tick."""
        return self.bound_ms + MARGIN * self.region_heartbeat_ms

    @property
    def sleep_ms(self) -> int:
        """The extra time that the replicas of a hibernating region get to agree."""
        return _STALE_CHECKS * self.stale_check_ms

    @property
    def safe_ts_round_ms(self) -> int:
        """The longest time between two safe timestamps that a leader sends."""
        return self.resolved_ms + min(self.resolved_ms, _CHECK_LEADER_MS)

    @property
    def safe_ts_ms(self) -> int:
        """The deadline of a safe timestamp. A follower gets it one round after its leader."""
        return max(self.bound_ms, MARGIN * (2 * self.safe_ts_round_ms + _SCAN_RETRIES_MS + self.pd_election_ms))

    def describe(self) -> str:
        """Return the bound with its derivation, as half a sentence."""
        quota = f" + {self.throttle_ms / 1000:g} s for a quota" if self.throttle_ms else ""
        return (
            f"{self.bound_ms / 1000:g} s = {MARGIN} x (2 elections of {self.election_ms / 1000:g} s + a heartbeat of "
            f"{self._longest_beat_ms / 1000:g} s + {self.pd_election_ms / 1000:g} s for PD's election{quota}) + "
            f"{self.lock_ms / 1000:g} s for a lock"
        )
