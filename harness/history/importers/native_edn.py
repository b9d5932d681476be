"""Python's part when the Go program reads EDN: the unusual entries, the end of the file, and what was assumed.

The program asks about each entry that it does not fully understand. A question is ``?``, whether the indices had gaps
so far, the position of the span, and the number of the entry. The answer is the length of the span, the size of a text,
and this text: the entry in plain EDN, and as keywords the other fields whose values Python need not see again. A length
of 0 means that no entry follows.
"""

from __future__ import annotations

import copy
import re
import struct
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.history.columns import Chunk
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.importers.edn import Closed, Unfinished, read_value
from quorumquake.harness.history.importers.entries import GAPS, NO_TIMES, UNSET, complete, parse_map
from quorumquake.harness.history.importers.jepsen import Edn
from quorumquake.harness.history.other_fields import role_of
from quorumquake.harness.history.source import Source

QUESTION: Final = struct.Struct("<x?QQ")
_ANSWER: Final = struct.Struct("<II")
_WORD: Final = re.compile(r"[\w.:/*+!?<>=-]+")  # can be a keyword
_SIZES: Final = (1 << 12, 1 << 16, 1 << 20)  # bytes in which an entry is looked for
# With more questions than these and one for every so many entries, Python is faster alone.
_FREE_QUESTIONS: Final = 1000
_ENTRIES_FOR_A_QUESTION: Final = 16
# Of a field with such a role, ``OtherFields`` notes only the name if the entry has a process and a time.
_HARMLESS: Final = frozenset(("", "client", "start", "end", "time", "duration"))


class EdnAnswers:
    """Answers the questions about one file. The format and the source learn nothing before ``finish``."""

    def __init__(self, source: Source, form: Edn) -> None:
        self._source = source
        self._form = form
        self._dialect = copy.deepcopy(form.dialect or Dialect())
        self._questions = 0
        self._has_gaps = False

    def answer(self, question: bytes) -> bytes:
        """Return the answer to a question.

        Raises:
            ValueError: Python must read the whole file.
        """
        self._has_gaps, at, number = QUESTION.unpack(question)
        self._questions += 1
        if self._questions > _FREE_QUESTIONS + number // _ENTRIES_FOR_A_QUESTION:
            raise ValueError("too many entries are unusual")
        value, span = self._read(at)
        if b"\\ud" in span.lower() or b'"ext"' in span:
            raise ValueError("what is assumed depends on the blocks in which Python reads")
        if isinstance(value, Closed):
            return _ANSWER.pack(0, 0)
        text = self._plain(value, number)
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

    def _plain(self, value: Any, number: int) -> bytes:
        """Do with an entry what ``Assembler`` does, and return the text of the answer."""
        raw = parse_map(value)
        op = complete(raw, number, self._dialect)
        if raw.process is None or isinstance(raw.time, float) or self._dialect.clients:
            raise ValueError("this entry changes the meaning of others")
        harmless: list[str] = []
        if raw.ext and op.process != NEMESIS:
            self._dialect.fields.note(op, has_time=raw.time != UNSET)
            harmless = [name for name in raw.ext if _WORD.fullmatch(name) and self._is_harmless(name)]
        plain = Op(raw.index, raw.time, op.process, op.type, op.f, op.value if op.is_regular else None)
        return edn_line(plain) + b"".join(b":%b " % name.encode() for name in harmless)

    def _is_harmless(self, name: str) -> bool:
        fields = self._dialect.fields
        return fields.ignores(name) or (name in fields.names and role_of(name) in _HARMLESS)

    def finish(self, chunks: Sequence[Chunk]) -> bool:
        """Add the warnings and assumptions of a file that was read to its end. Return False if Python must read it."""
        source = self._source
        is_untimed = any(chunk.columns["time"].min() == UNSET for chunk in chunks)
        phrases = [GAPS] * self._has_gaps + [NO_TIMES] * is_untimed
        if len(set(phrases).difference(source.assumed)) > 1:  # their order is that of Python's blocks
            self._form.read_first_block(source)
        if len(set(phrases).difference(source.assumed)) > 1 or not self._form.ends_at(source, chunks[-1].header.end):
            return False
        for phrase in phrases:
            source.assume(phrase)
        highest = max(int(chunk.columns["process"].max()) for chunk in chunks)
        self._dialect.highest = max(self._dialect.highest, highest)
        vars(self._form.dialect).update(vars(self._dialect))
        return True
