"""The workload ``storm``: each of many ranges changes under its own faults of Raft messages."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=("harness.storm.feature:StormRanges",),
    sections=("reports.storm.section:storm_sections",),
    story_additions=("reports.storm.story:add_programs",),
    rounds=("harness.storm.rounds:Storms",),
)
