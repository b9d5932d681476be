"""The outcome of a run as a document. Its page has the same warnings and sections, beside parts of its own."""

import contextlib
from collections.abc import Iterator, Sequence

from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.history.kept_data import read_kept_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Command, Document, Level, Note, Paragraph, Section
from quorumquake.reports.document.screen import REST
from quorumquake.reports.run.anomaly_text import anomaly_blocks
from quorumquake.reports.run.facts import detail_facts, load_facts, scope_facts, server_facts, service_facts
from quorumquake.reports.run.notes import finding_notes, incident_notes, reason_notes, warning_notes
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.summary import beside_story, leads, story_entries
from quorumquake.reports.words.blame import origin_words
from quorumquake.reports.words.reach import missed_line
from quorumquake.reports.words.release_bugs import KNOWN_BUGS, bugs_line, builds_of
from quorumquake.reports.words.verdicts import headline, left_out_words, summary


def run_document(
    results: Results,
    seen: Overview,
    folder: RunFolder,
    *,
    details: bool = False,
    story: Story | None = None,
    replay_options: Sequence[str] = (),
    untested: Sequence[str] = (),
    is_report_stale: bool = False,
) -> Document:
    """Return the outcome of a run. With ``details``, the whole proof replaces the notes on its leading incident.

    ``untested`` has phrases on what its plan has left out. If the report is missing, the document has the command that
    writes it. It names no report for results that were not stored (``is_report_stale``).
    """
    results = beside_story(results, story)
    has_report = folder.report.exists() and not is_report_stale
    blocks: list[Block] = [
        *(_whole_outcome(results, seen, story, has_report=has_report) if details else _brief_outcome(results, story)),
        *warning_notes(results, seen),
        Note(KNOWN_BUGS, bugs_line(builds_of(folder))),
        *load_facts(results, seen, folder, details=details),
        *service_facts(results, seen),
        *server_facts(results),
    ]
    if details:
        blocks += detail_facts(results, seen, folder)
    elif results.valid is True:
        blocks += scope_facts(results, untested)
    blocks += added_sections(results, folder, seen)
    if not is_report_stale:
        blocks.append(Command("report", str(folder.report) if has_report else command_text("report", str(folder.path))))
    blocks += _commands(results, folder, replay_options)
    return Document(headline(results), ExitCode(results.exit_code), blocks, footer=REST)


def added_sections(results: Results, folder: RunFolder, seen: Overview) -> list[Section]:
    """Return what the capabilities add to the outcome of a run."""
    return [section for sections in declared("sections") for section in sections(results, folder, seen)]


def _brief_outcome(results: Results, story: Story | None) -> Iterator[Note]:
    if results.anomalies() and results.valid is not True:
        yield from incident_notes(results, story)
    if results.valid == "unknown":
        yield from reason_notes(results)
    yield from finding_notes(results)
    yield Note("origin", origin_words(results).strip(), lines=3)


def _whole_outcome(results: Results, seen: Overview, story: Story | None, *, has_report: bool) -> Iterator[Block]:
    sentences = [
        summary(results, seen, names_faults=False),  # a fact names the faults
        left_out_words(results.left_out or ()),
        missed_line(results),
    ]
    yield Paragraph(" ".join(filter(None, sentences)))
    if story and story.has_evidence:
        yield Section("", [Note(name, text) for name, text in story_entries(story)])
    yield from anomaly_blocks(results, "the report explains" if has_report else "", has_story=leads(story, results))


def _commands(results: Results, folder: RunFolder, replay_options: Sequence[str]) -> Iterator[Command]:
    run, level = str(folder.path), Level.DETAILS if results.valid is True else Level.SCREEN
    yield Command("run", run, level=Level.DETAILS)
    yield Command("replay", command_text("replay", run, *replay_options), level=level)
    with contextlib.suppress(UsageError):  # the section on the data says that its index is damaged
        if (kept := read_kept_data(folder)) and not kept.why_not:
            yield Command("kept data", kept.restore_command(run), level=level)
