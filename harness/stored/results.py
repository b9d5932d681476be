"""``results.json`` of a run or an epoch. Its ``schema_version`` stays 1, so that older releases read it too."""

from typing import Final

import msgspec

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.harness.core.credentials import without_queries
from quorumquake.harness.records.drill.table import DRILL_CHECKER
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.formats import Content, Format, Step
from quorumquake.harness.stored.sentences import doubts_in, facts_of_anomaly, stores_named_in

_FAILURE_KINDS: Final = frozendict({
    "the run ended before its time limit": "early-stop",
    "the run gave up its final reads": "early-stop",
    "these faults could not be undone": "faults-left",
})


def _add_facts(results: Content) -> None:
    """Releases up to 0.5.0 stored only the sentence of an anomaly."""
    for holder in (*results.get("verdicts", ()), *results.get("known", ())):
        for anomaly in holder.get("anomalies", ()):
            if facts := facts_of_anomaly(anomaly["name"], anomaly["explanation"], anomaly["ops"]):
                anomaly["facts"] = facts


def _describe_incidents(results: Content) -> None:
    """In releases up to 0.6.0, the sentence of some incidents was only the definition of their anomaly."""
    definitions = {description.sentence: name for name, description in ANOMALIES.items()}
    for incident in results.get("incidents", ()):
        if name := definitions.get(incident["sentence"]):
            anomalies = msgspec.convert(results, Results, str_keys=True).anomalies()
            proof = [anomalies[place] for place in incident.get("proof", ()) if 0 <= place < len(anomalies)]
            if proof and proof[0].name == name:
                incident["details"] = [incident["sentence"], *incident.get("details", ())]
                incident["sentence"] = gist_sentence(proof[0])


def _remove_queries(results: Content) -> None:
    """Releases up to 0.6.0 quoted the query of an HTTP request, which can have a credential."""
    for verdict in results.get("verdicts", ()):
        verdict["note"] = without_queries(verdict.get("note", ""))


def _flag_slow_harness(results: Content) -> None:
    """In releases up to 0.7.0, only a remark on a drill's row said that the harness was a limit."""
    for verdict in results.get("verdicts", ()):
        table = verdict.get("details", {}).get("table", {}) if verdict["checker"] == DRILL_CHECKER else {}
        for row in table.get("rows", ()):
            if any(remark.startswith("The harness was a limit") for remark in row.get("remarks", ())):
                row["is_harness_limit"] = True


def _classify_sentences(results: Content) -> None:
    """In releases up to 0.7.0, some facts of the run, its verdicts and its incidents were only in their sentences."""
    for start, kind in _FAILURE_KINDS.items():
        if results.get("failure", "").startswith(start):
            results.setdefault("failure_kind", kind)
    if "The history has changed since the run recorded it." in results.get("warnings", ()):
        results["history_changed"] = True
    for verdict in results.get("verdicts", ()):
        verdict.setdefault("doubts", doubts_in(verdict.get("note", "")))
    for incident in results.get("incidents", ()):
        if incident["kind"] == "stale-reads" and (named := stores_named_in(incident["sentence"])):
            incident.setdefault("named", named)


RESULTS_FILE: Final = Format(
    "the result of a run",
    Step(1, _add_facts, unless="has_facts"),
    Step(2, _describe_incidents),
    Step(3, _remove_queries),
    Step(4, _flag_slow_harness),
    Step(5, _classify_sentences),
)
