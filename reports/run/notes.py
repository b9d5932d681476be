"""The notes below the verdict of a run: its leading incident, its findings, and what qualifies the verdict."""

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.incidents.gist import after_gist
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.panic_words import split_backtrace
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.findings import known_notes
from quorumquake.reports.document.lists import first_names
from quorumquake.reports.document.model import Note
from quorumquake.reports.run.warnings import warnings_of
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.summary import leads, story_entries
from quorumquake.reports.upgrade.words import anomaly_words
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.advisory import reported_notice
from quorumquake.reports.words.faults import in_force_words
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.leading import leading
from quorumquake.reports.words.verdicts import (
    coincidence_words,
    incident_sentences,
    incident_words,
    leading_anomaly,
    note_of,
)

_BESIDE_PANIC: Final = re.compile(r'^.*?\[FATAL\] (?:\[[\w.]+:\d+\] )?|\[context="[^"]*"\] ')
_PANIC: Final = 270  # characters, or four lines; a server may append a dump of its state


def incident_notes(results: Results, story: Story | None) -> Iterator[Note]:
    """Yield the details of the leading incident that the headline omits. Take them from the story if there is one."""
    incident, anomaly = leading(results).incident, leading_anomaly(results)
    if story and leads(story, results):
        entries = {name: text for name, text in story_entries(story) if name}
        if story.crash:  # the headline has the story's sentence
            yield Note("message", printable(_BESIDE_PANIC.sub("", story.crash.panic), _PANIC))
            del entries["finding"]
        yield from (Note(name, text, lines=3) for name, text in entries.items())
    elif incident and incident_words(results):
        yield Note("incident", " ".join(incident_sentences(results)), lines=5)
        yield Note("context", coincidence_words(incident), lines=3)
    else:
        yield Note("incident", split_backtrace(after_gist(anomaly))[0], lines=6)
        yield Note("context", in_force_words(anomaly), lines=3)
    yield Note("upgrade", anomaly_words(anomaly, results))


def reason_notes(results: Results) -> Iterator[Note]:
    """Yield why the verdict is unknown, and what to do."""
    reasons = [
        reason
        for verdict in results.verdicts
        if verdict.valid == "unknown"
        for reason in _reasons_of(verdict.checker, note_of(verdict))
    ]
    yield from (Note("why", reason, lines=3) for reason in reasons or ["no checker reached a verdict"])
    blames_client = any(verdict.checker in CLIENT_CHECKERS and verdict.counts for verdict in results.verdicts)
    for advice in advice_on(results.doubts(), blames_client=blames_client, is_interrupted=results.interrupted):
        yield Note("next", advice)


def _reasons_of(checker: str, note: str) -> list[str]:
    if checker == Coverage.name and note:
        return note.split("; ")
    return [f"{checker}: {note}" if note else f"the checker {checker} reached no verdict"]


def finding_notes(results: Results) -> Iterator[Note]:
    """Yield each kind of anomaly, each finding that is only reported, and each accepted bug."""
    label = "tolerated" if results.valid is True else "found"  # by the promised model, or by --client-anomalies
    recognised = Counter((anomaly.name, anomaly.recognised) for anomaly in results.anomalies() if anomaly.recognised)
    matched = Counter[str]()
    for (name, match), number in recognised.items():
        yield Note(label, f"{number:,} {name}; this {match.brief}")
        matched[name] += number
    others = [f"{total - matched[name]:,} {name}" for name, total in results.counts().items() if total > matched[name]]
    yield Note(label, first_names(others, "also " if recognised else ""))
    yield from (Note("reported", reported_notice(finding, results), lines=2) for finding in results.only_reported())
    yield from known_notes([entry for entry in entries_of([results.known]) if not entry.problem()])


def warning_notes(results: Results, seen: Overview) -> Iterator[Note]:
    """Yield everything else that qualifies the verdict. The screen and the page have the same warnings."""
    yield Note("stopped" if results.stopped_early else "error", results.failure)
    if results.interrupted:
        yield Note("warning", "The run was interrupted; the verdict covers what it recorded.")
    yield from (Note("warning", entry.warning()) for entry in entries_of([results.known]))
    if any(fault.exceeds_assumptions for fault in seen.faults):  # the results of an unchecked run lack this
        results = replace(results, exceeds_assumptions=True)
    yield from (Note(warning.name, warning.text, lines=4) for warning in warnings_of(results))
