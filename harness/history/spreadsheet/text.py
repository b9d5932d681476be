"""Finds the table in a text file: its encoding, what separates its cells, and the row with the names of its columns."""

from __future__ import annotations

import codecs
import itertools
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.columns import TableError, meanings
from quorumquake.harness.history.spreadsheet.rows import Rows
from quorumquake.harness.history.spreadsheet.words import is_operation

_SEPARATORS: Final = ",;\t|"
_TOP: Final = 50  # rows among which the header must be


class Table(NamedTuple):
    """A table in a file: what separates its cells, and the row with the names of the columns, from 0."""

    separator: str
    header: int


def decode(data: bytes, source: Source | None = None) -> str:
    """Return the text. Without ``source`` the bytes are a sample, which may end in the middle of a character."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16", "replace")
    if data[1:2] == b"\0" or data[:1] == b"\0":
        return data.decode("utf-16-le" if data[1:2] == b"\0" else "utf-16-be", "replace")
    try:
        return data.decode("utf-8-sig", "replace" if source is None else "strict")
    except UnicodeDecodeError:
        assert source is not None
        source.assume("Windows-1252 instead of UTF-8")
        return data.decode("cp1252", "replace")


def find_table(sample: str, given: Mapping[str, str]) -> Table | None:
    """Return the table whose header has the most known columns; None if there is none."""
    if sample.lstrip()[:1] in ("", "{", "[", "("):
        return None
    named = {name.strip().casefold() for name in given.values()}
    best, most = None, 1
    for separator in _SEPARATORS:
        try:
            top = list(itertools.islice(Rows(sample, separator), _TOP))
        except TableError:
            continue
        for at, row in enumerate(top):
            known = {meanings(name) for name in row if name and name[0] != ":" and len(name) < 50} - {()}
            count = len(known) + 2 * len(named & {name.casefold() for name in row})
            if count > most and len(row) > 2:
                best, most = Table(separator, at), count
        if best is None and _has_operations(top):
            best = Table(separator, next(at for at, row in enumerate(top) if all(row[:3])))
    return best


def _has_operations(rows: Sequence[Sequence[str]]) -> bool:
    """Whether rows of the same length have names of operations, so that only the names of the columns are unknown."""
    full = [row for row in rows if len(row) > 3 and all(row[:3])]
    return (
        len(full) > 1
        and len({len(row) for row in full}) == 1
        and not any(map(is_operation, full[0]))
        and any(any(map(is_operation, row)) for row in full)
        and not any(cell.startswith((":", "{", "[")) for row in full for cell in row[:3])
    )
