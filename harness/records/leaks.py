"""What a store must give back, and the entries of ``usage.jsonl``. docs/checks.md#leaks describes the check."""

from typing import Final, NamedTuple

import msgspec

from quorumquake.harness.core.anomaly import Anomaly
from quorumquake.harness.core.record import Record
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.records.advisory import Advisory
from quorumquake.harness.records.usage import Usage

LEAK_CHECKER: Final = "leaks"
NO_GAUGE: Final = "its release has no gauge for them"  # a reason in ``Reading.unseen``; stored records have this text

SNAPSHOTS: Final = "engine-snapshots"
WAITING_LOCKS: Final = "waiting-locks"
COMMANDS: Final = "commands"
FEED_CONNECTIONS: Final = "feed-connections"
FEED_REGIONS: Final = "feed-regions"
FEED_BYTES: Final = "feed-bytes"
SNAPSHOT_FILES: Final = "snapshot-files"
IMPORT_FILES: Final = "import-files"
REPLICAS: Final = "replicas"
RANGES: Final = "ranges"


class Holding(NamedTuple):
    """A kind of thing that an idle store must not hold.

    Attributes:
        anomaly: the name of its leak.
        noun: the things in words.
        follows_regions: each split, merge or move of a region can create a new one.
    """

    anomaly: str
    noun: str
    follows_regions: bool = False


HOLDINGS: Final = frozendict({
    SNAPSHOTS: Holding("leaked-snapshots", "snapshots of RocksDB"),
    WAITING_LOCKS: Holding("leaked-requests", "requests that wait for a lock"),
    COMMANDS: Holding("leaked-requests", "commands in the scheduler"),
    FEED_CONNECTIONS: Holding("leaked-subscriptions", "connections of the change feed"),
    FEED_REGIONS: Holding("leaked-subscriptions", "regions of the change feed"),
    FEED_BYTES: Holding("leaked-subscriptions", "bytes in the change feed's buffers"),
    SNAPSHOT_FILES: Holding("leaked-files", "obsolete files of Raft snapshots", follows_regions=True),
    IMPORT_FILES: Holding("leaked-files", "obsolete files of imports", follows_regions=True),
    REPLICAS: Holding("leaked-replicas", "removed replicas", follows_regions=True),
    RANGES: Holding("leaked-replicas", "key ranges of destroyed replicas", follows_regions=True),
})


class Idle(msgspec.Struct, frozen=True, tag="idle"):
    """The cluster has settled, and all clients have ended. ``bounds_ms`` has how long each holding may stay."""

    time: int
    bounds_ms: dict[str, int]


class Reading(msgspec.Struct, frozen=True, tag="reading", omit_defaults=True):
    """What an idle store holds.

    Attributes:
        process: when its process started.
        regions: a digest of the regions and their replicas, as PD lists them.
        held: the amount of each holding that was measured.
        unseen: why each other holding was not measured, as a phrase.
        named: some of the files or replicas behind an amount.
        oldest_s: the age of its oldest snapshot of RocksDB.
    """

    time: int
    node: str
    process: int = 0
    regions: int = 0
    held: dict[str, int] = {}
    unseen: dict[str, str] = {}
    named: dict[str, list[str]] = {}
    oldest_s: int = 0


def beside_tidb(reading: Reading) -> Reading:
    """Return a reading without the requests in progress. TiDB never stops sending its own, so only a zero counts."""
    busy = [name for name in (COMMANDS, WAITING_LOCKS) if reading.held.get(name)]
    held = {name: amount for name, amount in reading.held.items() if name not in busy}
    return msgspec.structs.replace(reading, held=held, unseen=reading.unseen | dict.fromkeys(busy, "TiDB was at work"))


Entry = Usage | Idle | Reading
USAGE: Final = Record[Entry]("usage.jsonl", Entry)


class Leaks(msgspec.Struct):
    """What the idle stores held at the end of a run. The keys are those of ``HOLDINGS`` and ``usage.MEASURES``.

    Attributes:
        found: the leaks, whether or not they fail the run.
        released: the stores that have given each holding back.
        not_judged: the other stores, with the reasons.
        peaks: the most that any store used during the run.
        without_gauge: the holdings of ``not_judged`` that the release of no store can show.
    """

    found: list[Anomaly] = []
    released: dict[str, list[str]] = {}
    not_judged: dict[str, str] = {}
    peaks: dict[str, int] = {}
    without_gauge: list[str] = []

    def advisory(self) -> Advisory:
        """Return what all reports say of these results."""
        if not self.released and not self.found:
            why = printable(next(iter(self.not_judged.values()), ""), 200)
            return Advisory(LEAK_CHECKER, f"no leak was judged: {why}", why_unjudged=why or "no store was measured")
        judged = sum(name in self.released or name not in self.not_judged for name in HOLDINGS)
        totals = (
            f"{count(len(self.found), 'leak') if self.found else 'no leak'}; {judged} of {len(HOLDINGS)} kinds judged"
        )
        if self.without_gauge:
            totals += f"; this release cannot show {len(self.without_gauge)}"
        unjudged = self.not_judged.keys() - self.released.keys() - set(self.without_gauge)
        unshown = [
            f"this release cannot show leaked {HOLDINGS[name].noun}" for name in self.without_gauge if name in HOLDINGS
        ]
        limits = ["some leaks not judged"] if unjudged else []
        return Advisory(LEAK_CHECKER, totals, self.found, limits=limits + unshown)
