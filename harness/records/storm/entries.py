"""``storm.jsonl``: the programs of a storm, and how each ended. Times are ns since the run began."""

from collections.abc import Collection
from typing import Final, Literal, NamedTuple

import msgspec

from quorumquake.harness.core.record import Folder, Record, UnusableRecord
from quorumquake.harness.records.stalls.probes import Comparison, End, ReplicaState

_LAST: Final = 2  # an earlier program can leave the state that a later one meets

ProgramOutcome = Literal[
    "unfinished",  # the storm ended first
    "healed",  # all replicas caught up
    "restarted",  # they caught up, but a store restarted meanwhile, which can cure a stuck replica
    "parked",  # they have not caught up
]


class TakenStep(msgspec.Struct, frozen=True, omit_defaults=True):
    """A step and its start. ``failure`` says why it has not had its effect in time; the program goes on anyway."""

    time: int
    text: str
    failure: str = ""


class RemovedReplica(msgspec.Struct, frozen=True):
    """A replica that was asked for a read at ``time``, after its range had taken a write without it."""

    time: int
    region: int
    store: str
    peer: int


class RangeProgram(msgspec.Struct, tag="program"):
    """One program on one range. A later line with the same ``range`` and ``start`` replaces an earlier one.

    Attributes:
        stores: the names of the stores, in the order of the program's numbers.
        regions: the ids of all regions that the range had during the program.
        disturbed: how many Raft messages its faults have lost or held.
        obstacles: why the range was parked; empty if it never was.
        replicas: the states of the replicas when the range was parked, by region and store.
        comparisons: of the records of the replicas, once they had caught up.
        removed: how many replicas the range had lost by then, since the last program.
        serving: the removed replicas that still served a read.
    """

    range: int
    start: int
    program: str
    stores: list[str]
    outcome: ProgramOutcome = "unfinished"
    steps: list[TakenStep] = []
    regions: set[int] = set()
    disturbed: int = 0
    obstacles: list[str] = []
    replicas: dict[int, dict[str, ReplicaState | str]] = {}
    comparisons: list[Comparison] = []
    removed: int = 0
    serving: list[RemovedReplica] = []


Entry = RangeProgram | End
STORM_RECORD: Final = Record[Entry]("storm.jsonl", Entry)


class StormRecord(NamedTuple):
    """The programs in the order of their starts. ``failure`` says why some may be missing."""

    programs: list[RangeProgram]
    failure: str

    def leading_to(self, regions: Collection[int], time: int) -> list[RangeProgram]:
        """Return the last programs that the ranges of these regions began up to a time, the latest first."""
        ranges = {program.range for program in self.programs if program.regions.intersection(regions)}
        return [program for program in reversed(self.programs) if program.range in ranges and program.start <= time][
            :_LAST
        ]


def read_storm(folder: Folder | None) -> StormRecord:
    """Read the record up to its end, or up to a damaged line."""
    programs: dict[tuple[int, int], RangeProgram] = {}
    failure = f"{STORM_RECORD.name} ends before the storm did"
    try:
        for entry in STORM_RECORD.read(folder):
            if isinstance(entry, End):
                failure = entry.failure
                break
            programs[entry.start, entry.range] = entry
    except UnusableRecord as error:
        failure = str(error)
    return StormRecord([programs[key] for key in sorted(programs)], failure)
