"""The list of features. No other module imports one."""

from __future__ import annotations

from typing import Any

from quorumquake.checkers.anomalies import failing_option
from quorumquake.harness.feature import Feature
from quorumquake.harness.features.backups.feature import Backups
from quorumquake.harness.features.broken_rules import BrokenRules
from quorumquake.harness.features.change_feed.feature import FeedWatch
from quorumquake.harness.features.client_library import ClientLibrary
from quorumquake.harness.features.crowding import Crowding
from quorumquake.harness.features.deep.cold_keys import ColdKeys
from quorumquake.harness.features.deep.feature import Deep
from quorumquake.harness.features.deep.padding import LongValues, LostValues
from quorumquake.harness.features.drill.feature import Drill
from quorumquake.harness.features.driver_limits import DriverLimits
from quorumquake.harness.features.epochs.feature import Epochs
from quorumquake.harness.features.evictions import EvictionWatch
from quorumquake.harness.features.evidence.feature import MvccEvidence
from quorumquake.harness.features.exits import ExitWatch
from quorumquake.harness.features.extension import Extension
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.features.fair_locks import FairLocks
from quorumquake.harness.features.give_up import GiveUp
from quorumquake.harness.features.kept_data import KeptDataSection
from quorumquake.harness.features.known import Known
from quorumquake.harness.features.leaders import LeaderWatch
from quorumquake.harness.features.leaks import LeakWatch
from quorumquake.harness.features.library_blame import LibraryBlame
from quorumquake.harness.features.message_recording import MessageRecording
from quorumquake.harness.features.other_system import OtherSystem
from quorumquake.harness.features.payment_rate import PaymentRate
from quorumquake.harness.features.preload import Preloading
from quorumquake.harness.features.pruning import Pruning
from quorumquake.harness.features.reach import ReachWatch
from quorumquake.harness.features.request_tracing import RequestTracing
from quorumquake.harness.features.resources import ResourceWatch, WindDown
from quorumquake.harness.features.safe_ts import SafeTsReads
from quorumquake.harness.features.settling.feature import Settling
from quorumquake.harness.features.store_limits import StoreLimits
from quorumquake.harness.features.storm.feature import StormRanges
from quorumquake.harness.features.table.feature import TableReads
from quorumquake.harness.features.upgrade.feature import Upgrade
from quorumquake.harness.features.written_faults import WrittenFaults
from quorumquake.harness.recorded_check import AdvisoryCheck, RecordedCheck

# The order decides the bytes of a seed, and the order of the verdicts: a later feature wraps the earlier ones.
FEATURES: list[type[Feature]] = [
    Upgrade,  # first, because it replaces the main phase
    StormRanges,  # likewise
    Drill,  # likewise
    EvictionWatch,
    LeakWatch,  # before all that hold something in a store, so that it ends after them
    Extension,
    WindDown,  # after the features that prolong the main phase, so that it ends them too
    ResourceWatch,
    Epochs,
    Deep,
    ColdKeys,
    Settling,  # after the features that add to the final phase, so that no transaction is open
    MvccEvidence,  # before FeedWatch, which records the safe point that is left
    Backups,  # likewise; its last restore follows Settling, which resolves locks
    FeedWatch,  # after Settling, which resolves locks; before LongValues, so that it records the bytes in the store
    FailFast,
    GiveUp,  # it must see the end of all that belongs to the main phase
    Pruning,
    Preloading,
    PaymentRate,  # after Deep, whose default rate it replaces
    KeptDataSection,
    OtherSystem,
    ClientLibrary,
    DriverLimits,
    StoreLimits,
    LongValues,
    LostValues,
    FairLocks,
    TableReads,
    SafeTsReads,  # after Deep and LongValues, so that its snapshots pass their layers
    ReachWatch,  # it ends after LeaderWatch, whose file it reads
    LeaderWatch,
    RequestTracing,
    MessageRecording,  # after the features that lower a safe point
    ExitWatch,
    WrittenFaults,
    LibraryBlame,  # after the features that add verdicts
    BrokenRules,  # after LibraryBlame, whose excuses are for anomalies of the history
    Crowding,  # after all that add verdicts
    Known,  # last, because it may label and accept the anomalies of all others
]


def recorded_checks() -> list[type[RecordedCheck]]:
    """Return the features that are checks with a record of their own."""
    return [each for each in FEATURES if issubclass(each, RecordedCheck)]


def options_that_fail(anomaly: str) -> dict[str, Any]:
    """Return the options with which an advisory finding fails a repeat; none for other anomalies.

    They include the switch of its check, because a fault may have turned that on, and a variant may lack the fault.
    """
    for check in recorded_checks():
        if issubclass(check, AdvisoryCheck) and check.option == failing_option(anomaly):
            return {check.option: "fail"} | ({check.switch: True} if check.switch else {})
    return {}
