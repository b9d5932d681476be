"""Python's part when the Go program reads EDN: the unusual entries, the end of the file, and what was assumed.

The program asks about each entry that it does not fully understand. A question is ``?``, whether the indices had gaps
so far, the position of the span, and the number of the entry. The answer is the length of the span, the size of a text,
and this text: the entry in plain EDN, and as keywords the other fields whose values Python need not see again. A length
of 0 means that no entry follows.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.history.columns import Chunk
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.format import Malformed
from quorumquake.harness.history.importers.edn import Closed, Unfinished, read_value
from quorumquake.harness.history.importers.records import UNSET, Plain
from quorumquake.harness.history.source import Source

QUESTION: Final = struct.Struct("<x?QQ")
_ANSWER: Final = struct.Struct("<II")
_WORD: Final = re.compile(r"[\w.:/*+!?<>=-]+")  # can be a keyword
_SIZES: Final = (1 << 12, 1 << 16, 1 << 20)  # bytes in which an entry is looked for
# With more questions than these and one for every so many entries, Python is faster alone.
_FREE_QUESTIONS: Final = 1000
_ENTRIES_FOR_A_QUESTION: Final = 16


class EdnAnswers:
    """Answers the questions about one file. The source learns nothing before ``finish``."""

    def __init__(self, source: Source, form: Plain) -> None:
        self._source, self._form = source, form
        self._questions = 0
        self._has_gaps = False

    def answer(self, question: bytes) -> bytes:
        """Return the answer to a question.

        Raises:
            ValueError: Python must read the whole file.
            Unusual: the file is not plain.
        """
        self._has_gaps, at, number = QUESTION.unpack(question)
        self._questions += 1
        if self._questions > _FREE_QUESTIONS + number // _ENTRIES_FOR_A_QUESTION:
            raise ValueError("too many entries are unusual")
        value, span = self._read(at)
        if b"\\ud" in span.lower():
            raise ValueError("what is assumed depends on the blocks in which Python reads")
        if isinstance(value, Closed):
            return _ANSWER.pack(0, 0)
        text = self._plain(value)
        return _ANSWER.pack(len(span), len(text)) + text

    def _read(self, at: int) -> tuple[Any, bytes]:
        """Return the next value and its span; without one, a ``Closed`` and the rest of the file."""
        for size in _SIZES:
            text = self._source.read(at, at + size)
            try:
                value, end = read_value(text)
            except Unfinished:
                value, end = Closed(b""), 0
            if not isinstance(value, Closed):
                return value, text[:end]
            if len(text) < size:
                return value, text
        raise ValueError("the entry is long")

    def _plain(self, value: Any) -> bytes:
        """Return the text of the answer."""
        op = self._form.entry(value)
        self._form.complete(op)
        others = [name for name in (op.ext or ()) if _WORD.fullmatch(name) and op.process != NEMESIS]
        harmless = [name for name in others if value.get(name) is not None]
        plain = Op(op.index, op.time, op.process, op.type, op.f, op.value if op.is_regular else None)
        return edn_line(plain) + b"".join(b":%b " % name.encode() for name in harmless)

    def finish(self, chunks: Sequence[Chunk]) -> bool:
        """Add the warnings and assumptions of a file that was read to its end. Return False if Python must read it."""
        source = self._source
        try:
            if next(self._form.syntax.records(source, chunks[-1].header.end), None) is not None:
                return False
        except Malformed:
            return False
        is_untimed = any(chunk.columns["time"].min() == UNSET for chunk in chunks)
        self._form.add_assumptions(source, has_gaps=self._has_gaps, is_untimed=is_untimed)
        return True
