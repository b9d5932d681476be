"""Lays out a table as lines of plain text."""

from collections.abc import Sequence
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

_UNLIMITED: Final = 1_000_000  # columns


def table_lines(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return a line for each row. No cell is ever cut."""
    table = Table.grid(padding=(0, 2, 0, 0))
    for row in rows:
        table.add_row(*map(Text, row))
    lines = Console(width=_UNLIMITED, height=1).render_lines(table, pad=False) if rows else []
    return ["".join(segment.text for segment in line).rstrip() for line in lines]
