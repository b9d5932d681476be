"""Turns the cells of a row into an operation as checkers know it: its name, its arguments, its result, its outcome."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.harness.core.op import FAIL, OK, OpType
from quorumquake.harness.history.spreadsheet import words
from quorumquake.harness.history.spreadsheet.columns import CellError, Column, cells_of, has_results
from quorumquake.harness.history.spreadsheet.literals import decimal_sign, read_number, structured
from quorumquake.harness.history.spreadsheet.outcomes import Outcomes
from quorumquake.harness.history.spreadsheet.sheet import Sheet
from quorumquake.harness.history.spreadsheet.words import CAS, DELETES, INCREMENTS, NULLS, READS, WRITES

_OPENING: Final = ("[", "{", "(", "#{", '"')
_BETWEEN: Final = re.compile(r"[,;|\s]+")
_GROUPED: Final = re.compile(r"\d{1,3}([,.]\d{3}){1,250}")
_CHANGE: Final = re.compile(r"(?=.{1,200}$)(.+?)\s*(?:->|=>|→|[,;/|\s])\s*(.+)")
_DECIMAL: Final = re.compile(r""""(?:[^"\\]|\\.)*+"?|'[^']*+'?|(?<![\w.+-])(-?\d++\.\d++)(?![\w.])""")
_INTEGER: Final = re.compile(r"0|-?[1-9]\d{0,17}")
_MOST_DIGITS: Final = 18


class Entry(NamedTuple):
    """An operation."""

    f: str
    asked: Any  # the value of the invocation
    answered: Any  # that of the completion
    type: OpType
    error: str = ""


