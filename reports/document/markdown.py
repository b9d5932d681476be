"""Writes a document as Markdown, for a comment on a pull request or the summary of a job."""

import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from quorumquake.harness.core.text import printable, upper_first
from quorumquake.reports.document.model import (
    LONGEST_TEXT,
    Block,
    Bullets,
    Code,
    Command,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Row,
    Section,
    Table,
    Words,
    plain,
    shown,
)
from quorumquake.reports.document.wrapping import NBSP
from quorumquake.reports.terminal.console import table_row, text_cell

_LEVEL: Final = Level.SUMMARY
_BLOCK_START: Final = re.compile(r"^(?=([#+-]+|\d+[.)])( |$))")  # of a heading, a rule or a list
# GitHub and GitLab find mentions, addresses and numbers of issues in the rendered text, where a backslash is gone.
_REFERENCE: Final = re.compile(r"@|(?<!\w)[#!](?=\d)|/[\w.\\-]+[#!](?=\d)|(?i:gh-)(?=\d)")
_WORD_JOINER: Final = "&#8288;"


def markdown_of(document: Document) -> str:
    """Return the summary of a document. It has no link, and notifies no user."""
    parts = [f"### {markdown_text(document.headline)}", *_blocks(shown(document.blocks, _LEVEL), depth=4)]
    return "".join(f"{part}\n\n" for part in parts if part)


def markdown_text(text: str) -> str:
    """Escape a text for a paragraph, a heading, an item or a cell. It makes no link and notifies no user."""
    parts = printable(text, LONGEST_TEXT).strip().split("|")
    cells = (_REFERENCE.sub(rf"\g<0>{_WORD_JOINER}", text_cell(part)) for part in parts)
    return _BLOCK_START.sub(_WORD_JOINER, text_cell("|").join(cells))


def _words(words: Words) -> str:
    return markdown_text(plain(words, _LEVEL))


def _blocks(blocks: Sequence[Block], depth: int) -> Iterator[str]:
    """Yield the parts that blank lines separate. Notes, facts and commands in a row form one list."""
    for is_entry, group in groupby(blocks, lambda block: isinstance(block, Note | Fact | Command)):
        parts = [part for block in group for part in _block(block, depth)]
        yield from ["\n".join(parts)] if is_entry else parts


def _block(block: Block, depth: int) -> Iterator[str]:
    match block:
        case Section():
            yield f"{'#' * min(depth, 6)} {markdown_text(block.title)}" if block.title else ""
            yield from _blocks(block.blocks, depth + 1)
        case Table():
            yield from _table(block)
        case Paragraph():
            yield _words(block.text)
        case Note() | Fact():
            yield f"- {_label(block.name)}{_words(block.text)}"
        case Command():
            yield f"- {_label(block.name)}{_code_span(block.text)}"
        case Bullets():
            yield "\n".join(f"* {_words(item)}" for item in block.items)
        case Code():
            text = "\n".join(printable(line.expandtabs(2), LONGEST_TEXT) for line in block.lines)
            fence = _backticks(text, least=3)
            yield f"{fence}\n{text}\n{fence}"


def _label(name: str) -> str:
    return f"{markdown_text(upper_first(name))}: " if name else ""


def _code_span(text: str) -> str:
    text = printable(text, LONGEST_TEXT)
    fence = _backticks(text, least=1)
    return f"{fence} {text} {fence}" if "`" in text else f"`{text}`"


def _backticks(text: str, least: int) -> str:
    """Return more backticks than the text has in a row."""
    return "`" * max([least, *(len(run) + 1 for run in re.findall("`+", text))])


def _table(table: Table) -> Iterator[str]:
    """Yield a table and its caption. No cell can span columns, so the notes of the rows follow as a list."""
    rule = "".join("--:|" if number in table.figures else "---|" for number in range(len(table.heads)))
    heads = table_row(markdown_text(upper_first(plain(head, _LEVEL))) for head in table.heads)
    yield "\n".join([heads, f"|{rule}", *(table_row(_cells(row, table)) for row in table.rows)])
    yield _words(table.caption)
    noted = (row for row in table.rows if plain(row.note, _LEVEL))
    yield "\n".join(f"- {_words(row.cells[0])}: {_words(row.note)}" for row in noted)


def _cells(row: Row, table: Table) -> Iterator[str]:
    for number, cell in enumerate([*row.cells, *["-"] * (len(table.heads) - len(row.cells))]):
        text = plain(cell, _LEVEL)
        yield markdown_text(re.sub(r" (?!\()", NBSP, text) if number in table.figures else text)
