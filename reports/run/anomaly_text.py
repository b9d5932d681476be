"""The anomalies of a run or a history in full, as text for a terminal."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.text import (
    count,
    instant,
    lower_first,
    printable,
)
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.history.panic_words import split_backtrace
from quorumquake.harness.records.results import Results
from quorumquake.reports.rules.section import rule_heading, rule_remarks, rule_sentence
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.summary import story_entries
from quorumquake.reports.terminal.text_page import MARGIN, Page
from quorumquake.reports.upgrade.words import anomaly_words
from quorumquake.reports.words.faults import in_force_words
from quorumquake.reports.words.leading import leading
from quorumquake.reports.words.verdicts import (
    anomaly_counts,
    describe_anomaly,
    incident_words,
    leading_anomaly,
    split_explanation,
)

LONGEST_TEXT: Final = 4_000  # characters of an explanation
LONGEST_NOTE: Final = 600  # characters of a warning or a checker's note
_INCIDENTS: Final = 4  # the most incidents that are listed after the leading one
_EDGES: Final = 8  # of a cycle that are shown
_PLACES: Final = 4  # anomalies of one name whose operations are listed
_LISTED_OPS: Final = 8  # operations of one anomaly that are listed


def add_story(page: Page, story: Story | None) -> None:
    """Add the short form of a story, if it has more evidence than the history."""
    if story and story.has_evidence:
        page.blank()
        for name, text in story_entries(story):
            page.entry(name, printable(text, LONGEST_TEXT))


def add_anomalies(page: Page, results: Results, elsewhere: str, *, has_story: bool = False) -> None:
    """Explain the leading anomaly and list the operations of the others, which are explained ``elsewhere``.

    With ``has_story``, a story above has introduced that anomaly, and has named the faults that matter.
    """
    found = results.anomalies()
    if all(anomaly.rule for anomaly in found):  # broken rules have their own entries
        return
    page.blank()
    first = leading_anomaly(results)
    if has_story:
        page.add("The proof:")
    elif incident_words(results):
        title = "An anomaly of this incident" if results.incidents[0].proof else "The first anomaly"
        page.add(f"{title}: {lower_first(describe_anomaly(first.name)[0])}")
    _add_explanation(page, first)
    page.add("" if has_story else in_force_words(first), indent=2)
    page.add(anomaly_words(first, results), indent=2)
    _add_other_incidents(page, results.incidents[1:] if leading(results).incident else results.incidents)
    if len(found) == 1:
        return
    page.blank()
    more = f" ({elsewhere} {len(found)} of {sum(results.counts().values()):,})" if elsewhere else ""
    page.add(f"All anomalies, by the indices of their operations{more}:")
    for name, number in results.counts().items():
        places = [_place(anomaly) for anomaly in found if anomaly.name == name and anomaly.ops][:_PLACES]
        if 0 < len(places) < number:
            places.append("...")
        where = f": {'; '.join(places)}" if places else ""
        page.add(f"{anomaly_counts({name: number})}{where}", indent=2)


def _place(anomaly: Anomaly) -> str:
    ops = " ".join(map(str, anomaly.ops[:_LISTED_OPS]))
    if len(anomaly.ops) > _LISTED_OPS:
        ops += " ..."
    return f"{ops} in epoch {anomaly.epoch}" if isinstance(anomaly.epoch, int) else ops


def _add_other_incidents(page: Page, others: Sequence[Incident]) -> None:
    if others:
        page.blank()
        page.add("Other incidents:")
    for incident in others[:_INCIDENTS]:
        page.add(printable(incident.sentence, LONGEST_NOTE), indent=2)
    if len(others) > _INCIDENTS:
        page.add(f"and {len(others) - _INCIDENTS} more", indent=2)


def _add_explanation(page: Page, anomaly: Anomaly) -> None:
    intro, conclusion = split_explanation(anomaly)
    intro, backtrace = split_backtrace(intro)
    page.add(printable(intro, LONGEST_TEXT), indent=2)
    for frame in backtrace:
        page.add(printable(frame, LONGEST_NOTE), indent=4)
    for edge in anomaly.cycle[:_EDGES]:
        page.add(f"[{printable(edge.label, 12)}] {printable(edge.why, LONGEST_NOTE)}", indent=4)
    if len(anomaly.cycle) > _EDGES:
        page.add(f"and {count(len(anomaly.cycle) - _EDGES, 'more edge')}", indent=4)
    page.add(printable(conclusion, LONGEST_TEXT), indent=2)


def add_broken_rules(page: Page, results: Results) -> None:
    """Add the first breach of each broken rule with its messages, unless the rule is accepted."""
    accepted = {anomaly.rule for anomaly in results.accepted()}
    for broken in (rule for rule in results.broken_rules() if rule.label not in accepted):
        first = broken.breaches[0]
        page.entry("rule", f"{rule_heading(broken)}. {rule_sentence(broken)}")
        page.add(printable(" ".join([first.explanation, *rule_remarks(broken)]), LONGEST_TEXT), indent=MARGIN)
        if first.messages:
            page.table([(instant(message.time_ns).rjust(MARGIN - 3), message.text) for message in first.messages])
        page.blank()
