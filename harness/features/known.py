"""``--known``: accepted anomalies do not fail a run. ``checkers.known`` decides which ones an entry covers."""

from __future__ import annotations

from typing import Final

from quorumquake.checkers.known import accept
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Section, Workload
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.feature import CheckCase, Feature, Settings
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.known import entries_of

_SECTION: Final = """\
{% for entry in known %}
{% set link, label = entry.entry.link, entry.entry.label %}
<p><b>{% if link.startswith(("https://", "http://")) %}<a href="{{ link }}">{{ label }}</a>{% else %}{{ link }}
{%- endif %}</b> ({{ entry.entry.anomaly }}): {{ entry.words(1) }}</p>
<pre class="lines"><span>{{ entry.example }}</span></pre>
{% endfor %}"""


class Known(Feature):
    """Moves the accepted anomalies out of the verdicts, and shows them apart."""

    amends_early = True

    def __init__(self, spec: RunSpec, settings: Settings) -> None:
        super().__init__(spec, settings)
        settings.explained = frozenset(entry.anomaly for entry in spec.accepted)

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(spec.accepted)

    def refuse(self, workload: Workload) -> None:
        if self.spec.fail_fast:
            raise UsageError("--fail-fast does not go together with --known: it would end the run at a known anomaly")

    def amend(self, results: Results, case: CheckCase) -> Results:
        return accept(results, self.spec.accepted)

    @staticmethod
    def sections(results: Results, folder: RunFolder) -> list[Section]:
        known = [entry for entry in entries_of([results.known]) if entry.covers]
        gist = "accepted, so they do not change the verdict"
        section = Section("known", "Known anomalies", gist, _SECTION, {"known": known}, "after anomalies", is_open=True)
        return [section] if known else []
