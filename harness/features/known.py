"""Known bugs: labels the anomalies that are shipped findings, and applies ``--known`` and ``--only-new``.

``checkers.shipped`` recognises the findings, and ``checkers.known`` decides what the verdict is without them.
"""

from typing import Final

from quorumquake.checkers.known import accept
from quorumquake.checkers.shipped.runs import acceptable_findings, recognise_anomaly
from quorumquake.harness.check.run_record import record_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Section, Workload
from quorumquake.harness.feature import CheckCase, Feature, Features, Stage
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.release_bugs import bugs_section, builds_of

_SECTION: Final = """\
{% for entry in known %}
{% set link, label = entry.entry.link, entry.entry.label %}
<p><b>{% if link.startswith(("https://", "http://")) %}<a href="{{ link }}">{{ label }}</a>{% else %}
{{- link | with_bug_links(results) }}
{%- endif %}</b> ({{ entry.entry.anomaly }}): {{ entry.words(1) }}</p>
<pre class="lines"><span>{{ entry.example }}</span></pre>
{% endfor %}"""
_LABELS: Final = """\
{% for name, match in labels %}
<p>{{ match.sentence_on("The anomaly " ~ name) | with_bug_links(results) }}</p>
{% endfor %}"""


class Known(Feature):
    """Labels the anomalies that match or resemble a shipped finding, and moves accepted ones out of the verdicts."""

    stage = Stage.LAST_WORD
    after = (Feature,)  # it may label and accept the anomalies of all others
    amends_early = True

    def __init__(self, features: Features) -> None:
        super().__init__(features)
        self._shipped: dict[str, tuple[str, ...]] = {}
        if self.spec.only_new:
            self._shipped = acceptable_findings() if self.spec.shipped is None else self.spec.shipped

    def refuse(self, workload: Workload) -> None:
        if self.spec.fail_fast and self.spec.accepted:  # no streaming checker reports a shipped finding
            raise UsageError("--fail-fast does not go together with --known: it would end the run at a known anomaly")

    def amend(self, results: Results, case: CheckCase) -> Results:
        has_findings = results.anomalies() or any(advisory.found for advisory in results.advisories())
        if has_findings and (record := record_of(self.spec, case, results)).versions:
            results = results.with_recognitions(lambda anomaly: recognise_anomaly(anomaly, record, self._shipped))
        return accept(results, self.spec.accepted, self._shipped)


def known_sections(results: Results, folder: RunFolder) -> list[Section]:
    """Return the sections on the known bugs of the run and of its release."""
    sections: list[Section] = []
    if labels := list(
        dict.fromkeys((anomaly.name, anomaly.recognised) for anomaly in results.anomalies() if anomaly.recognised)
    ):
        title, gist = "Known bugs", "these anomalies still count"
        sections.append(Section("shipped", title, gist, _LABELS, {"labels": labels}, "after anomalies", is_open=True))
    if known := [entry for entry in entries_of([results.known]) if entry.covers]:
        title, gist = "Known anomalies", "accepted, so they do not change the verdict"
        sections.append(Section("known", title, gist, _SECTION, {"known": known}, "after anomalies", is_open=True))
    if builds := builds_of(folder):
        sections.append(bugs_section(builds))
    return sections
