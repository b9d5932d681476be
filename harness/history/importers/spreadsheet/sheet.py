"""A table that is being read, and the questions that it leaves open.

The reader follows one answer and records the others. A verdict counts only if these give it, too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorumquake.harness.history.importers.spreadsheet.columns import SETTINGS, Column
from quorumquake.harness.history.importers.spreadsheet.words import INCREMENTS, READS, is_outcome, plain
from quorumquake.harness.history.source import Source


class Doubt(NamedTuple):
    """Another way to read a table."""

    question: str  # what is open, and the option that settles it
    columns: Mapping[str, str] | None  # what this reading adds to ``--columns``; None: it is known to be invalid
    against: tuple[bool, ...] = (True, False)  # the verdicts that it calls into question


class Sheet(dict[str, Column]):
    """The columns by meaning; one that the table lacks is empty. ``given`` is from ``--columns``."""

    def __init__(
        self, columns: Mapping[str, Column], rows: Sequence[int], given: Mapping[str, str], file: Source
    ) -> None:
        super().__init__(columns)
        self.rows, self.given, self.assume = rows, given, file.assume
        names = {text: plain(text) for text in set(self["operation"].cells)}
        self.names, self.known = list(map(names.__getitem__, self["operation"].cells)), set(names.values())
        self.doubts: list[Doubt] = []
        self._empty = Column("value", "value", [""] * len(rows))

    def __missing__(self, role: str) -> Column:
        return self._empty

    def drop_cells(self) -> None:
        """Free the memory of the cells. The columns keep their names."""
        self.update({role: column._replace(cells=()) for role, column in self.items()})
        self.names, self._empty = [], self._empty._replace(cells=())

    def choose(self, setting: str, question: str) -> str:
        """Return the user's answer, or else the first one. Except for values, the second one is only stricter."""
        first, second = SETTINGS[setting]
        if setting not in self.given:
            question = f"{question}: say --columns {setting}={first} or {setting}={second}"
            self.doubts.append(Doubt(question, {setting: second}, (True, False) if setting == "values" else (True,)))
        return self.given.get(setting, first)

    def doubt_columns(self, unused: Sequence[Column]) -> None:
        """Add the readings in which an unused column is the outcome or a part of the key, or the values are sums."""
        settled = {*self, *self.given}
        for column in unused:
            texts = set(column.cells)
            changed = (text for text, name in zip(column.cells, self.names, strict=True) if name not in READS)
            is_key = 1 < len(texts) < len(self.names) and "" not in texts and set(changed) == texts
            has_outcomes = all(map(is_outcome, texts)) and ("200" in texts or not any(map(str.isdecimal, texts)))
            role = "outcome" if has_outcomes else "namespace" if "key" in self else "key"
            if (has_outcomes or is_key) and role not in settled:
                say = f"say --columns {role}={column.label}, or {role}= if it is not"
                question = f"the column {column.name!r} may be the {role}: {say}"
                self.doubts.append(Doubt(question, {role: column.label}, (False, has_outcomes)))
        value = self["value"]
        pairs = zip(value.cells, self.names, strict=True) if self.known & INCREMENTS else ()
        amounts = [text for text, name in pairs if name in INCREMENTS and text]
        if len(set(amounts)) == len(amounts) > 1 and not {"amount", "output"} & settled:
            say = f"say --columns output= for amounts, or value=,output={value.label} for results"
            question = f"the column {value.name!r} may have the amounts or the results of increments: {say}"
            self.doubts.append(Doubt(question, {"value": "", "output": value.label}, (False,)))
