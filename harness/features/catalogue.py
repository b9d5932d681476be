"""The list of features, each a subclass of ``Feature`` in ``harness/feature.py``.

This module loads them by name, because a feature shares its folder with its command, and the command needs
``harness.run``.
"""

from pkgutil import resolve_name
from typing import Any, Final

from quorumquake.checkers.anomalies import failing_option
from quorumquake.harness.feature import Feature
from quorumquake.harness.recorded_check import AdvisoryCheck, RecordedCheck

# A later feature wraps the earlier ones. Another order may change the history of a seed, and the order of the verdicts.
_NAMES: Final = (
    "watch.feature:Watching",  # first, because others use ``Run.watch``; it wraps nothing
    "upgrade.feature:Upgrade",  # before the others, because it replaces the main phase
    "storm.feature:StormRanges",  # likewise
    "drill.feature:Drill",  # likewise
    "lab.feature:Lab",  # before the others, so that its faults stand where those of its scenario will
    "leaks.feature:LeakWatch",  # before the features that hold something in a store, so that it ends after them
    "features.extension:Extension",
    "features.resources:WindDown",  # after the features that prolong the main phase, so that it ends them too
    "features.resources:ResourceWatch",
    "epochs.feature:Epochs",
    "deep.feature:Deep",
    "deep.cold_keys:ColdKeys",
    "features.added_commits:AddedCommits",
    "stalls.feature:Stalls",  # after the features that add to the final phase, so that no transaction is open
    "evidence.feature:MvccEvidence",  # before FeedWatch, which records the safe point that is left
    "backups.feature:Backups",  # likewise; its last restore follows Stalls, which resolves locks
    # after Stalls, which resolves locks; before LongValues, so that it records the bytes in the store
    "feed.feature:FeedWatch",
    "features.fail_fast:FailFast",
    "features.give_up:GiveUp",  # it must see the end of all that belongs to the main phase
    "features.pruning:Pruning",
    "features.preload:Preloading",
    "features.payment_rate:PaymentRate",  # after Deep, whose default rate it replaces
    "features.other_system:OtherSystem",
    "features.client_library:ClientLibrary",
    "features.driver_limits:DriverLimits",
    "features.store_limits:StoreLimits",
    "deep.padding:LongValues",
    "deep.padding:LostValues",
    "features.fair_locks:FairLocks",
    "table.feature:TableReads",
    "features.safe_ts:SafeTsReads",  # after Deep and LongValues, so that its snapshots pass their layers
    "features.reach:ReachWatch",
    "features.request_tracing:RequestTracing",
    "rules.message_recording:MessageRecording",  # after the features that lower a safe point
    "features.exits:ExitWatch",
    "lab.costs:LabCosts",  # before Live, which needs its ``watched_keys``
    "stalls.takeovers:Takeovers",
    "live.feature:Live",
    "features.asked_setup:AskedSetup",  # after ReachWatch, whose counts it reads
    "features.written_faults:WrittenFaults",
    "features.library_blame:LibraryBlame",  # after the features that add verdicts
    "rules.feature:BrokenRules",  # after LibraryBlame, whose excuses are for anomalies of the history
    "features.crowding:Crowding",  # after all that add verdicts
    "features.known:Known",  # last, because it may label and accept the anomalies of all others
)
FEATURES: list[type[Feature]] = [resolve_name(f"quorumquake.harness.{name}") for name in _NAMES]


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
