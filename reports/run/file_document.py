"""The outcome of the check of a history file, as a document."""

import shlex
from collections.abc import Mapping

from quorumquake.checkers.models import weakest_broken
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import either, listed, lower_first, printable
from quorumquake.harness.core.verdict import Validity
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Command, Document, Fact, Note, Paragraph, Row, Table, facts
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.run.anomaly_text import anomaly_blocks
from quorumquake.reports.run.facts import checker_facts
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.leading import with_leading_first
from quorumquake.reports.words.model_table import ORDERS, SQL, boundary_words, register_cells, transaction_rows
from quorumquake.reports.words.verdicts import (
    assumption_words,
    describe_anomaly,
    incident_summary,
    incident_words,
    reading_words,
)


def file_text(file: str, results: Results, outcomes: tuple[int, int, int] | None = None) -> str:
    """Return the outcome of the check of a history file. ``outcomes`` counts its ok, fail and info operations."""
    results = with_leading_first(results)
    blocks: list[Block] = [
        Paragraph(incident_summary(results) if incident_words(results) else ""),
        *anomaly_blocks(results, "--format json explains"),
        _model_table(results.models),
    ]
    for entry in entries_of([results.known]):
        if entry.covers:
            blocks += [Note("known", f"{entry.name}: {entry.words(1)}"), Note("", entry.example)]
        blocks.append(Note("warning", entry.warning()))
    blocks += [Note("warning", warning) for warning in results.warnings]
    blocks += facts({**boundary_words(results.models), "read": reading_words(results)})
    if results.reading and results.reading.columns:
        blocks.append(Command("columns", f"--columns {shlex.quote(results.reading.columns)}"))
    if outcomes is not None:
        ok, fail, info = outcomes
        blocks.append(Fact("operations", f"{sum(outcomes):,}: {ok:,} ok, {fail:,} fail, {info:,} info"))
    blocks += checker_facts(results)
    document = Document(f"{printable(file, 500)}: {_file_headline(results)}", ExitCode(results.exit_code), blocks)
    return f"{screen_text(document)}\n"


def _model_table(models: Mapping[str, Validity]) -> Table:
    """Return the verdicts on consistency models. The table is empty if no model was decided."""
    levels = transaction_rows(models)
    if rows := [Row([level, *(cell.state for cell in cells), SQL.get(level, "")]) for level, cells in levels]:
        return Table(["model", *ORDERS, "in SQL"], rows)
    return Table(["model", "verdict"], list(map(Row, register_cells(models))))


def _file_headline(results: Results) -> str:
    what = f"{results.kind or results.workload} history".lstrip()
    asked = listed(results.asked)
    if results.valid is True:
        beyond = weakest_broken(results.models)
        but = f", but not {either(beyond)}" if beyond else ""
        return f"{what}, {asked or 'no anomaly found'}{but}{assumption_words(results)}"
    if results.valid == "unknown":
        return f"{what}, {f'{asked}: ' if asked else ''}unknown"
    broken = [model for model in results.asked if results.models.get(model) is False]
    headings = dict.fromkeys(lower_first(describe_anomaly(anomaly.name)[0]) for anomaly in results.anomalies())
    if not broken:
        return f"{what}, anomalies found: {incident_words(results) or listed(list(headings))}"
    missing = f"not {either(broken)}"
    why = incident_words(results) or next(iter(headings), missing)
    return f"{what}, {missing}" if why == missing else f"{what}, {missing}: {why}"
