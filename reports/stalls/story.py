"""The story of a stall: the events of its region, the entry that a replica lacks, and what the servers repeat."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.checkers.stalls.explain import last_error
from quorumquake.harness.core.text import instant
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.stalls.repeats import Repeat, add_repeats, region_repeats, warning_repeats
from quorumquake.reports.story.events import region_events, region_lines
from quorumquake.reports.story.model import Step, Story, StoryLine

_OF_ONE_STORE: Final = (
    "stalled-replica",
    "stalled-resolved-ts",
    "stalled-read",
    "stalled-safe-ts",
    "serving-removed-replica",
)
STUCK: Final = (*_OF_ONE_STORE, "stalled-agreement", "stalled-region", "stalled-key", "stalled-timestamps")
_EVENTS: Final = 30
_CENTRAL: Final = 8
_LINES: Final = 40
_INDEX: Final = re.compile(r"\[index=(\d{1,18})\]")
_COMMAND: Final = re.compile(r'\["execute (?:admin command"\].*?cmd_type: )?([A-Z]\w+)')
_REMOVED: Final = '["receives gc message, trying to remove"]'
_DESTROYED: Final = '["peer destroy itself"]'
_OTHERS: Final = frozendict({
    '["create peer"]': "created its replica with data",
    '["replicate peer"]': "created an empty replica for a message",
    _REMOVED: "learned that its replica was removed",
    _DESTROYED: "destroyed its replica",
    '["asking delegate to stop"]': "began to wait for the source of a merge",
})


def tell_stall(story: Story, anomaly: Anomaly, _history: History, folder: RunFolder | None) -> bool:
    """Fill the story of a stall with what the servers logged. Return whether the anomaly is a stall."""
    if not (folder and anomaly.name in STUCK):
        return False
    logs = NodeLogs.open(folder)
    story.sentence = gist_sentence(anomaly)
    facts = anomaly.about
    story.observed = [last_error(anomaly.name, facts)] if facts.message else []
    store = facts.node if anomaly.name in _OF_ONE_STORE else ""
    regions = [] if anomaly.name == "stalled-timestamps" else facts.regions[:1]
    repeats: list[Repeat] = []
    for region in regions:
        _add_region(story, anomaly, region_lines(logs, regions, anomaly.start_ns or 0), region, store)
        repeats = region_repeats(logs, anomaly, region, store)
        add_repeats(story, repeats[:1], f"region {region}")
        if repeats and (other := repeats[0].other):
            lines = region_lines(logs, [other], anomaly.end_ns or 0)
            _follow(story, [line for line in lines if line.node == repeats[0].node], other, region)
        add_repeats(story, repeats[1:], f"region {region}")
    if not repeats:
        add_repeats(story, warning_repeats(logs, anomaly, nodes=facts.nodes))
    if logs is None:
        story.missing.append("This run has no logs of its servers.")
    elif not story.steps:
        subject = f"no event of region {regions[0]}, and " if regions else ""
        story.missing.append(f"The servers' logs have {subject}no message that repeats at that time.")
    return True


def _add_region(story: Story, anomaly: Anomaly, lines: Sequence[StoryLine], region: int, store: str) -> None:
    """Add the events of the store's replica. If it has none, or no store is named, add those of all replicas."""
    own = [line for line in lines if line.node == store]
    _add_events(story, own if any(_events(own)) else lines, region)
    if applied := anomaly.about.applied:
        lacking = [command for command in map(_command_in, lines) if command and command[0] > applied]
        story.observed += [
            f"The first change that it lacks is {name}, at index {at}." for at, name in sorted(lacking)[:1]
        ]


def _follow(story: Story, lines: Sequence[StoryLine], other: int, stuck: int) -> None:
    """Add what a store logged about the ``other`` region, which its repeated message names."""
    _add_events(story, lines, other)
    ends = [line for line in lines if _REMOVED in line.text or _DESTROYED in line.text]
    if ends and _REMOVED in ends[-1].text:
        node = ends[-1].node
        story.observed.append(
            f"{node} learned at {instant(ends[-1].time)} that its replica of region {other} was removed, "
            "and did not log that it destroyed it."
        )
        story.inferred = [
            f"{node} seems to have kept its removed replica of region {other}, which blocks region {stuck}."
        ]


def _add_events(story: Story, lines: Sequence[StoryLine], region: int) -> None:
    events = sorted(_events(lines))[-_EVENTS:]
    story.logs += lines[-_LINES:]
    story.steps += [Step(*event, f"region {region}", is_central=event in events[-_CENTRAL:]) for event in events]


def _events(lines: Sequence[StoryLine]) -> Iterator[tuple[int, str, str]]:
    yield from ((event.time, event.node, event.change.value) for event in region_events(lines))
    for line in lines:
        if command := _command_in(line):
            yield line.time, line.node, f"executed {command[1]} at index {command[0]}"
        yield from ((line.time, line.node, words) for message, words in _OTHERS.items() if message in line.text)


def _command_in(line: StoryLine) -> tuple[int, str] | None:
    name, index = _COMMAND.search(line.text), _INDEX.search(line.text)
    return (int(index[1]), name[1]) if name and index else None
