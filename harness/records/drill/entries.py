"""The entries of ``drill.jsonl``: when each failure of a drill came, and what the cluster did meanwhile.

All times are those of the history, in ns.
"""

from typing import Final, Literal, NamedTuple

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.records.drill.disaster_entries import DisasterEntry


class Begin(msgspec.Struct, frozen=True, tag="begin"):
    """The plan of a drill.

    Attributes:
        failures: their names, in the order of the rows.
        payments: how many are due each second, unless the rate is ``Lowered``.
        settings: the timers of the servers and of the client that can govern a wait, each with its value as text.
            A store's timers have TiKV's keys, such as ``raftstore.raft-base-tick-interval``; the others begin with
            ``pd.`` or ``client.``. A timer that the servers do not report is missing.
        titles, digests: those of ``Row``, by the name of the failure.
    """

    time: int
    failures: list[str]
    payments: float
    settings: dict[str, str] = {}
    titles: dict[str, str] = {}
    digests: dict[str, str] = {}


class Lowered(msgspec.Struct, frozen=True, tag="lowered"):
    """The baseline was not clean. From this time on, so many ``payments`` are due each second."""

    time: int
    payments: float


class Baseline(msgspec.Struct, frozen=True, tag="baseline"):
    """A time without a fault, after the clients have warmed up.

    Attributes:
        facts: the size of the cluster at its end, and the machine of a real run, in words by their headings.
    """

    start: int
    end: int
    facts: dict[str, str] = {}


class Regions(msgspec.Struct, frozen=True, tag="regions"):
    """Where the accounts lie from this time on. The drill polls PD several times a second, and records each change.

    Attributes:
        since: the previous poll; the change happened between it and ``time``.
        of_accounts: the region of each account, by the account's number.
        leaders: the store that leads each of these regions, as PD says.
        total: the number of all regions in the cluster.
    """

    time: int
    since: int
    of_accounts: list[int]
    leaders: dict[int, str]
    total: int = 0


class Event(msgspec.Struct, frozen=True, tag="event"):
    """PD began or ended to evict a slow store, or got another leader, between ``since`` and ``time``."""

    time: int
    since: int
    kind: Literal["evicted", "readmitted", "pd-leader"]
    node: str


class Strain(msgspec.Struct, frozen=True, tag="strain"):
    """How busy the machine and the harness were since the previous such entry.

    Attributes:
        idle: the share of the machine's CPU time that nothing used.
        harness: the share of one core that the harness's own process used.
    """

    time: int
    idle: float
    harness: float


class Started(msgspec.Struct, frozen=True, tag="started"):
    """A failure begins. ``fault_ids`` identify its nemesis operations, which say when and whether it took effect.

    Attributes:
        slow_score: the target store's slow score at the start, if it is so high that PD may evict too early; else 0.
    """

    time: int
    failure: str
    fault_ids: list[int]
    slow_score: int = 0


class Forced(NamedTuple):
    """A time in which the faults left the cluster no way to serve. ``why`` says what they did, as a predicate."""

    since: int
    until: int
    why: str


class Ended(msgspec.Struct, frozen=True, tag="ended"):
    """The wait after a failure is over.

    Attributes:
        whole: the times of two polls, between which the last replica caught up; None if that was not seen.
        why_not_whole: why ``whole`` is None, as a phrase.
        why_unsettled: why the baseline is not back, as a phrase; empty if it is.
        readmitted: the slow stores whose eviction the drill has ended. PD would have kept them evicted much longer.
        leaderless: the repaired stores that led regions in the baseline, and lead none yet.
        why_unplayed: why the steps did not run as they are written, as a phrase; empty if they did.
    """

    time: int
    failure: str
    whole: tuple[int, int] | None = None
    why_not_whole: str = ""
    why_unsettled: str = ""
    readmitted: list[str] = []
    leaderless: list[str] = []
    why_unplayed: str = ""
    forced: list[Forced] = []


class Skipped(msgspec.Struct, frozen=True, tag="skipped"):
    """A failure did not run.

    Attributes:
        is_spoilt: the failure was possible, but the cluster was unhealthy, as after an earlier failure.
        is_named: the user has asked for it by name.
    """

    time: int
    failure: str
    why: str
    is_spoilt: bool = False
    is_named: bool = False


Entry = Begin | Lowered | Baseline | Regions | Event | Strain | Started | Ended | Skipped | DisasterEntry
DRILL: Final = Record[Entry]("drill.jsonl", Entry)
