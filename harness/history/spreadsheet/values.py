"""Turns the cells of a row into an operation as checkers know it: its name, its arguments, its result, its outcome."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from quorumquake.harness.core.op import FAIL, OK, OpType
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.columns import Cell, CellError, Column, cells_of
from quorumquake.harness.history.spreadsheet.literals import integer, is_code, structured
from quorumquake.harness.history.spreadsheet.numbers import number_style
from quorumquake.harness.history.spreadsheet.outcomes import NULLS, read_outcomes
from quorumquake.harness.history.spreadsheet.words import (
    CAS,
    DELETES,
    INCREMENTS,
    READS,
    WRITES,
    plain,
)

_OPENING: Final = ("[", "{", "(", "#{", '"')
_BETWEEN: Final = re.compile(r"[,;|\s]+")
_GROUPED: Final = re.compile(r"\d{1,3}([,.]\d{3}){1,250}")
_CHANGE: Final = re.compile(r"(.+?)\s*(?:->|=>|→|[,;/|\s])\s*(.+)")
_RESULTS: Final = frozenset(
    ("dequeue", "drain", "generate", "timestamp", "ts")
)  # these take nothing and return something
_LONGEST_CHANGE: Final = 200
_MOST_DIGITS: Final = 18


class Entry(NamedTuple):
    """An operation.

    Attributes:
        f: its name.
        asked: the value of the invocation.
        answered: the value of the completion.
        type: its outcome.
        error: why it is not ``ok``; may be empty.
    """

    f: str
    asked: Any
    answered: Any
    type: OpType
    error: str


def read_entries(columns: Mapping[str, Column], is_open: Sequence[bool], source: Source) -> list[Entry]:
    """Return the operations of all rows.

    Args:
        columns: the columns by meaning.
        is_open: whether the operation in each row has no end. Its outcome is then unknown.
        source: gets what was assumed.

    Raises:
        CellError: a cell has no clear meaning.
    """
    outcomes = read_outcomes(columns, is_open, source)
    return _Values(columns, outcomes).entries(source)


class _Values:
    """The values of all rows. What the operations are together decides what a cell means."""

    def __init__(self, columns: Mapping[str, Column], outcomes: Sequence[OpType]) -> None:
        self._columns = columns
        self._outcomes = outcomes
        self._names = [plain(text) for text in columns["operation"].cells]
        self._known = set(self._names)
        self._empty = Column("value", [""] * len(self._names))
        self._given = columns.get("value") or columns.get("output") or self._empty
        self._results = self._column_of_results()
        self._returned = [(self._results, at, self._results.cells[at]) for at in self._ok_reads()]
        self._of_lists = any(self._is_list(text) for _, _, text in self._returned)
        self._of_strings = "append" in self._known and not self._of_lists
        times = [columns[role] for role in ("start", "end", "duration") if role in columns]
        self._style = number_style(self._numbers(), cells_of(*times))
        self._check_empty_results()

    def _ok_reads(self) -> list[int]:
        return [at for at, name in enumerate(self._names) if name in READS and self._outcomes[at] == OK]

    def _column_of_results(self) -> Column:
        output = self._columns.get("output")
        return output if output and any(output.cells[at] for at in self._ok_reads()) else self._given

    def _is_list(self, text: str) -> bool:
        """Whether a read returned a list. It may lack brackets if elements are added."""
        if text.startswith(_OPENING[:-1]):
            return True
        return bool({"add", "insert"} & self._known) and bool(_BETWEEN.search(text)) and not _GROUPED.fullmatch(text)

    def _numbers(self) -> list[Cell]:
        """Return the cells that may be single numbers."""
        columns = {id(column): column for column in (self._given, self._results)}
        columns |= {
            id(self._columns[role]): self._columns[role] for role in ("expected", "amount") if role in self._columns
        }
        lists = {at for at, name in enumerate(self._names) if name in READS} if self._of_lists else set[int]()
        if "expected" not in self._columns:
            lists |= {at for at, name in enumerate(self._names) if name in CAS}
        return [cell for cell in cells_of(*columns.values()) if cell[1] not in lists] if not self._of_strings else []

    def _check_empty_results(self) -> None:
        """Raise a CellError if an empty result may also be one that the file does not have."""
        empty = [(column, at) for column, at, text in self._returned if not text]
        wrote = any(name in WRITES and self._outcomes[at] == OK for at, name in enumerate(self._names))
        if empty and not self._of_lists and not self._of_strings and wrote:
            if len(empty) == len(self._returned):
                raise CellError(*empty[0], "no read has a result: write null where a read found nothing")
            if any(text.lower() in NULLS for _, _, text in self._returned):
                raise CellError(
                    *empty[0], "this read has no result, and others have null: write null if it found nothing"
                )

    def entries(self, source: Source) -> list[Entry]:
        """Return all operations; ``source`` gets a warning if some do not count."""
        errors = self._columns.get("error")
        found = []
        missing = 0
        for at, outcome in enumerate(self._outcomes):
            f, asked, answered = self._operation(at, outcome)
            if f == "dequeue" and outcome == OK and answered is None:
                outcome = FAIL  # noqa: PLW2901 (the queue was empty, so nothing happened)
            missing += f == "read" and outcome == FAIL and self._columns["outcome"].cells[at].startswith("404")
            reason = errors.cells[at] if errors else ""
            if not reason and "outcome" in self._columns:
                reason = self._columns["outcome"].cells[at]
                reason = "" if reason.lower() in ("fail", "failed", "info") else reason
            found.append(Entry(f, asked, answered, outcome, reason if outcome != OK else ""))
        if missing:
            source.warnings.append(
                f"{missing} reads with the status 404 do not count: give them the outcome ok and the value null if the "
                "key was absent"
            )
        return found

    def _operation(self, at: int, outcome: OpType) -> tuple[str, Any, Any]:
        """Return the name, the value of the invocation and that of the completion."""
        name = self._names[at]
        if name in ("txn", "transaction"):
            return self._transaction(at, outcome)
        if name in READS:
            return self._read(at, outcome)
        if name in _RESULTS:
            return name, None, self._returned_by(name, at) if outcome == OK else None
        if name == "append" and self._of_lists:
            change = [["append", self._key(at), self._argument(at, outcome)]]
            return "txn", change, change
        if name == "transfer" and "amount" in self._columns:
            roles = [role for role in ("from", "to", "amount") if role in self._columns]
            value: Any = {role: self._value(self._columns[role], at) for role in roles}
        else:
            name, value = self._write(name, at, outcome)
            value = self._with_key(at, value)
        return name, value, value

    def _write(self, name: str, at: int, outcome: OpType) -> tuple[str, Any]:
        """Return the name and the argument of an operation that changes something."""
        if name in CAS:
            return "cas", self._change(at)
        if name in ("acquire", "release") or (name in DELETES and not self._of_lists):
            return "write" if name in DELETES else name, None
        if name in INCREMENTS:
            return "add", self._value(self._given, at, self._given.cells[at] or "1")
        value = self._argument(at, outcome)
        if name in WRITES or (name == "insert" and "key" in self._columns and not self._of_lists):
            return "put" if self._of_strings else "write", value
        known = {"insert": "add", "add": "add", "append": name, "enqueue": name, "transfer": name}
        return known.get(name, self._columns["operation"].cells[at]), value

    def _argument(self, at: int, outcome: OpType) -> Any:
        text = self._given.cells[at]
        if not text and outcome != FAIL:
            raise CellError(self._given, at, f"the {self._columns['operation'].cells[at]} has no value")
        return self._text(text) if self._of_strings else self._value(self._given, at)

    def _returned_by(self, name: str, at: int) -> Any:
        output = self._columns.get("output", self._given)
        column = output if output.cells[at] else self._given
        return self._list(column, at, column.cells[at]) if name == "drain" else self._value(column, at)

    def _read(self, at: int, outcome: OpType) -> tuple[str, Any, Any]:
        text = self._results.cells[at]
        value: Any = None
        if outcome == OK and self._of_strings:
            value = self._text(text)
        elif outcome == OK:
            value = (self._list if self._of_lists else self._value)(self._results, at, text)
        if "append" in self._known and self._of_lists:
            return "txn", [["r", self._key(at), None]], [["r", self._key(at), value]]
        name = "get" if self._of_strings else "read"
        return name, self._with_key(at, None), self._with_key(at, value)

    def _transaction(self, at: int, outcome: OpType) -> tuple[str, Any, Any]:
        asked = self._value(self._given, at)
        output = self._columns.get("output")
        done = self._value(output, at) if output and output.cells[at] and outcome == OK else asked
        if not isinstance(asked, list) or not all(isinstance(micro, list) and len(micro) == 3 for micro in asked):
            raise CellError(self._given, at, 'a transaction is a list such as [["append", "x", 1], ["r", "y", null]]')
        return "txn", [[f, key, None if f == "r" else value] for f, key, value in asked], done

    def _change(self, at: int) -> list[Any]:
        """Return the expected and the new value of a compare-and-set."""
        text = self._given.cells[at]
        if "expected" in self._columns:
            return [self._value(self._columns["expected"], at), self._value(self._given, at)]
        value = self._value(self._given, at) if text.startswith(_OPENING) else None
        if isinstance(value, list) and len(value) == 2:
            return value
        match = _CHANGE.fullmatch(text) if len(text) < _LONGEST_CHANGE else None
        if value is not None or match is None:
            raise CellError(self._given, at, f"{text!r} is not the expected and the new value: write them as [3, 4]")
        if _GROUPED.fullmatch(text):
            raise CellError(self._given, at, f"{text!r} can be one number or two: write [3, 4] for two")
        return [self._value(self._given, at, part) for part in match.groups()]

    # Keys and values.

    def _key(self, at: int) -> Any:
        text = self._columns["key"].cells[at] if "key" in self._columns else ""
        return integer(text)

    def _with_key(self, at: int, value: Any) -> Any:
        return [self._key(at), value] if "key" in self._columns and self._columns["key"].cells[at] else value

    @staticmethod
    def _text(text: str) -> str:
        """Return a string of a key-value store, in which an absent key is empty."""
        return "" if text.lower() in NULLS else text

    def _list(self, column: Column, at: int, text: str) -> Any:
        if text.startswith(_OPENING):
            return self._value(column, at, text)
        if _GROUPED.fullmatch(text):
            raise CellError(column, at, f"{text!r} can be one number or several: write [1, 2] for several")
        return [self._value(column, at, part) for part in _BETWEEN.split(text) if part]

    def _value(self, column: Column, at: int, text: str | None = None) -> Any:
        text = column.cells[at] if text is None else text
        if text.isdecimal() and text[0] != "0" and len(text) <= _MOST_DIGITS:
            return int(text)
        if not text or text.lower() in NULLS:
            return None
        if text.startswith(_OPENING):
            try:
                return structured(text)
            except ValueError as error:
                raise CellError(column, at, str(error)) from None
        number = None if is_code(text) else self._style.read(text)
        if number is None or number.adjusted() >= _MOST_DIGITS:
            return text
        return int(number) if number == number.to_integral_value() else float(number)
