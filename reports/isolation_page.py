"""The table of isolation levels, on the terminal and as a page."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.html import render_page
from quorumquake.reports.isolation import BROKEN, UNKNOWN, LevelRow, Survey
from quorumquake.reports.terminal import Page
from quorumquake.reports.text import count, listed

_CAVEAT: Final = "A longer test may find rarer anomalies."


def _headline(survey: Survey) -> tuple[str, ExitCode]:
    """Return a line about the worst verdict, and the exit code of this verdict."""
    if broken := [row.level for row in survey.levels if row.verdict == BROKEN]:
        return f"{survey.server} broke its promise at {listed(broken)}", ExitCode.ANOMALY
    if unknown := [row.level for row in survey.levels if row.verdict == UNKNOWN]:
        return f"{survey.server} has no verdict at {listed(unknown)}", ExitCode.UNKNOWN
    return f"{survey.server} kept its promise at each tested level", ExitCode.VALID


def held_words(row: LevelRow) -> str:
    """``serializable held in 20,000 transactions``."""
    if row.verdict == UNKNOWN:
        return "unknown"
    return f"{listed(row.held) or 'no model'} held in {count(row.transactions, 'transaction')}"


def survey_text(survey: Survey) -> str:
    """Return a section for each level, and then the table."""
    page = Page()
    for row in survey.levels:
        page.blank()
        page.add(f"{row.level}{' (the default)' * (row.level == survey.default_level)}", style="bold")
        page.entry("promise", f"{row.promise} Required: {row.claim}.")
        page.entry("result", held_words(row))
        if row.reason:
            page.entry(row.verdict, row.reason)
        for each in row.anomalies:
            page.entry("permitted" if each.permitted else "FORBIDDEN", f"{each.heading}: {each.example}")
    page.blank()
    page.add(f"{'level':<18}{'promise':<9}{'transactions':>12}  strongest models that held", style="dim")
    for row in survey.levels:
        start = f"{row.level:<18}{row.verdict:<9}{row.transactions:>12,}  "
        page.add(start + next(iter(row.held), "-"))
        for model in row.held[1:]:
            page.add(model, indent=len(start))
    page.blank()
    headline, code = _headline(survey)
    page.verdict(f"{headline} (exit code {survey.exit_code})", code)
    page.add(_CAVEAT)
    page.verbatim("report", survey.report)
    return page.text()


def render_survey(survey: Survey, facts: Mapping[str, str]) -> str:
    """Return the HTML page; ``facts`` are for its header, see ``reports.run_facts``."""
    title, code = _headline(survey)
    return render_page("isolation", title, code, survey=survey, facts=facts, caveat=_CAVEAT, held_words=held_words)