class Values:
    """The values of all rows. What the operations are together decides what a cell means."""

    def __init__(self, sheet: Sheet, is_open: Sequence[bool]) -> None:
        self._sheet, self._names, self._known, self._output = sheet, sheet.names, set(sheet.names), sheet["output"]
        self._given = sheet["value" if "value" in sheet else "amount"]
        self._results = self._output if has_results(self._output, sheet) else self._given
        outcomes = Outcomes(sheet, self._results)
        self._outcomes, self._absent = outcomes.read(is_open), outcomes.absent
        reads = [at for at, name in enumerate(self._names) if name in READS and self._outcomes[at] == OK]
        returned = {at: self._results.cells[at] for at in reads if at not in self._absent}
        self._of_lists = any(map(self._is_list, returned.values()))
        self._of_strings = "append" in self._known and not self._of_lists
        self._counts = not self._of_lists and bool(self._known & {"add", *INCREMENTS})
        self._keys, self._sign = self._read_keys(), self._read_sign()
        self._check_empty_results(returned)
        self._spellings: defaultdict[Any, dict[str, bool]] = defaultdict(dict)  # of each value: whether it is written
        self._as_text, self._writing = set[str](), False

    def entries(self) -> list[Entry]:
        """Return all operations."""
        sheet, names = self._sheet, self._names
        tests = [at for _, at, _ in cells_of(sheet["expected"]) if names[at] in WRITES]
        if tests and sheet.choose("writes", f"the write in row {sheet.rows[tests[0]]} has an expected value") == "cas":
            for at in tests:
                names[at] = "cas"
        found = [self._entry(at) for at in range(len(names))]
        self._as_text = self._spellings_that_differ()
        return [self._entry(at) for at in range(len(names))] if self._as_text else found

    def _is_list(self, text: str) -> bool:
        """Whether a read returned a list. It may lack brackets if elements are added."""
        if text.startswith(_OPENING[:-1]):
            return True
        return bool({"add", "insert"} & self._known) and bool(_BETWEEN.search(text)) and not _GROUPED.fullmatch(text)

    def _read_keys(self) -> list[Any]:
        """Return the keys. Integers may be written as 5.0, unless another key is 5."""
        keys = self._sheet["key"].cells
        if "namespace" in self._sheet:
            return ["/".join(filter(None, pair)) for pair in zip(self._sheet["namespace"].cells, keys, strict=True)]
        texts = set(keys)
        whole = {text: text if text.removesuffix(".0") in texts else text.removesuffix(".0") for text in texts}
        numbers = {text: int(digits) for text, digits in whole.items() if _INTEGER.fullmatch(digits)}
        return [numbers.get(text, text) for text in keys]

    def _read_sign(self) -> str:
        """Return the decimal sign of the cells that may be single numbers."""
        lists = (READS if self._of_lists else set[str]()) | (set() if "expected" in self._sheet else CAS)
        own = [self._given, self._results, *(self._sheet[role] for role in ("expected", "amount"))]
        cells = cells_of(*{id(column): column for column in own if not self._of_strings}.values())
        times = cells_of(*(self._sheet[role] for role in ("start", "end", "duration")))
        return decimal_sign((cell for cell in cells if self._names[cell[1]] not in lists), times)

    def _check_empty_results(self, returned: Mapping[int, str]) -> None:
        """Raise a CellError if an empty result may also be one that the file does not have."""
        empty = [at for at, text in returned.items() if not text]
        wrote = any(name in WRITES and outcome == OK for name, outcome in zip(self._names, self._outcomes, strict=True))
        if empty and not self._of_lists and not self._of_strings and wrote:
            if len(empty) == len(returned):
                raise CellError(self._results, empty[0], "no read has a result: write null where a read found nothing")
            if any(text.lower() in NULLS for text in returned.values()):
                reason = "this read has no result, and others have null: write null if it found nothing"
                raise CellError(self._results, empty[0], reason)

    def _spellings_that_differ(self) -> set[str]:
        """Return the cells that stay text, because others such as 1.1 beside 1.10 would give the same value."""
        clashes = []
        for value, texts in self._spellings.items():
            written = [text for text in texts if texts[text]]
            if value is None:
                matters = {"none", "nil", "undefined"} & {text.lower() for text in written}
            else:  # programs often print 5 as 5.0
                matters = isinstance(value, float) or written[1:] or "e" in "".join(texts).lower()
            if len(texts) > 1 and matters:
                clashes.append((value, list(texts) if value is not None else written, written))
        if not clashes or self._counts or "transfer" in self._known:
            return set()
        if any(isinstance(value, float) and written[1:] for value, _, written in clashes):
            answer = self._sheet.given.get("values", "text")
        else:
            one, other, *_ = self._spellings[clashes[0][0]]
            answer = self._sheet.choose("values", f"{one!r} and {other!r} may be one value or two")
        return {text for value, texts, _ in clashes for text in texts if answer == "text" and text != str(value)}

    def _entry(self, at: int) -> Entry:
        name, outcome = self._names[at], self._outcomes[at]
        self._writing = name not in words.RETURNS
        f, asked, answered = self._operation(name, at, outcome)
        error = "" if outcome == OK else self._sheet["error"].cells[at] or self._sheet["outcome"].cells[at]
        if f == "dequeue" and outcome == OK and answered is None:
            outcome, error = FAIL, "empty"
        if f not in ("txn", "transfer", *words.IDS) and self._keys[at] != "":
            asked, answered = [self._keys[at], asked], [self._keys[at], answered]
        return Entry(f, asked, answered, outcome, "" if error.lower() in ("fail", "failed", "info") else error)

    def _operation(self, name: str, at: int, outcome: OpType) -> tuple[str, Any, Any]:
        """Return the name, the value of the invocation and that of the completion, without the key."""
        if name in ("txn", "transaction"):
            return self._transaction(at, outcome)
        if name in READS:
            return self._read(at, outcome)
        if name in words.RETURNS or name in words.IDS:  # these take nothing and return something
            column = self._results if not self._writing else self._output if self._output.cells[at] else self._given
            read, text = self._list if name == "drain" else self._value, "" if at in self._absent else column.cells[at]
            return name, None, read(column, at, text) if outcome == OK else None
        if name == "append" and self._of_lists:
            name, value = "txn", [["append", self._keys[at], self._argument(at)]]
        elif name == "transfer" and self._sheet.keys() & {"from", "amount"}:
            columns = {"amount": self._given, **self._sheet}
            value = {role: self._value(columns[role], at) for role in ("from", "to", "amount") if role in columns}
        else:
            name, value = self._write(name, at)
        return name, value, value

    def _write(self, name: str, at: int) -> tuple[str, Any]:
        """Return the name and the argument of an operation that changes something."""
        if name in CAS:
            return "cas", self._change(at)
        if name in ("acquire", "release", *words.BOUNDS) or (name in DELETES and not self._of_lists):
            return "write" if name in DELETES else name, None
        amount = self._sheet["amount"]
        if name in INCREMENTS or (name == "add" and amount.cells[at]):
            return "add", self._value(amount, at, amount.cells[at] or self._given.cells[at] or "1")
        if name in WRITES or (name == "insert" and "key" in self._sheet and not self._of_lists):
            return "put" if self._of_strings else "write", self._argument(at)
        known = {"insert": "add", "add": "add", "append": name, "enqueue": name, "transfer": name}
        return known.get(name, self._sheet["operation"].cells[at]), self._argument(at)

    def _argument(self, at: int) -> Any:
        has_own = self._sheet.keys() & {"value", "amount"} or self._counts or words.is_outcome(self._output.cells[at])
        column = self._given if has_own else self._output
        if not column.cells[at] and self._outcomes[at] != FAIL:
            hint = "" if "value" in self._sheet else ": name its column with --columns value=NAME"
            raise CellError(column, at, f"the {self._sheet['operation'].cells[at]} has no value{hint}")
        return self._text(column.cells[at]) if self._of_strings else self._value(column, at)

    def _read(self, at: int, outcome: OpType) -> tuple[str, Any, Any]:
        text, value = "" if at in self._absent else self._results.cells[at], None
        if outcome == OK and self._of_strings:
            value = self._text(text)
        elif outcome == OK:
            read = self._list if self._of_lists else self._value
            value = 0 if self._counts and at in self._absent else read(self._results, at, text)
        if "append" in self._known and self._of_lists:
            return "txn", [["r", self._keys[at], None]], [["r", self._keys[at], value]]
        return "get" if self._of_strings else "read", None, value

    def _transaction(self, at: int, outcome: OpType) -> tuple[str, Any, Any]:
        asked = self._value(self._given if "value" in self._sheet else self._output, at)
        done = self._value(self._output, at) if self._output.cells[at].startswith(_OPENING) and outcome == OK else asked
        if not isinstance(asked, list) or not all(isinstance(micro, list) and len(micro) == 3 for micro in asked):
            raise CellError(self._given, at, 'a transaction is a list such as [["append", "x", 1], ["r", "y", null]]')
        return "txn", [[f, key, None if f == "r" else value] for f, key, value in asked], done

    def _change(self, at: int) -> list[Any]:
        """Return the expected and the new value of a compare-and-set."""
        text = self._given.cells[at]
        if "expected" in self._sheet:
            return [self._value(self._sheet["expected"], at), self._value(self._given, at)]
        value = self._value(self._given, at) if text.startswith(_OPENING) else None
        if isinstance(value, list) and len(value) == 2:
            return value
        match = _CHANGE.fullmatch(text)
        if value is not None or match is None:
            raise CellError(self._given, at, f"{text!r} is not the expected and the new value: write them as [3, 4]")
        if _GROUPED.fullmatch(text):
            raise CellError(self._given, at, f"{text!r} can be one number or two: write [3, 4] for two")
        return [self._value(self._given, at, part) for part in match.groups()]

    def _text(self, text: str) -> str:
        """Return a string of a key-value store, in which an absent key is empty."""
        return "" if (not text or text.lower() in NULLS) and self._single(text, self._sign) is None else text

    def _list(self, column: Column, at: int, text: str) -> Any:
        if text.startswith(_OPENING):
            return self._value(column, at, text)
        if _GROUPED.fullmatch(text):
            raise CellError(column, at, f"{text!r} can be one number or several: write [1, 2] for several")
        return [self._value(column, at, part) for part in _BETWEEN.split(text) if part]

    def _value(self, column: Column, at: int, text: str | None = None) -> Any:
        text = column.cells[at] if text is None else text
        if not text.startswith(_OPENING):
            return self._single(text, self._sign)
        try:
            return structured(_DECIMAL.sub(self._as_single, text) if "." in text else text)
        except ValueError as error:
            raise CellError(column, at, str(error)) from None

    def _as_single(self, match: re.Match[str]) -> str:
        """Write a number in a list as the value that it has in a cell of its own."""
        return msgspec.json.encode(self._single(match[1], ".")).decode() if match[1] else match[0]

    def _single(self, text: str, sign: str) -> Any:
        """Return a number, None, or the text. Digits after a zero, as in a postal code, are text."""
        if text in self._as_text or (text.isdecimal() and text[0] == "0" and text[1:]):
            return text
        value = None
        if text.isdecimal() and len(text) <= _MOST_DIGITS:
            value = int(text)
        elif text and text.lower() not in NULLS:
            number = read_number(text, sign)
            if number is None or number.adjusted() >= _MOST_DIGITS:
                return text
            value = int(number) if number == number.to_integral_value() else float(number)
        spellings = self._spellings[value]
        spellings[text] = spellings.get(text, False) or self._writing
        return value
