"""The document of ``quorumquake isolation``: what each level promises, and which anomalies it has shown."""

from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.reports.document.model import (
    Block,
    Code,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Row,
    Section,
    Table,
    Text,
    file_link,
    verdict_text,
)
from quorumquake.reports.isolation.result import (
    BROKEN,
    FOUND,
    NOT_FOUND,
    NOT_TESTED,
    UNKNOWN,
    Example,
    LevelRow,
    PredicateRow,
    Survey,
)
from quorumquake.reports.words.models import CLAIMS

_METHOD: Final = (
    "Clients ran concurrent transactions at each level, with plain reads. A level can keep its guarantee and still "
    "permit anomalies. A longer test may find rarer anomalies."
)
_OF_PREDICATES: Final = (
    "In each try, two transactions search and change rows through a secondary index, in a fixed order."
)


def survey_document(survey: Survey, about: Mapping[str, str]) -> Document:
    """Return the tables, and a section on each level. ``about`` has the facts of ``reports/words/run_facts.py``."""
    reasons = dict.fromkeys(predicate.reason for row in survey.levels for predicate in row.predicates)
    blocks = [
        *(_section(row, is_default=row.level == survey.default_level) for row in survey.levels),
        Paragraph(_METHOD),
        _table_of_levels(survey),
        _table_of_predicates(survey),
        *(Note(NOT_TESTED, reason) for reason in reasons),
    ]
    header = ["isolation levels", survey.url, f"seed {survey.seed}", *(f"{name}: {about[name]}" for name in about)]
    return Document(_headline(survey), ExitCode(survey.exit_code), blocks, about=header, report=survey.report)


def _headline(survey: Survey) -> str:
    """Return a line about the worst verdict."""
    untested = [predicate.result == NOT_TESTED for row in survey.levels for predicate in row.predicates]
    gap = ""
    if any(untested):
        gap = "; predicates were not tested" if all(untested) else "; predicates were not fully tested"
    if broken := [row.level for row in survey.levels if row.verdict == BROKEN]:
        return f"{survey.server} broke its guarantee at {listed(broken)}{gap}"
    if unknown := [row.level for row in survey.levels if row.verdict == UNKNOWN]:
        return f"{survey.server} has no verdict at {listed(unknown)}{gap}"
    promise = "its assumed guarantee" if survey.levels[0].assumed else "its guarantee"
    return f"{survey.server} kept {promise} at each tested level{gap}"


def _held_words(row: LevelRow) -> str:
    """Say which models held at a level: ``serializable held in 20,000 transactions``."""
    if row.verdict == UNKNOWN and not row.held:
        return "unknown"
    return f"{listed(row.held) or 'no model'} held in {count(row.transactions, 'transaction')}"


def _standing(level: LevelRow, *, permitted: bool) -> str:
    """Rate an anomaly at a level: ``permitted``, ``FORBIDDEN``, or ``unexpected`` if the claim is only assumed."""
    if permitted:
        return "permitted"
    return "unexpected" if level.assumed else "FORBIDDEN"


def _predicate_words(level: LevelRow, row: PredicateRow) -> str:
    """Say how the trials of an anomaly ended: ``found, permitted``, ``not found in 4 tries`` or ``not tested``."""
    if row.result == FOUND:
        return f"found, {_standing(level, permitted=row.permitted)}"
    return f"not found in {count(row.tries, 'try', 'tries')}" if row.result == NOT_FOUND else NOT_TESTED


def _table_of_levels(survey: Survey) -> Table:
    rows = []
    for row in survey.levels:
        default = Text("the default" if row.level == survey.default_level else "", is_aside=True)
        promise = [verdict_text(row.verdict), Text(row.promise, is_aside=True, level=Level.PAGE)]
        anomalies = [
            Text(
                anomaly.heading + ("" if anomaly is row.anomalies[-1] else ", "),
                mark="" if anomaly.permitted else "bad",
            )
            for anomaly in row.anomalies
        ]
        rows.append(Row([[_link_to(row), default], promise, _held_words(row), anomalies or "none found"]))
    return Table(["level", "guarantee", "strongest models", "anomalies"], rows)


def _table_of_predicates(survey: Survey) -> Table:
    rows = []
    for row in survey.levels:
        for predicate in row.predicates:
            mark = "bad" if predicate.is_breach else "unsure" if predicate.reason else ""
            result = Text(_predicate_words(row, predicate), mark=mark)
            rows.append(Row([_link_to(row), f"{predicate.heading.lower()} ({predicate.name})", result]))
    return Table(["level", "anomaly on predicates", "result"], rows, caption=Text(_OF_PREDICATES, level=Level.PAGE))


def _link_to(row: LevelRow) -> Text:
    return Text(row.level, link=f"#{row.level}")


def _section(row: LevelRow, *, is_default: bool) -> Section:
    links = {f"report of {PurePath(run).parts[1]}": f"{run}/{REPORT}" for run in row.runs}
    if evidence := row.predicates[0].evidence:
        links["all tries on predicates"] = evidence
    blocks = [
        Fact("guarantee", [f"{row.promise} Required: {row.claim}.", Text(f" {CLAIMS[row.claim]}", level=Level.PAGE)]),
        Fact("result", _held_words(row)),
        Fact(row.verdict, row.reason),
        *(Fact("sources", Text(source, link=source), level=Level.PAGE) for source in row.sources),
        *(Fact("evidence", Text(name, link=file_link(path)), level=Level.PAGE) for name, path in links.items()),
        *_examples(row),
    ]
    return Section(f"{row.level} (the default)" if is_default else row.level, blocks, anchor=row.level)


def _examples(row: LevelRow) -> Iterator[Block]:
    """Yield an example of each anomaly of a level. The page also has its transactions or statements."""
    for anomaly in row.anomalies:
        yield _example(row, anomaly)
        indices = Paragraph(f"Indices in {anomaly.run}/history.jsonl", is_caption=True)
        yield Section(
            "The whole transactions", [Paragraph(anomaly.explanation), indices], fold="closed", level=Level.PAGE
        )
    for predicate in row.predicates:
        if predicate.result == FOUND:
            yield _example(row, predicate)
            yield Section("The statements", [Code(list(_statements(predicate)))], fold="closed", level=Level.PAGE)


def _example(row: LevelRow, found: Example | PredicateRow) -> Note:
    heading = Text(found.heading, mark="" if found.permitted else "bad")
    return Note(_standing(row, permitted=found.permitted), [heading, f": {found.example}"])


def _statements(predicate: PredicateRow) -> Iterator[str]:
    for step in predicate.steps:
        rows = "; ".join(f"id {key}, marked {marked}" for key, marked in step.rows or ()) or "no rows"
        yield f"T{step.transaction}  {step.statement}" + ("" if step.rows is None else f"  -- {rows}")
