"""Lays out tables and entries in the 80 columns of a terminal."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.terminal.first_screen import COLUMNS, fit
from quorumquake.reports.terminal.text_page import MARGIN, Page
from quorumquake.reports.terminal.text_table import table_lines

WIDTH: Final = COLUMNS
_GAPS: Final = (3, 2, 1)


def aligned(rows: Sequence[Sequence[str]], left: Sequence[int] = (0,), least_gap: int = 1) -> list[str]:
    """Return a line for each row. The columns with the numbers in ``left`` are aligned left, and the others right.

    The gaps shrink before the table gets wider than a screen. No cell is ever cut.
    """
    right = set(range(len(rows[0]))).difference(left)
    tables = [table_lines(rows, right=right, gap=gap) for gap in _GAPS if gap >= least_gap]
    return next((lines for lines in tables if max(map(len, lines)) <= WIDTH), tables[-1])


def add_headline(page: Page, headline: str, code: ExitCode) -> None:
    """Add a verdict with its exit code."""
    for line in fit(headline, WIDTH, 3, f"(exit code {int(code)})"):
        page.line(line, page.style_of(code))


def add_entry(page: Page, name: str, text: str, most: int = 3) -> None:
    """Add a name, and at most ``most`` lines of a text beside it."""
    for number, line in enumerate(fit(text, WIDTH - MARGIN, most)):
        page.verbatim("" if number else name, line)
