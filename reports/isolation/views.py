"""The table of isolation levels, on the terminal and as a page."""

from collections.abc import Mapping
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, listed
from quorumquake.reports.isolation.result import (
    BROKEN,
    FOUND,
    NOT_FOUND,
    NOT_TESTED,
    UNKNOWN,
    LevelRow,
    PredicateRow,
    Survey,
)
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.terminal.text_page import Page

_CAVEAT: Final = "A longer test may find rarer anomalies."


def _headline(survey: Survey) -> tuple[str, ExitCode]:
    """Return a line about the worst verdict, and the exit code of this verdict."""
    untested = [predicate.result == NOT_TESTED for row in survey.levels for predicate in row.predicates]
    gap = ""
    if any(untested):
        gap = "; predicates were not tested" if all(untested) else "; predicates were not fully tested"
    if broken := [row.level for row in survey.levels if row.verdict == BROKEN]:
        return f"{survey.server} broke its promise at {listed(broken)}{gap}", ExitCode.ANOMALY
    if unknown := [row.level for row in survey.levels if row.verdict == UNKNOWN]:
        return f"{survey.server} has no verdict at {listed(unknown)}{gap}", ExitCode.UNKNOWN
    promise = "its assumed promise" if survey.levels[0].assumed else "its promise"
    return f"{survey.server} kept {promise} at each tested level{gap}", ExitCode.VALID


def held_words(row: LevelRow) -> str:
    """Say which models held at a level: ``serializable held in 20,000 transactions``."""
    if row.verdict == UNKNOWN and not row.held:
        return "unknown"
    return f"{listed(row.held) or 'no model'} held in {count(row.transactions, 'transaction')}"


def standing(level: LevelRow, *, permitted: bool) -> str:
    """Rate an anomaly at a level: ``permitted``, ``FORBIDDEN``, or ``unexpected`` if the claim is only assumed."""
    if permitted:
        return "permitted"
    return "unexpected" if level.assumed else "FORBIDDEN"


def predicate_words(level: LevelRow, row: PredicateRow) -> str:
    """Say how the trials of an anomaly ended: ``found, permitted``, ``not found in 4 tries`` or ``not tested``."""
    if row.result == FOUND:
        return f"found, {standing(level, permitted=row.permitted)}"
    return f"not found in {count(row.tries, 'try', 'tries')}" if row.result == NOT_FOUND else NOT_TESTED


def _why_untested(survey: Survey) -> list[str]:
    return list(
        dict.fromkeys(predicate.reason for row in survey.levels for predicate in row.predicates if predicate.reason)
    )


def survey_text(survey: Survey) -> str:
    """Return the results for the terminal: a section for each isolation level, and then the tables."""
    page = Page()
    for row in survey.levels:
        page.blank()
        page.add(f"{row.level} (the default)" if row.level == survey.default_level else row.level, style="bold")
        page.entry("promise", f"{row.promise} Required: {row.claim}.")
        page.entry("result", held_words(row))
        if row.reason:
            page.entry(row.verdict, row.reason)
        for shown in (*row.anomalies, *(predicate for predicate in row.predicates if predicate.result == FOUND)):
            page.entry(standing(row, permitted=shown.permitted), f"{shown.heading}: {shown.example}")
    page.blank()
    page.add(f"{'level':<18}{'promise':<9}{'transactions':>12}  strongest models that held", style="dim")
    for row in survey.levels:
        start = f"{row.level:<18}{row.verdict:<9}{row.transactions:>12,}  "
        page.add(start + next(iter(row.held), "-"))
        for model in row.held[1:]:
            page.add(model, indent=len(start))
    page.blank()
    _add_predicates(page, survey)
    page.blank()
    headline, code = _headline(survey)
    page.verdict(f"{headline} (exit code {survey.exit_code})", code)
    page.add(_CAVEAT)
    page.verbatim("report", survey.report)
    return page.text()


def _add_predicates(page: Page, survey: Survey) -> None:
    page.add(f"{'level':<18}{'anomaly on predicates':<28}result", style="dim")
    for row in survey.levels:
        for number, predicate in enumerate(row.predicates):
            text = f"{predicate.heading.lower() + f' ({predicate.name})':<28}{predicate_words(row, predicate)}"
            page.add(f"{'' if number else row.level:<18}{text}")
    for reason in _why_untested(survey):
        page.entry(NOT_TESTED, reason)


def render_survey(survey: Survey, facts: Mapping[str, str]) -> str:
    """Return the HTML page; ``facts`` are for its header, see ``reports/words/run_facts.py``."""
    title, code = _headline(survey)
    words = {"caveat": _CAVEAT, "held_words": held_words, "predicate_words": predicate_words, "standing": standing}
    return render_page(
        "isolation/page", title, code, survey=survey, facts=facts, untested=_why_untested(survey), **words
    )
