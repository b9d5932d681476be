"""The report's section on schema changes: their kinds, and the states of their jobs that met reads and writes."""

from quorumquake.checkers.schema.checker import KindTally, Tally
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.schema.entries import SCHEMA
from quorumquake.reports.document.model import Block, Level, Paragraph, Row, Section, Table
from quorumquake.reports.statistics.overview import Overview


def schema_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section, if the run had episodes."""
    tally = convert_or(results.details_of(SCHEMA), Tally, Tally())
    if not tally.episodes:
        return []
    kinds = sorted(tally.kinds.items())
    load = f"The episodes had {count(tally.commits, 'commit')} and {count(tally.reads, 'read')}."
    backfills = listed([f"{number:,} by {printable(way)}" for way, number in sorted(tally.backfills.items())])
    states = [
        Row([printable(name), printable(state), f"{met.reads:,}", f"{met.writes:,}", f"{met.faults:,}"])
        for name, kind in kinds
        for state, met in kind.states.items()
    ]
    blocks: list[Block] = [
        Paragraph(f"{tally.summary()}."),
        Paragraph(f"{load} Backfills: {backfills or 'none'}.", level=Level.SUMMARY),
        Table(
            ["change", "outcomes", "states that met reads and writes"],
            [Row([printable(name), _outcomes(kind), printable(", ".join(kind.met)) or "none"]) for name, kind in kinds],
            level=Level.SUMMARY,
        ),
        Table(
            ["change", "state", "reads", "committed writes", "faults"],
            states,
            figures=[2, 3, 4],
            caption="A statement counts if the job was seen in this state before it began and after it ended.",
            level=Level.PAGE,
        ),
    ]
    return [Section("Schema changes", blocks, anchor=SCHEMA)]


def _outcomes(kind: KindTally) -> str:
    return ", ".join(f"{number:,} {printable(outcome)}" for outcome, number in sorted(kind.outcomes.items()))
