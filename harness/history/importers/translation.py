"""A file that is not plain, as JSON lines in the words of this harness, and the questions that the file leaves open.

The reader follows one answer and records the others. A verdict counts only if these give it, too.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import IO, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Codes, Integers, Longs
from quorumquake.harness.core.op import SET_UP, Op
from quorumquake.harness.history.format import Block, JsonLines, decode_lines
from quorumquake.harness.history.importers.names import (
    AGAINST_BOTH,
    AGAINST_INVALID,
    AGAINST_VALID,
    SETTINGS,
    SKIP,
    Given,
)
from quorumquake.harness.history.importers.words import UNCHECKED
from quorumquake.harness.history.source import Source

_DECODER: Final = msgspec.json.Decoder(Op)
_MOST_KEYS: Final = 8  # fields that are tried as the key; each takes a check of its own


class Doubt(NamedTuple):
    """An ambiguity in a file: another reading, under which the verdict may differ."""

    question: str  # what is open, and the option that settles it
    columns: Mapping[str, str] | None  # what this reading adds to ``--columns``; None: it cannot be judged
    against: tuple[bool, ...] = AGAINST_BOTH  # the verdicts that it calls into question


class Doubts(list[Doubt]):
    """The ambiguities of one file, each with the ``--columns`` option that settles it."""

    def __init__(self, given: Given) -> None:
        super().__init__()
        self.given = given
        self._given = given.columns

    def choose(self, setting: str, question: str) -> str:
        """Return the user's value for a two-valued setting of ``--columns``, or else its default.

        With the default, record ``question`` as an ambiguity, so that the check also tries the other value.
        """
        first, second = SETTINGS[setting]
        if setting not in self._given and not any(doubt.columns == {setting: second} for doubt in self):
            question = f"{question}: say --columns {setting}={first} or {setting}={second}"
            against = AGAINST_BOTH if setting in ("values", "written") else AGAINST_VALID
            self.append(Doubt(question, {setting: second}, against))
        return self._given.get(setting) or first

    def is_absent(self, error: object) -> bool:
        """Whether ``--columns missing=absent`` turns a read with this error into a read of nil.

        Add a doubt if the user has not set ``missing``.
        """
        return self.choose("missing", f"a read may have found its key absent ({error!a:.60})") == "absent"

    def of_keys(self, fields: Mapping[str, Doubt], role: str) -> None:
        """Record an ambiguity for each ignored field that may be the key or the namespace, as ``role`` says.

        ``fields`` has a template by field name; its question for the user has ``{}`` in place of the option.
        """
        names = sorted(fields, key=lambda name: True not in fields[name].against)  # the likely ones first
        readings = [{role: name} for name in names]
        if names[1:] and role == "key":
            readings.append({"namespace": names[0], role: names[1]})
        for columns in readings:
            doubt = fields[columns[role]]
            option = ",".join(map("=".join, columns.items()))
            question = doubt.question.replace("{}", f"--columns {option}")
            self.append(Doubt(question, columns if columns[role] in names[:_MOST_KEYS] else None, doubt.against))

    def of_unchecked(self, names: Iterable[str]) -> None:
        """Record an ambiguity for each operation name that checkers skip, unless ``--columns`` explains it."""
        for name in sorted(UNCHECKED.intersection(names)):
            if not self.given.operation(name):
                self.of_operation(name, f"no checker reads the operation {name}", f"{SKIP}={name}")

    def of_operation(self, name: str, why: str, other: str) -> None:
        """Put the verdict in doubt because the check leaves out some operations, which may have read or written.

        Args:
            name: the name of these operations.
            why: why they are left out.
            other: the value of ``--columns`` by which the user confirms that they do not count.
        """
        is_read = "read" in name.lower()
        meant = "write" if name == SET_UP else "read"
        question = f"{why}: say what it does, as in --columns {meant}={name}, or --columns {other}"
        self.append(Doubt(question, None, AGAINST_VALID))
        if not is_read:
            self.extend(Doubt(question, {word: name}, AGAINST_INVALID) for word in ("write", "delete", "add"))


class Lines(NamedTuple):
    """The number, time, process and type of each line of a translation, as arrays."""

    number: Longs  # what messages call the entry: its row, or its index in the file
    time: Integers  # nanoseconds; -1 if the file has none
    process: Longs
    type: Codes


class Translation(Source):
    """A temporary file with another tool's history, rewritten as the JSON lines of this harness.

    Attributes:
        original: the file.
        title: its format.
        given: what the user has said about it.
        doubts: the other readings.
        timing: one more doubt, which applies unless the order of the operations is known.
    """

    def __init__(self, original: Source, file: IO[bytes], lines: Lines, title: str, doubts: Doubts) -> None:
        super().__init__(file, original.name, original.warnings)
        self.assumed = original.assumed
        self.needed = original.needed
        self.numbers = lines.number
        self.original = original
        self.lines = lines
        self.title = title
        self.given = doubts.given
        self.doubts: Sequence[Doubt] = doubts
        self.timing: Doubt | None = None

    def line_of(self, at: int) -> int:
        """Return the line of the original file that corresponds to the byte ``at`` of the translation."""
        return self.line_at(min(super().line_of(at), len(self.lines.number)) - 1)

    def line_at(self, position: int) -> int:
        """Return the line of the file that has the entry at this position."""
        return int(self.lines.number[position])

    def sha256(self) -> str:
        """Return the SHA-256 of the original file."""
        return self.original.sha256()


class TranslatedLines(JsonLines):
    """The ``Format`` of a ``Translation``."""

    def __init__(self, source: Translation) -> None:
        self.title = source.title
        self.foreign = True
        self._lines = source.lines

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """Yield the translated operations in blocks from the byte ``start`` on, as ``Format.blocks``."""
        if (lines := self._lines).time.dtype == np.int64:
            for text in source.line_blocks(start):
                if (decoded := decode_lines(text, _DECODER)) is None:
                    break  # a value is beyond a limit, which ``JsonLines`` reports
                ops, ends = decoded
                part = slice(first, first + len(ops))
                types = lines.type[part].astype(np.int64)
                yield Block(ops, lines.time[part], lines.process[part], types, start, np.diff(ends, prepend=0))
                start = start + len(text)
                first = part.stop
        yield from super().blocks(source, start, first, time)
