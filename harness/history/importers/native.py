"""Lets a Go program read long histories, which takes a fraction of Python's CPU time.

The program (``go_reader/``) writes the same columns as ``reader`` and the encoders. It reads JSON lines and EDN that
it fully understands. It leaves every other file to Python.
"""

from __future__ import annotations

import codecs
import io
import os
import re
from collections.abc import Iterator, Sequence
from subprocess import DEVNULL, PIPE, Popen
from typing import Final, cast

import numpy as np

from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import READ
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE, Chunk, receive_chunk
from quorumquake.harness.history.format import Format, Malformed
from quorumquake.harness.history.importers.jepsen import Edn, first_span
from quorumquake.harness.history.importers.json_file import JsonFile
from quorumquake.harness.history.importers.native_build import reader_program
from quorumquake.harness.history.importers.records import UNSET, Plain, Unusual, is_plain_name
from quorumquake.harness.history.importers.words import ABSENT
from quorumquake.harness.history.interning import FIRST_INTEGER, NIL
from quorumquake.harness.history.source import Source

_WORTHWHILE: Final = 4 << 20  # bytes; Python reads less before the program has started
_DIGITS: Final = re.compile(rb'"\d+"')
_BLOCK: Final = 1 << 20  # bytes of the history in a chunk


def read_natively(source: Source, form: Format, encoder: RowEncoder) -> list[Chunk] | None:
    """Read a whole history with the fast Go reader, as batches of integer columns; None if Python must read it.

    Raise ``Unusual`` if the file must first be converted to Jepsen's names and fields.
    """
    is_native = vars(type(encoder)).get("is_native")  # a class says so itself: a derived one may encode otherwise
    is_text = isinstance(form, Plain) and not isinstance(form.syntax, (Edn, JsonFile))
    if is_text or not is_native or source.size < _WORTHWHILE or (program := reader_program()) is None:
        return None
    has_mark = os.pread(source.fileno(), len(codecs.BOM_UTF8), 0) == codecs.BOM_UTF8
    command = [str(program), encoder.name, str(_BLOCK), str(len(codecs.BOM_UTF8) if has_mark else 0)]
    edn = form if isinstance(form, Plain) and isinstance(form.syntax, Edn) else None
    try:
        chunks, (gaps, *noted) = _run([*command, str(first_span(source)[0])] if edn else command, source, encoder)
    except (OSError, ValueError):  # the program cannot run on this machine, or has not read anything
        return None
    if edn is None:
        return chunks if chunks[-1].header.end >= source.size and _are_plain(chunks, source, form) else None
    for start, end in zip(noted[::2], noted[1::2], strict=True):
        edn.op(source.read(start, end), 0)  # it notes the other fields, or finds them unusual
    try:
        if not _are_plain(chunks, source, edn) or any(edn.syntax.records(source, chunks[-1].header.end)):
            return None
    except Malformed:
        return None
    is_untimed = any(chunk.columns["time"].min() == UNSET for chunk in chunks)
    edn.add_assumptions(source, has_gaps=bool(gaps), is_untimed=is_untimed)
    return chunks


def _run(command: list[str], source: Source, encoder: RowEncoder) -> tuple[list[Chunk], list[int]]:
    """Run the Go reader of histories; return its batches of columns and the numbers in its last line of output.

    For EDN, the first number says whether indices have gaps. The others are the start and end bytes of records whose
    extra fields Python must inspect. Raise a ValueError if the reader gives up.
    """
    chunks: list[Chunk] = []
    with Popen(command, stdin=source.fileno(), stdout=PIPE, stderr=DEVNULL) as process:  # noqa: S603
        output = cast("io.BufferedReader", process.stdout)
        while output.peek(1).startswith(b"Q"):
            chunks.append(receive_chunk(output, encoder))
        numbers = list(map(int, re.findall(rb"\d+", output.read())))
    if process.returncode or not chunks:
        raise ValueError("the program has given up")
    return chunks, numbers


def _are_plain(chunks: Sequence[Chunk], source: Source, form: Format) -> bool:
    """Whether the columns that the Go reader made of a history are usable; False if Python must read it again.

    Python must if a text among the values may stand for something else, such as nil or a number. Raise ``Unusual`` if
    names or errors must first be converted to Jepsen's, because the Go reader knows no synonyms.
    """
    if not isinstance(form, Plain) or form.is_literal:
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
