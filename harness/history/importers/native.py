"""Lets a Go program read long histories, which takes a fraction of Python's CPU time.

The program (``go_reader/``) writes the same columns as ``reader`` and the encoders. It reads JSON lines that it fully
understands, and EDN with the help of ``native_edn``. It leaves every other file to Python.
"""

from __future__ import annotations

import codecs
import io
import os
import re
import subprocess
from collections.abc import Callable, Iterator, Sequence
from typing import Final, cast

import numpy as np

from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import READ
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE, Chunk, receive_chunk
from quorumquake.harness.history.format import Format
from quorumquake.harness.history.importers.jepsen import Edn, first_span
from quorumquake.harness.history.importers.json_file import JsonFile
from quorumquake.harness.history.importers.native_build import reader_program
from quorumquake.harness.history.importers.native_edn import QUESTION, EdnAnswers
from quorumquake.harness.history.importers.records import Plain, Unusual, is_plain_name
from quorumquake.harness.history.importers.words import ABSENT
from quorumquake.harness.history.interning import FIRST_INTEGER, NIL
from quorumquake.harness.history.source import Source

_WORTHWHILE: Final = 4 << 20  # bytes; Python reads less before the program has started
_DIGITS: Final = re.compile(rb'"\d+"')
_BLOCK: Final = 1 << 20  # bytes of the history in a chunk


def read_natively(source: Source, form: Format, encoder: RowEncoder) -> list[Chunk] | None:
    """Return all operations in chunks; None if Python must read them. Raise ``Unusual`` if they are not plain."""
    is_native = vars(type(encoder)).get("is_native")  # a class says so itself: a derived one may encode otherwise
    is_text = isinstance(form, Plain) and not isinstance(form.syntax, (Edn, JsonFile))
    if is_text or not is_native or source.size < _WORTHWHILE or (program := reader_program()) is None:
        return None
    has_mark = os.pread(source.fileno(), len(codecs.BOM_UTF8), 0) == codecs.BOM_UTF8
    command = [str(program), encoder.name, str(_BLOCK), str(len(codecs.BOM_UTF8) * has_mark)]
    try:
        if isinstance(form, Plain) and isinstance(form.syntax, Edn):
            return _read_edn(command, source, form, encoder)
        chunks = _run(command, source, encoder)
    except (OSError, ValueError):  # the program cannot run on this machine, or the file is unusual
        return None
    return chunks if chunks[-1].header.end >= source.size and _are_plain(chunks, source, form) else None


def _read_edn(command: list[str], source: Source, form: Plain, encoder: RowEncoder) -> list[Chunk] | None:
    answers = EdnAnswers(source, form)
    theirs, ours = os.pipe()
    with os.fdopen(theirs, "rb") as their_end, os.fdopen(ours, "wb") as our_end:

        def answer(question: bytes) -> None:
            their_end.close()  # so writing fails if the program has ended
            our_end.write(answers.answer(question))
            our_end.flush()

        chunks = _run([*command, str(first_span(source)[0]), str(theirs)], source, encoder, answer, [theirs])
    return chunks if _are_plain(chunks, source, form) and answers.finish(chunks) else None


def _run(
    command: list[str],
    source: Source,
    encoder: RowEncoder,
    answer: Callable[[bytes], None] | None = None,
    files: Sequence[int] = (),
) -> list[Chunk]:
    """Return the chunks of the program, at least one. It inherits these files.

    Raises:
        ValueError: it has not read everything.
    """
    chunks: list[Chunk] = []
    with subprocess.Popen(  # noqa: S603
        command, stdin=source.fileno(), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, pass_fds=files
    ) as process:
        output = cast("io.BufferedReader", process.stdout)
        try:
            while ahead := output.peek(1):
                if answer is not None and ahead.startswith(b"?"):
                    answer(output.read(QUESTION.size))
                else:
                    chunks.append(receive_chunk(output, encoder))
        except BaseException:
            process.kill()  # it may wait for an answer
            raise
    if process.returncode or not chunks:
        raise ValueError("the program has given up")
    return chunks


def _are_plain(chunks: Sequence[Chunk], source: Source, form: Format) -> bool:
    """Do the rest of ``Plain.screen``: the program knows no words. Return False if Python must look at the values."""
    if not isinstance(form, Plain) or form.is_literal:
        return True
    written, returned = set[int](), set[int]()  # the codes of texts
    for chunk in chunks:
        header, columns = chunk.header, chunk.columns
        f, types, is_client = columns["f"], columns["type"], columns["process"] >= 0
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
