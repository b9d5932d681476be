"""Lays out a table of a document in the columns of a terminal, without cutting a cell."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Final, NamedTuple

from rich.cells import cell_len

from quorumquake.reports.document.model import Level, Mark, Row, Table, Words, pieces, plain
from quorumquake.reports.document.wrapping import COLUMNS, NBSP, words_of, wrap

type Line = list[tuple[str, Mark | str]]  # texts, each with its mark or a style of Rich

_GAP: Final = 2  # at least, because a figure can have a space in it
_NARROWEST: Final = 20  # columns; a cell that is no wider is not wrapped
_INDENT: Final = 2  # of whatever stands below the name of its row


class _Paragraph(NamedTuple):
    """The main text of a cell, or an aside below it."""

    text: str
    mark: Mark


type _Cell = list[_Paragraph]


def mark_of(words: Words, level: Level) -> Mark:
    """Return the first mark among these words. A terminal colours all of them."""
    marked = [text for text in pieces(words, level) if text.mark and not text.is_aside]
    return marked[0].mark if marked else ""


def table_lines(table: Table, level: Level) -> Iterator[Line]:
    """Yield the lines of a table.

    If it is too wide, the writer wraps its heads, and then its texts. Next, each name gets a line above its row. At
    last, each row becomes a paragraph.
    """
    heads = [[_Paragraph(plain(head, level), "dim")] for head in table.heads]
    rows = [_cells(row, table, level) for row in table.rows]
    if widths := _widths(heads, rows):
        yield from _aligned(heads, widths, table.figures)
        for row, cells in zip(table.rows, rows, strict=True):
            yield from _with_note(list(_aligned(cells, widths, table.figures)), row, widths[0] + _GAP, level)
        return
    widths = _widths([[], *heads[1:]], [[[], *cells[1:]] for cells in rows])
    if widths:
        yield from _aligned([[], *heads[1:]], widths, table.figures)
    for row, cells in zip(table.rows, rows, strict=True):
        yield from _indented(row.cells[0], 0, level)
        yield from _aligned([[], *cells[1:]], widths, table.figures) if widths else _as_paragraphs(row, table, level)
        yield from _indented(row.note, _INDENT, level)


def _cells(row: Row, table: Table, level: Level) -> list[_Cell]:
    cells: list[_Cell] = []
    for number, words in enumerate([*row.cells, *[""] * (len(table.heads) - len(row.cells))]):
        texts = pieces(words, level)
        cell = [_Paragraph("".join(text.text for text in texts if not text.is_aside), mark_of(words, level))]
        cell += [_Paragraph(text.text, text.mark or "dim") for text in texts if text.is_aside]
        is_figure = number in table.figures
        cells.append([part._replace(text=part.text.replace(" ", NBSP)) if is_figure else part for part in cell])
    return cells


def _widths(heads: Sequence[_Cell], rows: Sequence[Sequence[_Cell]]) -> list[int] | None:
    """Return the width of each column; None if the table cannot fit."""
    room = COLUMNS - _GAP * (len(heads) - 1)
    whole, widths, least = [], [], []
    for head, *cells in zip(heads, *rows, strict=True):
        head_width, head_word = _extent(head)
        width, word = _extent([part for cell in cells for part in cell])
        whole.append(max(head_width, width))
        widths.append(max(head_word, width))
        least.append(max(head_word, word, min(width, _NARROWEST)))
    if sum(least) > room:
        return None
    while sum(widths) > room:
        widest = max((number for number, width in enumerate(widths) if width > least[number]), key=widths.__getitem__)
        widths[widest] -= 1
    return whole if sum(whole) <= room else widths


def _extent(parts: Sequence[_Paragraph]) -> tuple[int, int]:
    """Return the width of the longest text, up to that of a screen, and the width of the longest word."""
    texts = [words_of(part.text) for part in parts]
    longest = max((cell_len(" ".join(words)) for words in texts), default=0)
    return min(longest, COLUMNS), max((cell_len(word) for words in texts for word in words), default=0)


def _aligned(cells: Sequence[_Cell], widths: Sequence[int], figures: Sequence[int]) -> Iterator[Line]:
    columns = [
        [(text, part.mark) for part in cell for text in wrap(part.text, width)]
        for cell, width in zip(cells, widths, strict=True)
    ]
    for texts in zip_longest(*columns, fillvalue=("", "")):
        line: Line = []
        for number, ((text, mark), width) in enumerate(zip(texts, widths, strict=True)):
            space = " " * (width - cell_len(text))
            before, after = (space, "") if number in figures else ("", space)
            line += [(before, ""), (text, mark), (after + " " * _GAP, "")]
        yield line


def _with_note(lines: list[Line], row: Row, indent: int, level: Level) -> list[Line]:
    """Add the note of a row: beside a lone name, or else below the cells."""
    if indent > COLUMNS // 2:
        return [*lines, *_indented(row.note, _INDENT, level)]
    note = _indented(row.note, indent, level)
    if note and len(row.cells) == len(lines) == 1:
        return [[*lines[0][:3], note[0][1]], *note[1:]]
    return [*lines, *note]


def _as_paragraphs(row: Row, table: Table, level: Level) -> Iterator[Line]:
    for head, cell in zip(table.heads[1:], row.cells[1:], strict=False):
        if text := plain(cell, level):
            name = plain(head, level)
            for line in wrap(f"{name}: {text}" if name else text, COLUMNS - _INDENT):
                yield [(" " * _INDENT, ""), (line, mark_of(cell, level))]


def _indented(words: Words, indent: int, level: Level) -> list[Line]:
    return [[(" " * indent, ""), (text, mark_of(words, level))] for text in wrap(plain(words, level), COLUMNS - indent)]
