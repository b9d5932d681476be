"""The story of a region or a replica that is stuck: its events in the stores' logs, and the entry that it lacks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.reports.node_logs import NodeLogs
from quorumquake.reports.story.crash import named_region
from quorumquake.reports.story.events import region_events, region_lines
from quorumquake.reports.story.model import Step, Story, StoryLine

STUCK: Final = ("stalled-replica", "stalled-region", "serving-removed-replica")
_EVENTS: Final = 30
_CENTRAL: Final = 8
_LINES: Final = 40
_STORE: Final = re.compile(r"the replica of region \d+ on (\S+) (?:was stuck|served)")
_ERROR: Final = re.compile(r"The last error.*?\.(?= At the bound|$)")
_APPLIED: Final = re.compile(r"it has applied index (\d{1,18}) of")
_INDEX: Final = re.compile(r"\[index=(\d{1,18})\]")
_COMMAND: Final = re.compile(r'\["execute (?:admin command"\].*?cmd_type: )?([A-Z]\w+)')
_OTHERS: Final = {
    '["create peer"]': "created its replica with data",
    '["replicate peer"]': "created an empty replica for a message",
    '["peer destroy itself"]': "destroyed its replica",
    '["asking delegate to stop"]': "began to wait for the source of a merge",
}


def add_stall(story: Story, anomaly: Anomaly, logs: NodeLogs | None) -> None:
    """Fill a story with the events of the stuck replica, or of all replicas of the stuck region."""
    regions = named_region(anomaly.explanation)
    lines = region_lines(logs, regions, anomaly.start_ns or 0)
    store = _STORE.search(anomaly.explanation)
    own = [line for line in lines if store is None or line.node == store[1]]
    story.sentence = gist_sentence(anomaly)
    story.logs = own[-_LINES:]
    events = sorted(_events(own))[-_EVENTS:]
    story.steps = [
        Step(*event, f"region {regions[0]}", is_central=event in events[-_CENTRAL:], is_from_log=True)
        for event in events
    ]
    story.observed = _ERROR.findall(anomaly.explanation)[:1]
    if applied := _APPLIED.search(anomaly.explanation):
        lacking = [command for command in map(_command_in, lines) if command and command[0] > int(applied[1])]
        story.observed += [
            f"The first change that it lacks is {name}, at index {at}." for at, name in sorted(lacking)[:1]
        ]


def _events(lines: Sequence[StoryLine]) -> Iterator[tuple[int, str, str]]:
    yield from ((each.time, each.node, each.change.value) for each in region_events(lines))
    for line in lines:
        if command := _command_in(line):
            yield line.time, line.node, f"executed {command[1]} at index {command[0]}"
        yield from ((line.time, line.node, words) for message, words in _OTHERS.items() if message in line.text)


def _command_in(line: StoryLine) -> tuple[int, str] | None:
    name, index = _COMMAND.search(line.text), _INDEX.search(line.text)
    return (int(index[1]), name[1]) if name and index else None
