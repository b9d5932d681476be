"""The document of a drill. Its page is one file that an operator signs, and that a manager can read."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from quorumquake.harness.config.options import LABELS
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.reports.document.model import (
    Block,
    Bullets,
    Command,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Section,
    Signature,
    Text,
    facts,
    file_link,
    verdict_text,
)
from quorumquake.reports.drill.cases import drill_cases
from quorumquake.reports.drill.detail import report_link
from quorumquake.reports.drill.disasters import disaster_section
from quorumquake.reports.drill.gist import coverage_sentence, loss_sentence, outage_sentence
from quorumquake.reports.drill.lines import Line, general_remarks, lines_of, load_words
from quorumquake.reports.drill.reconciliation import RECONCILIATION
from quorumquake.reports.drill.result import DrillResult
from quorumquake.reports.drill.summary import is_audited, known_losses
from quorumquake.reports.drill.table import SIMULATION, column_meanings, cost_table, remark_notes, row_details

_NOTES: Final = 5  # on the first screen
_BAD_RUNS: Final = 3  # at the top of the page


def drill_document(result: DrillResult) -> Document:
    """Return the verdict, the table and whatever qualifies it."""
    lines = lines_of(result.repeats, result.rows)
    general = [Note("note", remark, lines=3) for remark in general_remarks(result.repeats, result.notes)]
    notes = [*general, *remark_notes(lines)]
    notes[_NOTES:] = [replace(note, level=Level.SUMMARY) for note in notes[_NOTES:]]
    table = cost_table(lines, len(result.repeats), result.limits)
    title = f"What each failure has cost{' in the simulation' if result.is_simulated else ''}"
    blocks = [
        _lead(result, lines),
        *([SIMULATION] if result.is_simulated else []),
        *_verdicts(result),
        *notes[: len(general)],
        Section(title, [table, *notes[len(general) :]], anchor="table"),
        *_tested(result),
        *_files_of_losses(result, lines),
        *_page_sections(result, lines),
    ]
    return Document(
        result.headline,
        result.code,
        blocks,
        cases=drill_cases("drill", result),
        about=["drill", "what each failure costs"],
        report=result.page,
        footer=f"The report has {count(len(notes) - _NOTES, 'more note')}." if notes[_NOTES:] else "",
        has_loss=known_losses(result.repeats).count > 0,
    )


def _lead(result: DrillResult, lines: Sequence[Line]) -> Paragraph:
    is_in_headline = (
        result.code == ExitCode.VALID and is_audited(result.repeats) and not known_losses(result.repeats).count
    )
    return Paragraph(
        [
            Text(f"{loss_sentence(result.repeats)} ", level=Level.SUMMARY if is_in_headline else Level.SCREEN),
            outage_sentence(lines),
            Text(f" {coverage_sentence(lines)} ", level=Level.SUMMARY),
            Text("See the table." if lines else "", link="#table", level=Level.PAGE),
        ],
        lines=4,
    )


def _verdicts(result: DrillResult) -> Iterator[Block]:
    """Yield the worst runs that are not valid, and the limits that do not hold."""
    bad = sorted((run for run in result.repeats if run.verdict != "valid"), key=lambda run: run.verdict != "anomaly")
    for number, run in enumerate(bad[:_BAD_RUNS]):
        seed = f"seed {run.seed}, {run.verdict}: " if result.repeats[1:] else ""
        level = Level.SUMMARY if number else Level.SCREEN
        yield Note("not valid", seed + (run.summary or run.headline), lines=4, level=level)
    yield from (Note("limit", limit.sentence) for limit in result.limits if limit.verdict != "holds")


def _tested(result: DrillResult) -> Iterator[Fact]:
    load = load_words(result.repeats)
    yield from (Fact("limit", limit.sentence) for limit in result.limits if limit.verdict == "holds")
    yield from facts({name: result.facts.get(name, "") for name in LABELS})
    yield Fact("tested", "; ".join(filter(None, (result.tested, load.pop("load", "")))))
    runs = sum(len(repeat.runs) for repeat in result.repeats)
    times = "once" if len(result.repeats) == 1 else f"{len(result.repeats)} times"
    repeats = f"each failure {times}" + (f", in {count(runs, 'run')}" if result.repeats[0].further else "")
    others = {name: fact for name, fact in result.facts.items() if name not in LABELS}
    yield from facts(others | load | {"repeats": repeats}, Level.SUMMARY)


def _files_of_losses(result: DrillResult, lines: Sequence[Line]) -> Iterator[Command]:
    for row in (row for line in lines for row in line.rows[:1]):
        if row.aftermath and row.lost and row.lost.count:
            file = Path(row.aftermath.folder, RECONCILIATION)
            yield Command("losses", str(result.folder / file), file_link(file))


def _page_sections(result: DrillResult, lines: Sequence[Line]) -> Iterator[Section]:
    disasters = disaster_section(lines)
    yield disasters
    if lines:
        deadline = result.settings.get("client.deadline")
        yield column_meanings(
            f"Payments arrived at a fixed rate{f', and gave up after {deadline}' if deadline else ''}. The rows came"
            " one after another. A row can have several faults, also at once, which were repaired before the next"
            f" row{', unless its servers were lost for good' if disasters.blocks else ''}. An unknown figure is not"
            " zero: the drill could not measure it."
        )
    gaps = Bullets(_not_covered(len(result.repeats), has_disasters=bool(disasters.blocks)))
    yield Section("What these figures do not cover", [gaps], anchor="not-covered", level=Level.PAGE)
    date = f" of {result.facts['date']}" if "date" in result.facts else ""
    subject = Paragraph(f"On this result{date}: {result.headline}.", is_caption=True)
    yield Section("Decision", [subject, Signature(["Accepted", "Not accepted"])], anchor="approval", level=Level.PAGE)
    yield from row_details(lines, result.repeats)
    runs = [
        [verdict_text(run.verdict), " ", Text(f"seed {run.seed}", link=report_link(run)), f": {run.headline}"]
        for repeat in result.repeats
        for run in repeat.runs
    ]
    for title, gist, blocks in (
        ("Runs", "the verdict of the checkers on each, and its report", [Bullets(runs)]),
        ("Settings", "the options and timers that shape the figures", facts(result.settings)),
    ):
        yield Section(title, blocks, anchor=title.lower(), gist=gist, fold="closed", level=Level.PAGE)


def _not_covered(repeats: int, *, has_disasters: bool) -> list[str]:
    recoveries = "" if has_disasters else "; a forced recovery, and a restore from a backup"
    chance = "Chance. Each failure came once, and the next time can be slower."
    rare = "Rare cases. The next time can be slower than all these runs."
    return [
        "Other hardware, settings, loads or amounts of data. A cluster with more regions can take longer to fail over.",
        f"Failures, and combinations of failures, that no row of the table has{recoveries}.",
        "Your application, load balancers, and TiDB if the tested cluster had none. Their retries add to an outage.",
        "The time that people need to notice and repair a failure.",
        f"{chance if repeats < 2 else rare} A drill without a loss does not prove that none can happen.",
    ]
