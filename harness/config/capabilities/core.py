"""The parts that are too small to be capabilities of their own."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    sections=(
        "reports.run.kept_data:kept_data_sections",
        "harness.features.exits:exit_sections",
        "harness.features.library_blame:mistake_sections",
        "harness.features.reach:reach_sections",
        "harness.features.known:known_sections",
    ),
    rounds=(
        "harness.explore.rounds.sorts.added_bank:AddedBank",
        "harness.explore.rounds.sorts.follow_up:FollowUp",
        "harness.explore.rounds.sorts.single_requests:SingleRequests",
        "harness.explore.rounds.sorts.focused:Focused",
        "harness.explore.rounds.sorts.programs:Programs",
        "harness.explore.rounds.sorts.outage:WithOutage",
        "harness.explore.rounds.sorts.guided:Guided",
    ),
)
