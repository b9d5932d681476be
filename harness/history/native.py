"""Lets a Go program read long histories, which takes a fraction of Python's CPU time.

The program (``go_reader/``) writes the same columns as ``reader`` and the encoders. It reads only files that it fully
understands, and leaves every other file to Python.
"""

from __future__ import annotations

import codecs
import io
import os
import re
from functools import partial
from subprocess import DEVNULL, PIPE, Popen
from typing import Final, cast

from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.history.columns import Chunk, receive_chunk
from quorumquake.harness.history.format import Format, GoOutput
from quorumquake.harness.history.native_build import reader_program
from quorumquake.harness.history.source import Source

_WORTHWHILE: Final = 4 << 20  # bytes; Python reads less before the program has started
_BLOCK: Final = 1 << 20  # bytes of the history in a chunk


def read_natively(source: Source, form: Format, encoder: RowEncoder) -> list[Chunk] | None:
    """Read a whole history with the fast Go reader, as batches of integer columns; None if Python must read it."""
    is_native = vars(type(encoder)).get("is_native")  # a class says so itself: a derived one may encode otherwise
    if not is_native or source.size < _WORTHWHILE:
        return None
    return form.native_chunks(source, partial(_run, source, encoder))


def _run(source: Source, encoder: RowEncoder, *arguments: str) -> GoOutput | None:
    """Run the Go reader with the further ``arguments`` of a format; return None if it is missing or gives up."""
    if (program := reader_program()) is None:
        return None
    has_mark = os.pread(source.fileno(), len(codecs.BOM_UTF8), 0) == codecs.BOM_UTF8
    command = [str(program), encoder.name, str(_BLOCK), str(len(codecs.BOM_UTF8) if has_mark else 0), *arguments]
    chunks: list[Chunk] = []
    try:
        with Popen(command, stdin=source.fileno(), stdout=PIPE, stderr=DEVNULL) as process:  # noqa: S603
            output = cast("io.BufferedReader", process.stdout)
            while output.peek(1).startswith(b"Q"):
                chunks.append(receive_chunk(output, encoder))
            numbers = list(map(int, re.findall(rb"\d+", output.read())))
    except (OSError, ValueError):  # the program cannot run on this machine, or its output is cut off
        return None
    return GoOutput(chunks, numbers) if chunks and numbers and not process.returncode else None
