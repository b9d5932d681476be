"""A file that is not plain, as JSON lines in the words of this harness, and the questions that the file leaves open.

The reader follows one answer and records the others. A verdict counts only if these give it, too.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import IO, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Codes, Integers, Longs
from quorumquake.harness.core.op import SET_UP, Op
from quorumquake.harness.history.format import Block, JsonLines, decode_lines
from quorumquake.harness.history.importers.names import SETTINGS, SKIP, Given
from quorumquake.harness.history.importers.words import UNCHECKED
from quorumquake.harness.history.source import Source

_DECODER: Final = msgspec.json.Decoder(Op)
_MOST_KEYS: Final = 8  # fields that are tried as the key; each takes a check of its own


class Doubt(NamedTuple):
    """Another way to read a file."""

    question: str  # what is open, and the option that settles it
    columns: Mapping[str, str] | None  # what this reading adds to ``--columns``; None: it cannot be judged
    against: tuple[bool, ...] = (True, False)  # the verdicts that it calls into question


class Doubts(list[Doubt]):
    """The other ways to read one file."""

    def __init__(self, given: Given) -> None:
        super().__init__()
        self.given, self._given = given, given.columns

    def choose(self, setting: str, question: str) -> str:
        """Return the user's answer, or else the first one. For most settings the second one is only stricter."""
        first, second = SETTINGS[setting]
        if setting not in self._given and not any(doubt.columns == {setting: second} for doubt in self):
            question = f"{question}: say --columns {setting}={first} or {setting}={second}"
            against = (True, False) if setting in ("values", "written") else (True,)
            self.append(Doubt(question, {setting: second}, against))
        return self._given.get(setting) or first

    def is_absent(self, error: object) -> bool:
        """Whether the user says that a read with this error found its key absent. Otherwise, it may have."""
        return self.choose("missing", f"a read may have found its key absent ({error!a:.60})") == "absent"

    def of_keys(self, fields: Mapping[str, Doubt], role: str) -> None:
        """Add the readings in which a field has this role. Its question has ``{}`` in place of the option."""
        names = sorted(fields, key=lambda name: True not in fields[name].against)  # the likely ones first
        readings = [{role: name} for name in names]
        if names[1:] and role == "key":
            readings.append({"namespace": names[0], role: names[1]})
        for columns in readings:
            doubt, option = fields[columns[role]], ",".join(map("=".join, columns.items()))
            question = doubt.question.replace("{}", f"--columns {option}")
            self.append(Doubt(question, columns if columns[role] in names[:_MOST_KEYS] else None, doubt.against))

    def of_unchecked(self, names: Iterable[str]) -> None:
        """Doubt a verdict on operations of another tool that have the names of our own, which no checker reads."""
        for name in sorted(UNCHECKED.intersection(names)):
            if not self.given.operation(name):
                self.of_operation(name, f"no checker reads the operation {name}", f"{SKIP}={name}")

    def of_operation(self, name: str, why: str, other: str) -> None:
        """Doubt a verdict that leaves out the operations of this name. ``other`` confirms that they do not count."""
        is_read = "read" in name.lower()
        meant = "write" if name == SET_UP else "read"
        question = f"{why}: say what it does, as in --columns {meant}={name}, or --columns {other}"
        self.append(Doubt(question, None, (True,)))
        self += [Doubt(question, {word: name}, (False,)) for word in ("write", "delete", "add") if not is_read]


class Lines(NamedTuple):
    """What is known about each line without reading it."""

    number: Longs  # what messages call the entry: its row, or its index in the file
    time: Integers  # nanoseconds; -1 if the file has none
    process: Longs
    type: Codes


class Translation(Source):
    """The JSON lines of a file.

    Attributes:
        original: the file.
        title: its format.
        given: what the user has said about it.
        doubts: the other readings.
        timing: one more doubt, which applies unless the order of the operations is known.
    """

    def __init__(self, original: Source, file: IO[bytes], lines: Lines, title: str, doubts: Doubts) -> None:
        file.flush()
        super().__init__(os.dup(file.fileno()), original.name, original.warnings)
        self.assumed, self.needed, self.numbers = original.assumed, original.needed, lines.number
        self.original, self.lines, self.title, self.given = original, lines, title, doubts.given
        self.doubts: Sequence[Doubt] = doubts
        self.timing: Doubt | None = None

    def line_of(self, at: int) -> int:
        """See ``Source``."""
        return self.line_at(min(super().line_of(at), len(self.lines.number)) - 1)

    def line_at(self, position: int) -> int:
        """Return the line of the file that has the entry at this position."""
        return int(self.lines.number[position])

    def sha256(self) -> str:
        """Return the SHA-256 of the file."""
        return self.original.sha256()


class TranslatedLines(JsonLines):
    """The ``Format`` of a ``Translation``."""

    def __init__(self, source: Translation) -> None:
        self.title, self.foreign, self._lines = source.title, True, source.lines

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """See ``Format``."""
        if (lines := self._lines).time.dtype == np.int64:
            for text in source.line_blocks(start):
                if (decoded := decode_lines(text, _DECODER)) is None:
                    break  # a value is beyond a limit, which ``JsonLines`` reports
                ops, ends = decoded
                part = slice(first, first + len(ops))
                types = lines.type[part].astype(np.int64)
                yield Block(ops, lines.time[part], lines.process[part], types, start, np.diff(ends, prepend=0))
                start, first = start + len(text), part.stop
        yield from super().blocks(source, start, first, time)
