"""Chooses the incident and the anomaly with which headline, summary and story all begin."""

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

    The first incident that has an explained anomaly leads. On real servers, its earliest ``_DIRECT`` anomaly is
    preferred, because their evidence explains these best. If only the client library is to blame, its first mistake
    leads.
    """
    anomalies = results.anomalies()
    is_real = bool(results.cluster) and not parse_cluster(results.cluster).simulated
    proved = [
        (incident, [anomalies[at] for at in incident.proof if 0 <= at < len(anomalies)])
        for incident in results.incidents
    ]
    if is_real and (mistake := _first_mistake(results)):
        owners = (incident for incident, proof in proved if mistake in proof)
        alike = (incident for incident in results.incidents if mistake.name in incident.anomalies)
        return Leading(next(owners, None) or next(alike, None), mistake)
    if not any(proof for _, proof in proved):
        return Leading(next(iter(results.incidents), None), next(iter(anomalies), None))
    # Checkers explain only their first anomalies, so the largest incident may have none, or only one that was near it.
    proved = [(incident, proof) for incident, proof in proved if proof]
    own = [
        (incident, _sharing_operations(incident, proof))
        for incident, proof in proved
        if incident.kind == proved[0][0].kind
    ]
    incident, proof = next(((incident, proof) for incident, proof in own if proof), proved[0])
    direct = [anomaly for anomaly in proof if is_real and anomaly.name in _DIRECT]
    return Leading(
        incident, min(direct, key=lambda anomaly: (anomaly.end_ns or math.inf, anomaly.name), default=proof[0])
    )


def with_leading_first(results: Results) -> Results:
    """Return the results with their leading incident as the first one, for a page that lists them all."""
    first, anomalies = leading(results).incident, results.anomalies()
    ordered = sorted(results.incidents, key=lambda incident: incident is not first)
    return replace(results, incidents=[with_gist(incident, anomalies) for incident in ordered])


def _sharing_operations(incident: Incident, proof: list[Anomaly]) -> list[Anomaly]:
    """Return the anomalies that have one of the incident's operations; all of them if it has no operations."""
    ops = set(incident.ops)
    return [anomaly for anomaly in proof if not ops or not ops.isdisjoint(anomaly.ops)]


def _first_mistake(results: Results) -> Anomaly | None:
    """Return the first mistake of the client library, unless TiKV is to blame too."""
    if any(map(blames_cluster, results.verdicts)):
        return None
    verdicts = sorted(results.verdicts, key=lambda verdict: verdict.valid is not False)
    found = [anomaly for verdict in verdicts if verdict.checker in CLIENT_CHECKERS for anomaly in verdict.anomalies]
    return min(found, key=lambda anomaly: anomaly.name == CLIENT_DAMAGE, default=None)
