"""The list of features, each a subclass of ``Feature`` in ``harness/feature/``.

This module loads them by name, because a feature shares its folder with its command, and the command needs
``harness.run``.
"""

from pkgutil import resolve_name
from typing import Any, Final

from quorumquake.checkers.anomalies import failing_option
from quorumquake.harness.feature import Feature, in_order
from quorumquake.harness.recorded_check import AdvisoryCheck, RecordedCheck

_NAMES: Final = (
    "backups.feature:Backups",
    "deep.cold_keys:ColdKeys",
    "deep.feature:Deep",
    "deep.padding:LongValues",
    "deep.padding:LostValues",
    "drill.feature:Drill",
    "epochs.feature:Epochs",
    "evidence.feature:MvccEvidence",
    "features.added_commits:AddedCommits",
    "features.asked_setup:AskedSetup",
    "features.client_library:ClientLibrary",
    "features.crowding:Crowding",
    "features.driver_limits:DriverLimits",
    "features.exits:ExitWatch",
    "features.extension:Extension",
    "features.fail_fast:FailFast",
    "features.fair_locks:FairLocks",
    "features.give_up:GiveUp",
    "features.known:Known",
    "features.library_blame:LibraryBlame",
    "features.other_system:OtherSystem",
    "features.payment_rate:PaymentRate",
    "features.preload:Preloading",
    "features.pruning:Pruning",
    "features.reach:ReachWatch",
    "features.request_tracing:RequestTracing",
    "features.resources:ResourceWatch",
    "features.resources:WindDown",
    "features.safe_ts:SafeTsReads",
    "features.store_limits:StoreLimits",
    "features.written_faults:WrittenFaults",
    "feed.feature:FeedWatch",
    "lab.costs:LabCosts",
    "lab.feature:Lab",
    "leaks.feature:LeakWatch",
    "live.feature:Live",
    "rules.feature:BrokenRules",
    "rules.message_recording:MessageRecording",
    "stalls.feature:Stalls",
    "stalls.takeovers:Takeovers",
    "storm.feature:StormRanges",
    "table.feature:TableReads",
    "upgrade.feature:Upgrade",
    "watch.feature:Watching",
)
FEATURES: list[type[Feature]] = in_order(resolve_name(f"quorumquake.harness.{name}") for name in _NAMES)


def recorded_checks() -> list[type[RecordedCheck]]:
    """Return the features that are checks with a record of their own."""
    return [feature for feature in FEATURES if issubclass(feature, RecordedCheck)]


def options_that_fail(anomaly: str) -> dict[str, Any]:
    """Return the options with which an advisory finding fails a repeat; none for other anomalies.

    They include the switch of its check, because a fault may have turned that on, and a variant may lack the fault.
    """
    for check in recorded_checks():
        if issubclass(check, AdvisoryCheck) and check.option == failing_option(anomaly):
            return {check.option: "fail"} | ({check.switch: True} if check.switch else {})
    return {}
