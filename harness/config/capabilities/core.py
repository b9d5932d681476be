"""The parts that are too small to be capabilities of their own."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=(
        "harness.features.absent_capabilities:AbsentCapabilities",
        "harness.features.added_commits:AddedCommits",
        "harness.features.asked_setup:AskedSetup",
        "harness.features.client_library:ClientLibrary",
        "harness.features.crowding:Crowding",
        "harness.features.driver_limits:DriverLimits",
        "harness.features.exits:ExitWatch",
        "harness.features.extension:Extension",
        "harness.features.fail_fast:FailFast",
        "harness.features.fair_locks:FairLocks",
        "harness.features.give_up:GiveUp",
        "harness.features.known:Known",
        "harness.features.library_blame:LibraryBlame",
        "harness.features.other_system:OtherSystem",
        "harness.features.payment_rate:PaymentRate",
        "harness.features.preload:Preloading",
        "harness.features.pruning:Pruning",
        "harness.features.reach:ReachWatch",
        "harness.features.request_tracing:RequestTracing",
        "harness.features.resources:ResourceWatch",
        "harness.features.resources:WindDown",
        "harness.features.safe_ts:SafeTsReads",
        "harness.features.store_limits:StoreLimits",
        "harness.features.written_faults:WrittenFaults",
    ),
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
