"""Names the known bugs that a finding matches or resembles, so that the user files no duplicate."""

from collections.abc import Iterable

from quorumquake.harness.core.text import printable
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.reports.words.known_matches import LONGEST_EXAMPLE


def known_sentences(anomalies: Iterable[Anomaly]) -> list[str]:
    """Return a sentence with the link for each known bug that these anomalies match or resemble."""
    sentences = (
        anomaly.recognised.sentence_on(
            f"The broken rule {anomaly.rule}" if anomaly.rule else f"The anomaly {anomaly.name}"
        )
        for anomaly in anomalies
        if anomaly.recognised
    )
    return [printable(sentence, LONGEST_EXAMPLE) for sentence in dict.fromkeys(sentences)]


def known_advice(anomalies: list[Anomaly]) -> list[str]:
    """Return the sentences on the known bugs, and the advice to read about each bug before filing an issue."""
    links = dict.fromkeys(printable(anomaly.recognised.link, 200) for anomaly in anomalies if anomaly.recognised)
    return [*known_sentences(anomalies), *map(_advice_on, links)]


def _advice_on(link: str) -> str:
    if link.startswith("https://"):
        return f"look at {link} first: if it is open and shows your bug, add your evidence there, and file no new issue"
    return f"look at {link} first: we know no upstream report, so if it shows your bug, send that finding's page too"
