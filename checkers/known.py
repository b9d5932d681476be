"""Takes accepted anomalies out of the verdict of a run, and leaves everything else in it.

A checker's verdict changes only if ``--known`` and ``--only-new`` cover all its anomalies. Each must have been
compared: a checker counts all, but explains only the first ones. Then ``Verdict.rest`` says what the verdict is without
them. It is unknown if the checker may have missed other anomalies because of them.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence

from msgspec.structs import replace

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.evidence import SHOWN_OF_EACH, merge
from quorumquake.harness.core.known import KnownAnomaly, Recognition
from quorumquake.harness.core.verdict import Anomaly, Verdict, exit_code
from quorumquake.harness.records.results import AcceptedAnomaly, Results


def accept(results: Results, entries: Sequence[KnownAnomaly], shipped: Collection[str] = ()) -> Results:
    """Move the accepted anomalies from ``results.verdicts`` to ``results.known``, and judge the rest.

    Some checkers may still be running. Expired entries cover nothing. ``shipped`` has the ids of the shipped findings
    whose matches are accepted too; each gets an entry only if it has occurred.
    """
    if not entries and not shipped:
        return results
    found = _Matches(entries, shipped)
    verdicts = [_without_known(verdict, results.asked, found) for verdict in results.verdicts]
    for anomaly in results.only_reported():
        found.add(anomaly)
    valid = merge(verdicts)
    if results.stage != "judged" and valid is True:
        valid = "unknown"
    code = int(exit_code(valid, interrupted=results.interrupted))
    return replace(results, valid=valid, exit_code=code, verdicts=verdicts, known=found.entries())


class _Matches:
    """Collects the anomalies of each entry of ``--known``, and of each accepted shipped finding."""

    def __init__(self, entries: Sequence[KnownAnomaly], shipped: Collection[str]) -> None:
        self._of_entries: list[tuple[KnownAnomaly, list[Anomaly]]] = [(entry, []) for entry in entries]
        self._shipped = shipped
        self._of_shipped: dict[Recognition, list[Anomaly]] = {}

    def add(self, anomaly: Anomaly) -> bool:
        """Count an anomaly for each known bug that it matches. Return whether the anomaly is accepted."""
        is_covered = False
        for entry, described in self._of_entries:
            if entry.describes(anomaly.name, anomaly.explanation):
                described.append(anomaly)
                is_covered |= not entry.expired
        if (match := anomaly.recognised) and match.relation == "matches" and match.id in self._shipped:
            self._of_shipped.setdefault(match, []).append(anomaly)
            return True
        return is_covered

    def entries(self) -> list[AcceptedAnomaly]:
        """Return the value of ``Results.known``."""
        return [
            AcceptedAnomaly.of(entry, len(found), [] if entry.expired else found[:SHOWN_OF_EACH])
            for entry, found in self._of_entries
        ] + [
            AcceptedAnomaly.of_shipped(match, len(found), found[:SHOWN_OF_EACH])
            for match, found in self._of_shipped.items()
        ]


def _without_known(verdict: Verdict, asked: Sequence[str], found: _Matches) -> Verdict:
    """Return the verdict without the accepted anomalies, which go to ``found``. ``asked`` has the requested models."""
    if verdict.valid is True:
        return verdict
    left: list[Anomaly] = []
    covered: Counter[str] = Counter()
    for anomaly in verdict.anomalies:
        if found.add(anomaly):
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
    note = "; ".join(filter(None, (verdict.note, hidden)))
    return replace(verdict, valid=verdict.rest, note=note, shortfall=verdict.shortfall or not verdict.note)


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
        if seen[anomaly.name] <= SHOWN_OF_EACH or anomaly.rule:
            first.append(anomaly)
    return first
