"""Chooses the incident and the anomaly with which headline, summary and story all begin."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.incidents.gist import with_gist
from quorumquake.checkers.library.blame import CLIENT_DAMAGE, blames_cluster
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.records.results import Results

# These name a read and the write that it missed. Cycles and wrong totals often only follow from them.
_DIRECT: Final = ("lost-update", "stale-read")


class Leading(NamedTuple):
    """An incident, and the anomaly that shows it best. Each is None if the results have none."""

    incident: Incident | None
    anomaly: Anomaly | None


def leading(results: Results) -> Leading:
    """Return what to report first.

    That is the first incident with an anomaly to explain. On real servers, whose evidence explains direct anomalies
    best, it is the incident's earliest direct one. If only the client library is to blame, it is its first mistake.
    """
    anomalies = results.anomalies()
    is_real = bool(results.cluster) and not parse_cluster(results.cluster).simulated
    proved = [(each, [anomalies[at] for at in each.proof if 0 <= at < len(anomalies)]) for each in results.incidents]
    if is_real and (mistake := _first_mistake(results)):
        owners = (each for each, proof in proved if mistake in proof)
        alike = (each for each in results.incidents if mistake.name in each.anomalies)
        return Leading(next(owners, None) or next(alike, None), mistake)
    if not any(proof for _, proof in proved):
        return Leading(next(iter(results.incidents), None), next(iter(anomalies), None))
    # Checkers explain only their first anomalies, so the largest incident may have none, or only one that was near it.
    proved = [(each, proof) for each, proof in proved if proof]
    own = [(each, _among(each, proof)) for each, proof in proved if each.kind == proved[0][0].kind]
    incident, proof = next(((each, proof) for each, proof in own if proof), proved[0])
    direct = [each for each in proof if is_real and each.name in _DIRECT]
    return Leading(incident, min(direct, key=lambda each: (each.end_ns or math.inf, each.name), default=proof[0]))


def with_leading_first(results: Results) -> Results:
    """Return the results with their leading incident as the first one, for a page that lists them all."""
    first, anomalies = leading(results).incident, results.anomalies()
    ordered = sorted(results.incidents, key=lambda each: each is not first)
    return replace(results, incidents=[with_gist(each, anomalies) for each in ordered])


def _among(incident: Incident, proof: list[Anomaly]) -> list[Anomaly]:
    """Return the anomalies that have one of the incident's operations; all of them if it has no operations."""
    ops = set(incident.ops)
    return [each for each in proof if not ops or not ops.isdisjoint(each.ops)]


def _first_mistake(results: Results) -> Anomaly | None:
    """Return the first mistake of the client library, unless TiKV is to blame too."""
    if any(map(blames_cluster, results.verdicts)):
        return None
    verdicts = sorted(results.verdicts, key=lambda verdict: verdict.valid is not False)
    found = [each for verdict in verdicts if verdict.checker in CLIENT_CHECKERS for each in verdict.anomalies]
    return min(found, key=lambda each: each.name == CLIENT_DAMAGE, default=None)
