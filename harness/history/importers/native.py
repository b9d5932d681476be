"""Lets a Go program read long histories, which takes a fraction of Python's CPU time.

The program (``go_reader/``) writes the same columns as ``reader`` and the encoders. It reads JSON lines that it fully
understands, and EDN with the help of ``native_edn``. It leaves every other file to Python.
"""

from __future__ import annotations

import codecs
import io
import os
import subprocess
from collections.abc import Callable, Sequence
from typing import Final, cast

from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.history.columns import Chunk, receive_chunk
from quorumquake.harness.history.format import Format, JsonLines
from quorumquake.harness.history.importers.jepsen import Edn
from quorumquake.harness.history.importers.native_build import reader_program
from quorumquake.harness.history.importers.native_edn import QUESTION, EdnAnswers
from quorumquake.harness.history.source import Source

_WORTHWHILE: Final = 4 << 20  # bytes; Python reads less before the program has started
_BLOCK: Final = 1 << 20  # bytes of the history in a chunk


def read_natively(source: Source, form: Format, encoder: RowEncoder) -> list[Chunk] | None:
    """Return all operations in chunks; None if Python must read them."""
    if not _is_readable(form) or source.size < _WORTHWHILE or not _is_known(encoder):
        return None
    program = reader_program()
    if program is None:
        return None
    has_mark = os.pread(source.fileno(), len(codecs.BOM_UTF8), 0) == codecs.BOM_UTF8
    command = [str(program), encoder.name, str(_BLOCK), str(len(codecs.BOM_UTF8) * has_mark)]
    try:
        if isinstance(form, Edn):
            return _read_edn(command, source, form, encoder)
        chunks = _run(command, source, encoder)
    except (OSError, ValueError):  # the program cannot run on this machine, or the file is unusual
        return None
    return chunks if chunks[-1].header.end >= source.size else None


def _read_edn(command: list[str], source: Source, form: Edn, encoder: RowEncoder) -> list[Chunk] | None:
    answers = EdnAnswers(source, form)
    theirs, ours = os.pipe()
    with os.fdopen(theirs, "rb") as their_end, os.fdopen(ours, "wb") as our_end:

        def answer(question: bytes) -> None:
            their_end.close()  # so writing fails if the program has ended
            our_end.write(answers.answer(question))
            our_end.flush()

        chunks = _run([*command, str(form.first_span(source)), str(theirs)], source, encoder, answer, [theirs])
    return chunks if answers.finish(chunks) else None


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


def _is_readable(form: Format) -> bool:
    if isinstance(form, Edn):
        return form.dialect is not None and not form.dialect.alone
    return isinstance(form, JsonLines) and not form.foreign


def _is_known(encoder: RowEncoder) -> bool:
    """Whether the program has the same encoder. A class says so itself, because a derived one may encode otherwise."""
    return bool(vars(type(encoder)).get("is_native"))
