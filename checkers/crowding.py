"""Withdraws the anomalies that rest on time if the machine was crowded. All others count on any machine."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.anomalies import rests_on_time
from quorumquake.harness.core.crowding import Sample, crowding_in
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict

NEAR_NS: Final = 300 * SECOND  # in a long run, crowding excuses only what happened this close to it


def doubt_timed(verdict: Verdict, samples: Sequence[Sample]) -> Verdict:
    """Return the verdict without the anomalies that crowding may have caused. If it has no others, it is unknown."""
    doubted = {name: why for name in verdict.counts if (why := _excuse(name, verdict, samples))}
    if verdict.valid is not False or not doubted:
        return verdict
    doubt = f"the machine was crowded ({next(iter(doubted.values()))}), which may have caused {listed(list(doubted))}"
    note = "; ".join(filter(None, (doubt, verdict.note)))
    proved = [each for each in verdict.anomalies if each.name not in doubted]
    counts = {name: number for name, number in verdict.counts.items() if name not in doubted}
    if proved or counts:
        return replace(verdict, anomalies=proved, counts=counts, note=note, rest="unknown")
    return replace(verdict, valid="unknown", note=note)  # it keeps the anomalies, so ``--known`` can accept them


def _excuse(name: str, verdict: Verdict, samples: Sequence[Sample]) -> str:
    """Return the crowding that was near each anomaly of this name; empty if one of them had a calm machine."""
    if not rests_on_time(name):
        return ""
    reasons = [crowding_in(_near(each, samples)) for each in verdict.anomalies if each.name == name]
    reasons = reasons or [crowding_in(samples)]
    return reasons[0] if all(reasons) else ""


def _near(anomaly: Anomaly, samples: Sequence[Sample]) -> Sequence[Sample]:
    if anomaly.start_ns is None or anomaly.end_ns is None:
        return samples
    return [each for each in samples if anomaly.start_ns - NEAR_NS <= each.time <= anomaly.end_ns + NEAR_NS]
