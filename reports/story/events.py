"""What the servers logged about a story: the events of its regions, and the lines with its timestamps or keys."""

import re
from collections.abc import Collection, Sequence
from enum import Enum
from typing import Final, NamedTuple

from quorumquake.reports.servers.node_logs import SEARCHED_TEXT, NodeLogs
from quorumquake.reports.story.model import Step, StoryLine

_REGION: Final = re.compile(r"\[region_id=(\d+)\]")


class Change(Enum):
    """An event of a replica, in words."""

    LEADS = "became leader"
    FOLLOWS = "stepped down as leader"
    HANDS_OVER = "told another replica to take over (MsgTimeoutNow)"
    SNAPSHOT = "restored a Raft snapshot"
    SYNCS_MAX_TS = "updated its max_ts from PD"
    SPLITS = "split the region"
    MERGES = "merged a neighbour into the region"


_MESSAGES: Final = frozendict({
    Change.LEADS: re.compile(r'\["became leader at term'),
    Change.FOLLOWS: re.compile(r'\["became follower at term.*from_role=Leader'),
    Change.HANDS_OVER: re.compile(r'\["sen(?:ds|t) MsgTimeoutNow'),
    Change.SNAPSHOT: re.compile(r'\["restored snapshot"'),
    Change.SYNCS_MAX_TS: re.compile(r'\["succeed to update max timestamp"'),
    Change.SPLITS: re.compile(r'\["notify pd with split"'),
    Change.MERGES: re.compile(r'\["notify pd with merge"'),
})


class RegionEvent(NamedTuple):
    """A change of a replica. Its time is when the line reached the log, which may be some milliseconds later."""

    time: int
    node: str
    region: int
    change: Change

    def step(self, *, is_central: bool) -> Step:
        """Return the event as a row of the story's table."""
        where = f"region {self.region}"
        return Step(self.time, self.node, self.change.value, where, is_central=is_central)


def lines_naming(
    logs: NodeLogs | None, words: Collection[str], until: int, length: int = SEARCHED_TEXT
) -> list[StoryLine]:
    """Return the last lines of all servers up to a time that have one of the words, in the order of time."""
    nodes = logs.search(words, until, length) if logs and words else []
    lines = [StoryLine(line.time, node_lines.node, line.text) for node_lines in nodes for line in node_lines.lines]
    return sorted(lines, key=lambda line: line.time)


def region_lines(logs: NodeLogs | None, regions: Collection[int], until: int) -> list[StoryLine]:
    """Return the stores' last lines about these regions up to a time."""
    return lines_naming(logs, [f"[region_id={region}]" for region in regions], until)


def region_events(lines: Sequence[StoryLine]) -> list[RegionEvent]:
    """Return the elections, snapshots and other changes of regions that lines of TiKV's log report."""
    return [
        RegionEvent(line.time, line.node, int(region[1]), change)
        for line in lines
        for change, message in _MESSAGES.items()
        if message.search(line.text) and (region := _REGION.search(line.text))
    ]
