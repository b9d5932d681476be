"""The story of a wrong answer of the coprocessor: the request, and whether the in-memory engine had its region."""

import math
import re
from typing import Final

from quorumquake.checkers.table.checker import WRONG_ANSWERS
from quorumquake.harness.core.op import label_of
from quorumquake.harness.core.text import instant, upper_first
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import faults_of, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.table.selects import kind_words
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.story.events import lines_naming, region_events, region_lines
from quorumquake.reports.story.faults import split_faults
from quorumquake.reports.story.model import Step, Story

_CHANGED: Final = "ime update region meta state"
_STATE: Final = re.compile(r"\[new_state=(\w+)\].*\[region_id=(\d+)\]")
_STARTED: Final = "Welcome to TiKV"
_LOADED: Final = "Active"
_EVENTS: Final = 6
_LINES: Final = 40


def tell_select(story: Story, anomaly: Anomaly, history: History, folder: RunFolder | None) -> bool:
    """Fill the story if the anomaly is a wrong answer of the coprocessor, and return whether it is."""
    if anomaly.name not in WRONG_ANSWERS:
        return False
    add_select(story, anomaly, history, NodeLogs.open(folder) if folder else None)
    return True


def add_select(story: Story, anomaly: Anomaly, history: History, logs: NodeLogs | None) -> None:
    """Fill a story with the select that is the anomaly's first operation, and with the log of the store."""
    facts = anomaly.about
    store, region = facts.node, facts.regions[0]
    position = history.position(anomaly.ops[0]) or 0
    call, end = history.op(position), history.op(int(history.pair[position]))
    story.sentence = upper_first(anomaly.text)
    story.store = store
    lines = [line for line in region_lines(logs, [region], end.time) if line.node == store]
    story.logs = lines[-_LINES:]
    starts = (line.time for line in lines_naming(logs, [_STARTED], end.time) if line.node == store)
    started = max(starts, default=-math.inf)  # a new process has an empty engine
    own = (line for line in lines_naming(logs, [_CHANGED], end.time) if line.node == store and line.time > started)
    states = [(line.time, found[1]) for line in own if (found := _STATE.search(line.text)) and int(found[2]) == region]

    cache = "The cache answered." if anomaly.name == "stale-cache" else "The cache did not answer."
    story.observed = [cache, *([_engine_words(store, region, states, call.time)] if logs else [])]
    if logs is None:
        story.missing.append("This run has no logs of its servers, so the state of the in-memory engine is unknown.")
    where = f"region {region}"
    events = [event.step(is_central=True) for event in region_events(lines)]
    events += [Step(time, store, f"in-memory engine: {state}", where) for time, state in states]
    kind = kind_words(facts.kind)
    request = Step(
        call.time, label_of(call, anomaly.ops[0]), kind, f"{store}, {where}", f"wrong, by {instant(end.time)}"
    )
    story.steps = sorted([*sorted(events, key=lambda step: step.time)[-_EVENTS:], request], key=lambda step: step.time)
    story.touching, story.coinciding = split_faults(
        in_force(faults_of(history), call.time, end.time), [region], [store]
    )


def _engine_words(store: str, region: int, states: list[tuple[int, str]], began: int) -> str:
    """Say what the log shows of the region in the engine. No answer says whether the engine has served it."""
    before = [state for time, state in states if time < began]
    during = [state for time, state in states if time >= began]
    was_loaded = before[-1:] == [_LOADED]
    if during and (was_loaded or _LOADED in during):
        return f"By its log, {store} loaded or evicted region {region} in the in-memory engine during the read."
    if was_loaded:
        return f"By its log, {store} had region {region} loaded in the in-memory engine."
    return f"The log of {store} does not show region {region} as loaded in the in-memory engine."
