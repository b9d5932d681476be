"""Adds to a story what the storm did to the range of its region."""

from typing import Final

from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.text import instant, printable
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.storm.entries import STORM_RECORD, RangeProgram, read_storm
from quorumquake.reports.story.model import Step, Story, StoryFault

_TEXT: Final = 1_000  # characters


def add_programs(story: Story, anomaly: Anomaly, folder: RunFolder) -> None:
    """Add the last programs of a storm before the anomaly, and the steps of the latest one."""
    time = anomaly.end_ns or 0
    programs = read_storm(folder).leading_to(story.regions, time) if STORM_RECORD.path(folder).exists() else ()
    if not programs:
        return
    story.touching = [*map(_as_fault, programs), *story.touching]
    story.coinciding = [fault for fault in story.coinciding if fault.kind != STORM]
    where = f"range {programs[0].range}"
    steps = [
        Step(step.time, STORM, printable(step.text), where, printable(step.failure))
        for step in programs[0].steps
        if step.time <= time
    ]
    story.steps = sorted([*story.steps, *steps], key=lambda step: step.time)


def _as_fault(program: RangeProgram) -> StoryFault:
    stores = ", ".join(f"{number} is {name}" for number, name in enumerate(program.stores, start=1))
    sentence = f"Range {program.range} ran '{program.program}' from {instant(program.start)} on, where {stores}."
    return StoryFault(STORM, printable(sentence, _TEXT))
