"""Decides whether two runs have the same sort of finding, and which faults came close to a finding."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE
from quorumquake.harness.campaigns.rounds.findings import crash_signature
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Results
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.reports.wording import leading_first

WRONG_DATA: Final = "wrong data"
# The checkers whose anomalies are not about the data that TiKV gave to the clients.
_OF_OTHER_MATTERS: Final = frozenset(
    ("client-anomaly", "client-errors", "client-library", "settling", "upgrade", "recovery", "placement")
)

# How suspect a fault is, by its relation to the finding.
TOUCHED: Final = 12.0
NEARBY: Final = 4.0
EARLIER: Final = 1.0
LATER: Final = 0.2  # it did not cause this finding, but may provoke the same bug
_NEARBY_NS: Final = 5 * SECOND  # before the finding


def sort_of(anomaly: Anomaly) -> str:
    """Return a phrase that is the same for the anomalies that one bug is likely to cause.

    A lost write shows as a stale read, a lost update or a wrong total, so all wrong data is of one sort.
    """
    if anomaly.name in (CRASH, UNREADABLE):
        return crash_signature(anomaly)
    checkers = ANOMALIES[anomaly.name].checkers if anomaly.name in ANOMALIES else ""
    if checkers == "change-feed":
        return "a wrong change feed"
    return anomaly.name if checkers in _OF_OTHER_MATTERS else WRONG_DATA


def findings_by_sort(results: Results) -> dict[str, Anomaly]:
    """Return the leading anomaly of each sort. Those that make the run invalid come first, and accepted ones last."""
    proved = {each.name for verdict in results.verdicts if verdict.valid is False for each in verdict.anomalies}
    found: dict[str, Anomaly] = {}
    for anomaly in [*sorted(leading_first(results), key=lambda each: each.name not in proved), *results.accepted()]:
        found.setdefault(sort_of(anomaly), anomaly)
    return found


def suspicion_of(anomaly: Anomaly, faults: Sequence[InjectedFault], touching: Sequence[str]) -> dict[str, float]:
    """Return how suspect each kind of fault is. ``touching`` has the kinds that hit the anomaly, the closest first."""
    suspicion: dict[str, float] = {}
    for fault in faults:
        suspicion[fault.kind] = max(_closeness_in_time(fault, anomaly), suspicion.get(fault.kind, 0))
    for rank, kind in enumerate(dict.fromkeys(each for each in touching if each in suspicion)):
        suspicion[kind] = max(TOUCHED - rank, NEARBY)
    return suspicion


def _closeness_in_time(fault: InjectedFault, anomaly: Anomaly) -> float:
    if anomaly.start_ns is None or anomaly.end_ns is None:
        return EARLIER
    if fault.start_ns > anomaly.end_ns:
        return LATER
    return NEARBY if fault.error is None and fault.end_ns >= anomaly.start_ns - _NEARBY_NS else EARLIER
