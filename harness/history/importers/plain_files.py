"""Lets the Go reader read plain files of JSON lines and EDN, and verifies that they need no translation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.op import READ
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE, Chunk
from quorumquake.harness.history.format import GoReader, Malformed
from quorumquake.harness.history.importers.jepsen import first_span
from quorumquake.harness.history.importers.records import UNSET, Plain, Unusual, is_plain_name
from quorumquake.harness.history.importers.words import ABSENT
from quorumquake.harness.history.interning import FIRST_INTEGER, NIL
from quorumquake.harness.history.source import Source

_DIGITS: Final = re.compile(rb'"\d+"')


class PlainJson(Plain):
    """A plain file of JSON."""

    def native_chunks(self, source: Source, run: GoReader) -> list[Chunk] | None:
        """Read the file with the Go reader, as ``Format.native_chunks``. Raise ``Unusual`` if it is not plain."""
        if (output := run()) is None:
            return None
        chunks = output.chunks
        return chunks if chunks[-1].header.end >= source.size and _are_plain(chunks, source, self) else None


class PlainEdn(Plain):
    """A plain file of EDN."""

    def native_chunks(self, source: Source, run: GoReader) -> list[Chunk] | None:
        """Read the file with the Go reader, as ``Format.native_chunks``. Raise ``Unusual`` if it is not plain.

        The reader's first number says whether indices have gaps. The others are the start and end bytes of records
        whose extra fields Python must inspect.
        """
        if (output := run(str(first_span(source)[0]))) is None:
            return None
        chunks, (gaps, *noted) = output
        for start, end in zip(noted[::2], noted[1::2], strict=True):
            self.op(source.read(start, end), 0)  # it notes the other fields, or finds them unusual
        try:
            if not _are_plain(chunks, source, self) or any(self.syntax.records(source, chunks[-1].header.end)):
                return None
        except Malformed:
            return None
        is_untimed = any(chunk.columns["time"].min() == UNSET for chunk in chunks)
        self.add_assumptions(source, has_gaps=bool(gaps), is_untimed=is_untimed)
        return chunks


def _are_plain(chunks: Sequence[Chunk], source: Source, form: Plain) -> bool:
    """Whether the columns that the Go reader made of a history are usable; False if Python must read it again.

    Python must if a text among the values may stand for something else, such as nil or a number. Raise ``Unusual`` if
    names or errors must first be converted to Jepsen's, because the Go reader knows no synonyms.
    """
    if form.is_literal:
        return True
    written, returned = set[int](), set[int]()  # the codes of texts
    for chunk in chunks:
        header = chunk.header
        columns = chunk.columns
        f = columns["f"]
        types = columns["type"]
        is_client = columns["process"] >= 0
        if not all(is_plain_name(header.f_names[code]) for code in np.flatnonzero(np.bincount(f[is_client])).tolist()):
            raise Unusual
        is_read = is_client & np.isin(f, [code for code, name in enumerate(header.f_names) if name == READ])
        values = columns["field.value" if "field.value" in columns else "row.value"]
        if values.dtype == np.int64:  # the codes of texts need all bits
            is_text = values < FIRST_INTEGER
            is_asked = np.repeat(types == INVOKE_CODE, 1 if "field.value" in columns else columns["rows"])
            written.update(values[is_text & is_asked].tolist())
            returned.update(values[is_text & ~is_asked].tolist())
        for span in _spans(source, chunk, is_read & (types != INVOKE_CODE) & (types != OK_CODE)):
            if ABSENT.search(span.decode("utf-8", "replace").lower()):
                form.screen([form.op(span, 0)], {})
    return returned <= written and not (written and _has_digits_beside_numbers(chunks, source))


def _has_digits_beside_numbers(chunks: Sequence[Chunk], source: Source) -> bool:
    """Whether registers have numbers, and perhaps texts such as "5", which may be the same values."""
    columns = [(chunk, chunk.columns["field.value"]) for chunk in chunks if "field.value" in chunk.columns]
    if not any(((values >= FIRST_INTEGER) & (values != NIL)).any() for _, values in columns):
        return False
    texts = (span for chunk, values in columns for span in _spans(source, chunk, values < FIRST_INTEGER))
    return any(map(_DIGITS.search, texts))


def _spans(source: Source, chunk: Chunk, chosen: Mask) -> Iterator[bytes]:
    """Yield the text of the chosen entries of a chunk."""
    lengths = chunk.columns["length"]
    ends = chunk.header.start + np.cumsum(lengths, dtype=np.int64)
    for end, length in zip(ends[chosen].tolist(), lengths[chosen].tolist(), strict=True):
        yield source.read(end - length, end)
