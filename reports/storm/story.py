"""Adds to a story what the storm did to the range of its region."""

from typing import Final

from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.text import instant, printable
from quorumquake.harness.records.storm.entries import RangeProgram, StormRecord
from quorumquake.reports.story.model import Step, Story, StoryFault

_TEXT: Final = 1_000  # characters


def add_programs(story: Story, record: StormRecord, time: int) -> None:
    """Add the last programs before a time, and the steps of the latest one."""
    programs = record.leading_to(story.regions, time)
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
