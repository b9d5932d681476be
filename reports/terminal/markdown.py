"""Blocks of Markdown for a comment or the summary of a job. Each text stays text, whoever wrote it."""

import re
from collections.abc import Container, Iterable, Sequence
from typing import Final

from quorumquake.harness.core.text import printable
from quorumquake.reports.terminal.console import table_row, text_cell

_TEXT: Final = 1_000  # characters
_BLOCK_START: Final = re.compile(r"^(?=([#+-]+|\d+[.)])( |$))")  # of a heading, a rule or a list
# GitHub and GitLab find mentions, addresses and numbers of issues in the rendered text, where a backslash is gone.
_REFERENCE: Final = re.compile(r"@|(?<!\w)[#!](?=\d)|/[\w.\\-]+[#!](?=\d)|(?i:gh-)(?=\d)")
_WORD_JOINER: Final = "&#8288;"


def markdown_text(text: str) -> str:
    """Escape a text for a paragraph, a heading, an item or a cell. It makes no link and notifies no user."""
    cells = (
        _REFERENCE.sub(rf"\g<0>{_WORD_JOINER}", text_cell(part)) for part in printable(text, _TEXT).strip().split("|")
    )
    return _BLOCK_START.sub(_WORD_JOINER, text_cell("|").join(cells))


def markdown_table(heads: Sequence[str], rows: Iterable[Sequence[str]], figures: Container[int] = ()) -> str:
    """Return a table; empty without rows. The columns with the numbers in ``figures`` are aligned right."""
    lines = [table_row(map(markdown_text, row)) for row in rows]
    rule = "".join("--:|" if number in figures else "---|" for number in range(len(heads)))
    return "\n".join([table_row(heads), f"|{rule}", *lines]) if lines else ""


def bullets(texts: Iterable[str]) -> str:
    """Return a list with an item for each text."""
    return "\n".join(f"- {markdown_text(text)}" for text in texts)
