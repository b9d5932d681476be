"""Lets a Go program read long histories, which takes a fraction of Python's CPU time.

The program (``go_reader/``) writes the same columns as ``reader`` and the encoders. It reads only JSON
lines that it fully understands, and leaves every other file to Python.
"""

from __future__ import annotations

import subprocess
from typing import Final

from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.history.columns import Chunk, unpack_chunks
from quorumquake.harness.history.format import Format, JsonLines
from quorumquake.harness.history.native_build import reader_program
from quorumquake.harness.history.source import Source

_WORTHWHILE: Final = 4 << 20  # bytes; Python reads less before the program has started


def read_natively(source: Source, form: Format, encoder: RowEncoder) -> list[Chunk] | None:
    """Return all operations in chunks; None if Python must read them."""
    if not isinstance(form, JsonLines) or form.foreign or source.size < _WORTHWHILE or not _is_known(encoder):
        return None
    program = reader_program()
    if program is None:
        return None
    command = [program, encoder.name]
    try:
        with subprocess.Popen(  # noqa: S603
            command, stdin=source.fileno(), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        ) as process:
            assert process.stdout is not None
            chunks = list(unpack_chunks(process.stdout, encoder))
    except OSError:  # the program cannot run on this machine
        return None
    is_complete = process.returncode == 0 and chunks and chunks[-1].header.end >= source.size
    return chunks if is_complete else None


def _is_known(encoder: RowEncoder) -> bool:
    """Whether the program has the same encoder. A class says so itself, because a derived one may encode otherwise."""
    return bool(vars(type(encoder)).get("is_native"))
