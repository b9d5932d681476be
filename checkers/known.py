"""Takes accepted anomalies out of the verdict of a run, and leaves everything else in it.

A checker's verdict changes only if the entries of ``--known`` cover all its anomalies. Each must have been compared: a
checker counts all, but explains only the first ones. Then ``Verdict.rest`` says what the verdict is without them. It is
unknown if the checker may have missed other anomalies because of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.evidence import SHOWN_OF_EACH, merge
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.verdict import AcceptedAnomaly, Anomaly, Results, Verdict, exit_code


def accept(results: Results, entries: Sequence[KnownAnomaly]) -> Results:
    """Move the anomalies that the entries cover from ``results.verdicts`` to ``results.known``, and judge the rest.

    Some checkers may still be running. Expired entries cover nothing.
    """
    if not entries:
        return results
    found: list[list[Anomaly]] = [[] for _ in entries]
    verdicts = [_without_known(verdict, results.asked, entries, found) for verdict in results.verdicts]
    valid = merge(verdicts)
    if results.stage != "judged" and valid is True:
        valid = "unknown"
    return replace(
        results,
        valid=valid,
        exit_code=int(exit_code(valid, interrupted=results.interrupted)),
        verdicts=verdicts,
        known=[
            AcceptedAnomaly.of(entry, len(described), [] if entry.expired else described[:SHOWN_OF_EACH])
            for entry, described in zip(entries, found, strict=True)
        ],
    )


def _without_known(
    verdict: Verdict, asked: Sequence[str], entries: Sequence[KnownAnomaly], found: Sequence[list[Anomaly]]
) -> Verdict:
    """Return the verdict without the anomalies that the ``--known`` entries accept.

    ``found`` has one list per entry, which gets the anomalies that match it. ``asked`` names the requested models.
    """
    if verdict.valid is True:
        return verdict
    left: list[Anomaly] = []
    covered: Counter[str] = Counter()
    for anomaly in verdict.anomalies:
        is_covered = False
        for entry, described in zip(entries, found, strict=True):
            if entry.describes(anomaly.name, anomaly.explanation):
                described.append(anomaly)
                is_covered |= not entry.expired
        if is_covered:
            covered[anomaly.name] += 1
        else:
            left.append(anomaly)
    counts = {name: number - covered[name] for name, number in verdict.counts.items() if number > covered[name]}
    verdict = replace(verdict, anomalies=first_of_each(left), counts=counts)
    if not covered:
        return verdict
    if not left and not counts:
        return _decided_by_rest(verdict)
    if verdict.rest is not True and verdict.models and asked and are_allowed(left, counts, asked):
        return _decided_by_rest(verdict)
    return verdict


def _decided_by_rest(verdict: Verdict) -> Verdict:
    """Return the verdict that remains if the user has accepted all anomalies of a checker as known.

    Its validity is ``verdict.rest``, the checker's answer without them. Unless that is True, a note says that they may
    hide others.
    """
    if verdict.rest is True:
        return replace(verdict, valid=True, note="" if verdict.checker in CLIENT_CHECKERS else verdict.note)
    hidden = f"the known anomalies of {verdict.checker} may hide others"
    return replace(verdict, valid=verdict.rest, note="; ".join(filter(None, (verdict.note, hidden))))


def are_allowed(left: Sequence[Anomaly], counts: dict[str, int], asked: Iterable[str]) -> bool:
    """Whether the requested models allow all these anomalies, for example write skew under snapshot isolation."""
    explained = {anomaly.name for anomaly in left}
    return explained >= counts.keys() and all(
        anomaly.rules_out and set(asked).isdisjoint(anomaly.rules_out) for anomaly in left
    )


def first_of_each(anomalies: Sequence[Anomaly]) -> list[Anomaly]:
    """Return as many anomalies of each name as checkers usually explain."""
    seen: Counter[str] = Counter()
    first = []
    for anomaly in anomalies:
        seen[anomaly.name] += 1
        if seen[anomaly.name] <= SHOWN_OF_EACH:
            first.append(anomaly)
    return first
