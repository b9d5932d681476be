"""Estimates which faults of a run came close to its finding."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import InjectedFault

# How suspect a fault is, by its relation to the finding.
TOUCHED: Final = 12.0
NEARBY: Final = 4.0
EARLIER: Final = 1.0
LATER: Final = 0.2  # it did not cause this finding, but may provoke the same bug
_NEARBY_NS: Final = 5 * SECOND  # before the finding


def suspicion_of(anomaly: Anomaly, faults: Sequence[InjectedFault], touching: Sequence[str]) -> dict[str, float]:
    """Return how suspect each kind of fault is. ``touching`` has the kinds that hit the anomaly, the closest first."""
    suspicion: dict[str, float] = {}
    for fault in faults:
        suspicion[fault.kind] = max(_closeness_in_time(fault, anomaly), suspicion.get(fault.kind, 0))
    for rank, kind in enumerate(dict.fromkeys(kind for kind in touching if kind in suspicion)):
        suspicion[kind] = max(TOUCHED - rank, NEARBY)
    return suspicion


def _closeness_in_time(fault: InjectedFault, anomaly: Anomaly) -> float:
    if anomaly.start_ns is None or anomaly.end_ns is None:
        return EARLIER
    if fault.start_ns > anomaly.end_ns:
        return LATER
    return NEARBY if fault.error is None and fault.end_ns >= anomaly.start_ns - _NEARBY_NS else EARLIER
