"""Known bugs: labels the anomalies that are shipped findings, and applies ``--known`` and ``--only-new``.

``checkers.shipped`` recognises the findings, and ``checkers.known`` decides what the verdict is without them.
"""

from quorumquake.checkers.known import accept
from quorumquake.checkers.shipped.runs import acceptable_findings, recognise_anomaly
from quorumquake.harness.check.run_record import record_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.feature import CheckCase, Feature, Features, Stage
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Paragraph, Section, Text, folded
from quorumquake.reports.sections.release_bugs import bugs_section
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.release_bugs import builds_of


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


def known_sections(results: Results, folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the sections on the known bugs of the run and of its release."""
    matches = dict.fromkeys(
        anomaly.recognised.sentence_on(f"The anomaly {anomaly.name}")
        for anomaly in results.anomalies()
        if anomaly.recognised
    )
    accepted: list[Block] = []
    for known in entries_of([results.known]):
        if known.covers:
            entry = known.entry
            name = Text(entry.label, link=entry.link) if entry.link.startswith(("https://", "http://")) else entry.link
            accepted += [
                Paragraph([name, f" ({entry.anomaly}): {known.words(1)}"]),
                Paragraph(known.example, is_caption=True),
            ]
    builds = builds_of(folder)
    return [
        folded("shipped", "Known bugs", "these anomalies still count", list(map(Paragraph, matches)), is_open=True),
        folded("known", "Known anomalies", "accepted, so they do not change the verdict", accepted, is_open=True),
        *([bugs_section(builds)] if builds else []),
    ]
