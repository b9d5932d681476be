"""Writes text into tables of Markdown, so that a reader sees the text and no markup in it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from quorumquake.harness.core.text import escaped

# What can begin markup in a cell, for CommonMark and GitHub: also formulas, emojis and links without brackets.
_MARKUP: Final = re.compile(r"[\\`*\[\]<>&~$@]|(?<![^\W_])_|_(?![^\W_])|:(?=\S)|(?<=[wW]{3})\.")


def text_cell(text: str) -> str:
    """Return a cell that shows this text. Control characters become escapes."""
    # Parsers disagree about a bar behind several backslashes, but not about its number.
    return _MARKUP.sub(r"\\\g<0>", escaped(text)).replace("|", "&#124;")


def code_cell(text: str) -> str:
    """Return a cell that shows this text as code, or as plain text if it would end the code or the cell."""
    return text_cell(text) if not text or "`" in text or "|" in text else f"`{escaped(text)}`"


def table_row(cells: Iterable[str]) -> str:
    """Return a line of a table. The cells come from ``text_cell`` or ``code_cell``."""
    return f"| {' | '.join(cells)} |"
