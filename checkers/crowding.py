"""Withdraws the anomalies that rest on time if the machine was crowded. All others count on any machine."""

from collections.abc import Sequence

from msgspec.structs import replace

from quorumquake.checkers.anomalies import rests_on_time
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.records.crowding import Sample, crowding_during, crowding_in
from quorumquake.harness.records.results import Results


def doubt_timed(verdict: Verdict, samples: Sequence[Sample]) -> Verdict:
    """Return the verdict without the anomalies that crowding may have caused. If it has no others, it is unknown."""
    if verdict.valid is not False:
        return verdict
    doubted = {name: why for name in verdict.counts if (why := _excuse(name, verdict, samples))}
    if not doubted:
        return verdict
    doubt = f"the machine was crowded ({next(iter(doubted.values()))}), which may have caused {listed(list(doubted))}"
    note = "; ".join(filter(None, (doubt, verdict.note)))
    proved = [anomaly for anomaly in verdict.anomalies if anomaly.name not in doubted]
    counts = {name: number for name, number in verdict.counts.items() if name not in doubted}
    if proved or counts:
        return replace(verdict, anomalies=proved, counts=counts, note=note, rest="unknown")
    return replace(verdict, valid="unknown", note=note)  # it keeps the anomalies, so ``--known`` can accept them


def doubted_in(results: Results) -> list[str]:
    """Return the names of the anomalies that have left a crowded run without a verdict."""
    undecided = [verdict for verdict in results.verdicts if verdict.valid == "unknown" and results.crowding]
    return [name for verdict in undecided for name in verdict.counts if rests_on_time(name)]


def _excuse(name: str, verdict: Verdict, samples: Sequence[Sample]) -> str:
    """Return the crowding that explains each anomaly of this name; empty if one of them had a calm machine."""
    if not rests_on_time(name):
        return ""
    reasons = [_crowding_at(anomaly, samples) for anomaly in verdict.anomalies if anomaly.name == name]
    return reasons[0] if reasons and all(reasons) else ""


def _crowding_at(anomaly: Anomaly, samples: Sequence[Sample]) -> str:
    if anomaly.start_ns is None or anomaly.end_ns is None:
        return crowding_in(samples)
    return crowding_during(samples, anomaly.start_ns, anomaly.end_ns)
