"""A table that is being read, and the doubts about its columns and cells."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from quorumquake.harness.history.importers.names import Given, doubted_by_key, role_of
from quorumquake.harness.history.importers.spreadsheet.columns import Column
from quorumquake.harness.history.importers.translation import Doubt, Doubts
from quorumquake.harness.history.importers.words import NULLS, RETURNS, is_outcome, plain
from quorumquake.harness.history.source import Source

# Spreadsheet programs show an integer of 12 digits or more with an exponent, and keep only 15 digits of it.
_ROUNDED: Final = re.compile(r"-?\d(?:[.,]\d{1,14}[eE]\+?|[eE]\+)(?:1[1-9]|[23]\d)")
_DIGITS: Final = 15
_MAY_BE: Final = "the column {0!r} may be the {1}: say {{}}, or {1}= if it is not"


class Sheet(dict[str, Column]):
    """The columns by meaning; one that the table lacks is empty. ``given`` is from ``--columns``."""

    def __init__(self, columns: Mapping[str, Column], rows: Sequence[int], given: Given, file: Source) -> None:
        super().__init__(columns)
        self.rows, self.given, self.assume = rows, given.columns, file.assume
        names = {text: given.operation(text) or plain(text) for text in set(self["operation"].cells)}
        self.names, self.known = list(map(names.__getitem__, self["operation"].cells)), set(names.values())
        if self.known <= {"acquire", "release"} and "value" in self and "output" not in self:
            self["output"] = self.pop("value")  # these take nothing
        self.doubts = Doubts(given)
        self._empty = Column("value", "value", [""] * len(rows))
        self.doubts.of_unchecked(names)

    def __missing__(self, role: str) -> Column:
        return self._empty

    def drop_cells(self) -> None:
        """Free the memory of the cells. The columns keep their names."""
        self.update({role: column._replace(cells=()) for role, column in self.items()})
        self.names, self._empty = [], self._empty._replace(cells=())

    def doubt_columns(self, unused: Sequence[Column]) -> None:
        """Add the readings in which an unused column is the outcome, the output or a part of the key."""
        settled, keys = {*self, *self.doubts.given.fields}, dict[str, Doubt]()
        part = "namespace" if "key" in self else "key"
        for column in unused:
            texts, hint = set(column.cells), role_of(column.name)
            rows = zip(column.cells, self.names, self["value"].cells, strict=True)
            answers = (text for text, name, own in rows if name in RETURNS and (not own or own.lower() in NULLS))
            has_outcomes = all(map(is_outcome, texts)) and ("200" in texts or not any(map(str.isdecimal, texts)))
            is_output = hint == "output?" or (not hint and "" in texts and any(answers))
            role = "outcome" if has_outcomes or hint == "outcome?" else "output" if is_output else part
            if role != part and role not in settled:
                question = _MAY_BE.format(column.name, role).replace("{}", f"--columns {role}={column.label}")
                self.doubts.append(Doubt(question, {role: column.label}))
            is_flag = has_outcomes and not hint and {*map(plain, texts)} == {"true", "false"}
            may_be_key = part not in settled and (role == part or is_flag) and (hint or "" not in texts)
            if may_be_key and (against := doubted_by_key(column.name, texts, len(self.names))):
                keys[column.label] = Doubt(_MAY_BE.format(column.name, part), None, against)
        self.doubts.of_keys(keys, part)

    def doubt_cells(self) -> None:
        """Doubt numbers that have lost digits, and add the reading in which the values of increments are sums."""
        for column in (self[role] for role in ("key", "value", "output", "expected") if role in self):
            long = [text for text in column.cells if 4 <= len(text) <= 25 and not text.isdecimal()]
            whole = [text for text in column.cells if len(text) > _DIGITS + 1 and text.isdecimal()]
            is_cut = max((len(text.rstrip("0")) for text in whole), default=0) in (_DIGITS - 1, _DIGITS)
            text = whole[0] if is_cut else next(filter(_ROUNDED.fullmatch, long), "")
            if text and "values" not in self.given:
                question = f"{text!r} in the column {column.name!r} may have lost its last digits: save the column"
                self.doubts.append(Doubt(f"{question} as text, or say --columns values=numbers if it has not", None))
        value = self["value"]
        pairs = zip(value.cells, self.names, strict=True) if "increment" in self.known else ()
        amounts = [text for text, name in pairs if name == "increment" and text]
        if len(set(amounts)) == len(amounts) > 1 and not {"amount", "output"} & {*self, *self.given}:
            say = f"say --columns output= for amounts, or value=,output={value.label} for results"
            question = f"the column {value.name!r} may have the amounts or the results of increments: {say}"
            self.doubts.append(Doubt(question, {"value": "", "output": value.label}, (False,)))
