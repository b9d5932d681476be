"""Turns the cells of a row into an operation as checkers know it: its name, its arguments, its result, its outcome."""

import itertools
import re
from collections.abc import Container, Iterable, Sequence
from typing import Any, Final

import numpy as np

from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.op import FAIL, OK, OpType
from quorumquake.harness.history.importers import words
from quorumquake.harness.history.importers.spreadsheet.alike import first_alike, firsts, groups, objects, pick
from quorumquake.harness.history.importers.spreadsheet.columns import CellError, Sheet, has_results
from quorumquake.harness.history.importers.spreadsheet.events import TableOps, packed
from quorumquake.harness.history.importers.spreadsheet.literals import OPENING, Spellings, decimal_sign, samples
from quorumquake.harness.history.importers.spreadsheet.outcomes import Outcomes
from quorumquake.harness.history.importers.words import NULLS

_BETWEEN: Final = re.compile(r"[,;|\s]+")
_GROUPED: Final = re.compile(r"\d{1,3}([,.]\d{3}){1,250}")
TRANSACTION: Final = 'a transaction is a list such as [["append", "x", 1], ["r", "y", null]]'
_CHANGE: Final = re.compile(r"(?=.{1,200}$)(.+?)\s*(?:->|=>|→|[,;/|\s])\s*(.+)")
_INTEGER: Final = re.compile(r"0|-?[1-9]\d{0,17}")

_Places = Sequence[int]  # the positions of rows with the same operation and outcome
_Operations = tuple[str, list[Any], list[Any]]  # their name, and the values of their invocations and completions


class Values:
    """Converts the rows of a sheet to operations. The mix of operations in the sheet decides what a cell means."""

    def __init__(self, sheet: Sheet, is_open: Mask) -> None:
        self._sheet = sheet
        self._names = sheet.names
        self._known = sheet.known
        self._output = sheet["output"]
        self._given = sheet["value" if "value" in sheet else "amount"]
        self._results = self._output if has_results(self._output, sheet) else self._given
        outcomes = Outcomes(sheet, self._results)
        self._outcomes = outcomes.read(is_open)
        self._absent = outcomes.absent
        self._rows = firsts(outcomes.first)  # each stands for others with the same operation and outcome
        self._row_of = np.searchsorted(self._rows, outcomes.first)
        is_ok = (self._outcomes[self._rows] == OK)[self._row_of]
        reads: list[int] = np.flatnonzero(self._named({"read"}) & is_ok & ~self._absent).tolist()
        returned = pick(self._results.cells, reads)
        self._of_lists = self._has_list(returned)
        self._of_strings = "append" in self._known and not self._of_lists
        self._counts = not self._of_lists and bool(self._known & {"add", "increment"})
        self._keys = self._read_keys()
        self._sign = self._read_sign()
        if "" in returned and not self._of_lists and not self._of_strings and (self._named({"write"}) & is_ok).any():
            self._check_empty_results(reads[returned.index("")], returned)
        self._spellings = Spellings(self._sign)

    def entries(self) -> TableOps:
        """Parse all rows of the table, and return each one's operation name, argument, result, outcome and error."""
        sheet = self._sheet
        names = self._names
        expected = sheet["expected"].cells if "expected" in sheet else ()
        tests = [at for at, text in enumerate(expected) if text and names[at] == "write"]
        question = f"the write in row {sheet.rows[tests[0]]} has an expected value" if tests else ""
        if tests and sheet.doubts.choose("writes", question) == "cas":
            for at in tests:
                names[at] = "cas"
            self._rows = list(range(len(names)))
            self._row_of = np.arange(len(names))
        keys = ((sheet["operation"].cells[at], names[at], self._outcomes[at], self._absent[at]) for at in self._rows)
        alike = list(groups(first_alike(keys)[self._row_of]))
        found = self._read_all(alike)
        if self._counts or "transfer" in self._known:
            return found  # these compute with numbers, however they are spelled
        if self._spellings.has_other_integers():
            self._spellings = Spellings(self._sign, notes_all=True)
            found = self._read_all(alike)
        if not self._spellings.may_clash():
            return found
        self._spellings = Spellings(self._sign, notes_all=True)
        self._read_all(np.arange(len(names)).reshape(-1, 1))  # a question names the first spellings in the file
        self._spellings = Spellings(self._sign, as_text=self._spellings.that_differ(sheet))
        return self._read_all(alike)

    def _named(self, names: Container[str]) -> Mask:
        """Return which rows have one of these operations."""
        return np.array([self._names[at] in names for at in self._rows])[self._row_of]

    def _has_list(self, texts: Sequence[str]) -> bool:
        """Whether a read returned a list. It may lack brackets if elements are added."""
        lists = (text for text in texts if text.startswith(OPENING[:-1]) and text.lower() not in NULLS)
        if re.search(r"[\[{(]", "".join(texts)) and any(lists):
            return True
        adds = bool({"add", "insert"} & self._known)
        return adds and any(_BETWEEN.search(text) and not _GROUPED.fullmatch(text) for text in texts)

    def _read_keys(self) -> list[Any]:
        """Return the keys. Integers may be written as 5.0, unless another key is 5."""
        keys = self._sheet["key"].cells
        if "namespace" in self._sheet:
            return ["/".join(filter(None, pair)) for pair in zip(self._sheet["namespace"].cells, keys, strict=True)]
        texts = set(keys)
        whole = {text: text if text.removesuffix(".0") in texts else text.removesuffix(".0") for text in texts}
        numbers = {text: int(digits) for text, digits in whole.items() if _INTEGER.fullmatch(digits)}
        return list(map(numbers.get, keys, keys))

    def _read_sign(self) -> str:
        """Return the table's decimal sign, a point or a comma, judged by the cells that do not hold lists."""
        lists = ["read"] if self._of_lists else []  # the operations whose cells have several values
        if "expected" not in self._sheet:
            lists.append("cas")
        own = [self._given, self._results, *(self._sheet[role] for role in ("expected", "amount"))]
        columns = {id(column): column for column in own if not self._of_strings and any(column.cells)}.values()
        places: list[int] = np.flatnonzero(~self._named(lists)).tolist()
        clocks = (self._sheet[role] for role in ("start", "end", "duration"))
        times = (cell for column in clocks for cell in samples(column, range(len(column.cells))))
        return decimal_sign((cell for column in columns for cell in samples(column, places)), times)

    def _check_empty_results(self, first: int, returned: Sequence[str]) -> None:
        """Raise a CellError at the row ``first`` if an empty result may mean "not recorded" instead of nil.

        That is so if all the ``returned`` results are empty, or if others say null.
        """
        if not any(returned):
            raise CellError(self._results, first, "no read has a result: write null where a read found nothing")
        if any(text.lower() in NULLS for text in returned):
            reason = "this read has no result, and others have null: write null if it found nothing"
            raise CellError(self._results, first, reason)

    def _read_all(self, alike: Iterable[Longs]) -> TableOps:
        """Return the operations of these groups of rows. Raise the CellError of the first row that has one."""
        found = TableOps.empty(np.array(self._sheet.rows, np.int64))
        first: CellError | None = None
        for places in alike:
            while len(earlier := places[places < first.at] if first else places):
                try:
                    self._read_group(earlier, found)
                    break
                except CellError as error:
                    first = error
        if first is not None:
            raise first
        return found

    def _read_group(self, places: Longs, found: TableOps) -> None:
        """Parse rows that have the same operation and outcome, and store their operations in ``found``."""
        rows: list[int] = places.tolist()
        name = self._names[rows[0]]
        outcome = self._outcomes[rows[0]]
        self._spellings.writing = name not in words.RETURNS
        f, asked, answered = self._operations(name, rows, outcome)
        found.f[places] = f
        found.type[places] = outcome
        if outcome != OK:
            errors = self._sheet["error"].cells
            outcomes = self._sheet["outcome"].cells
            said = [errors[at] or outcomes[at] for at in rows]
            found.error[places] = [None if text.lower() in ("", "fail", "failed", "info") else text for text in said]
        elif f == "dequeue":
            empty = places[[value is None for value in answered]]
            found.type[empty] = FAIL
            found.error[empty] = "empty"
        is_same = asked is answered
        if f not in ("txn", "transfer", *words.IDS):
            keys = pick(self._keys, rows)
            asked = _with_keys(keys, asked)
            answered = asked if is_same else _with_keys(keys, answered)
        elif f == "txn" and "transaction" not in self._sheet:
            asked = packed(asked)
            answered = asked if is_same else packed(answered)
        found.asked[places] = objects(asked)
        found.answered[places] = objects(answered)

    def _operations(self, name: str, rows: _Places, outcome: OpType) -> _Operations:
        """Return the standard name of the rows' operation, and their invoked and completed values without keys."""
        if name == "txn":
            return self._transactions(rows, outcome)
        if name == "read":
            return self._reads(rows, outcome)
        if name in words.RETURNS or name in words.IDS:  # these take nothing and return something
            nothing = [None] * len(rows)
            return name, nothing, self._returned(name, rows) if outcome == OK else nothing
        if name == "append" and self._of_lists:
            pairs = zip(pick(self._keys, rows), self._arguments(rows), strict=True)
            name = "txn"
            values = [[["append", key, value]] for key, value in pairs]
        elif name == "transfer" and self._sheet.keys() & {"from", "amount"}:
            columns = {"amount": self._given, **self._sheet}
            roles = [role for role in ("from", "to", "amount") if role in columns]
            each = zip(*(self._spellings.values(columns[role], rows) for role in roles), strict=True)
            values = [dict(zip(roles, own, strict=True)) for own in each]
        else:
            name, values = self._writes(name, rows)
        return name, values, values

    def _returned(self, name: str, rows: _Places) -> list[Any]:
        if name in words.IDS:
            return [self._spellings.value(self._output if self._output.cells[at] else self._given, at) for at in rows]
        texts = [""] * len(rows) if self._absent[rows[0]] else pick(self._results.cells, rows)
        return self._lists(rows, texts) if name == "drain" else self._spellings.values(self._results, rows, texts)

    def _writes(self, name: str, rows: _Places) -> tuple[str, list[Any]]:
        """Return the checkers' name for the writing operation ``name``, and its argument in each of these rows."""
        if name == "cas":
            return "cas", self._changes(rows)
        if name in ("acquire", "release", *words.BOUNDS) or (name == "delete" and not self._of_lists):
            return "write" if name == "delete" else name, [None] * len(rows)
        amount = self._sheet["amount"]
        amounts = pick(amount.cells, rows)
        if name == "increment" or (name == "add" and all(amounts)):
            texts = [text or self._given.cells[at] or "1" for at, text in zip(rows, amounts, strict=True)]
            return "add", self._spellings.values(amount, rows, texts)
        if name == "add" and any(amounts):
            return "add", [self._writes(name, [at])[1][0] for at in rows]
        if name == "write" or (name == "insert" and "key" in self._sheet and not self._of_lists):
            return "put" if self._of_strings else "write", self._arguments(rows)
        known = {"insert": "add", "add": "add", "append": name, "enqueue": name, "transfer": name}
        return known.get(name, self._sheet["operation"].cells[rows[0]]), self._arguments(rows)

    def _arguments(self, rows: _Places) -> list[Any]:
        column = self._given
        if not (self._sheet.keys() & {"value", "amount"} or self._counts):
            are_outcomes = {words.is_outcome(self._output.cells[at]) for at in rows}
            if len(are_outcomes) > 1:
                return [self._arguments([at])[0] for at in rows]
            column = self._given if True in are_outcomes else self._output
        texts = pick(column.cells, rows)
        if "output" in self._sheet and self._names[rows[0]] != "cas":
            texts = list(map(self._written_text, rows, texts))
        if "" in texts and self._outcomes[at := rows[texts.index("")]] != FAIL:
            hint = "" if "value" in self._sheet else ": name its column with --columns value=NAME"
            raise CellError(column, at, f"the {self._sheet['operation'].cells[at]} has no value{hint}")
        spellings = self._spellings
        return list(map(spellings.text, texts)) if self._of_strings else spellings.values(column, rows, texts)

    def _written_text(self, at: int, text: str) -> str:
        """Return the text of the value that a row wrote: ``text``, or the row's output if only that has a value."""
        output = self._output.cells[at]
        if (text and text.lower() not in NULLS) or output.lower() in words.NO_ERROR or words.is_outcome(output):
            return text
        question = f"the change in row {self._sheet.rows[at]} has no value, and the output {output!r:.40}"
        return text if text and self._sheet.doubts.choose("written", question) == "invocation" else output

    def _reads(self, rows: _Places, outcome: OpType) -> _Operations:
        texts = [""] * len(rows) if self._absent[rows[0]] else pick(self._results.cells, rows)
        values = nothing = list[Any]([None]) * len(rows)
        if outcome == OK and self._of_strings:
            values = list(map(self._spellings.text, texts))
        elif outcome == OK and self._of_lists:
            values = packed(self._lists(rows, texts))
        elif outcome == OK:
            values = self._spellings.values(self._results, rows, texts)
        if "append" in self._known and self._of_lists:
            keys = pick(self._keys, rows)
            answered = [[["r", key, value]] for key, value in zip(keys, values, strict=True)]
            return "txn", [[["r", key, None]] for key in keys], answered
        return "get" if self._of_strings else "read", nothing, values

    def _transactions(self, rows: _Places, outcome: OpType) -> _Operations:
        output = self._output
        given = self._spellings.values(self._given if "value" in self._sheet else output, rows)
        answered = [at for at in rows if output.cells[at].startswith(OPENING)] if outcome == OK else []
        done = dict(zip(answered, self._spellings.values(output, answered), strict=True))
        if not are_transactions(given):
            at = next(at for at, value in zip(rows, given, strict=True) if not are_transactions([value]))
            raise CellError(self._given, at, TRANSACTION)
        asked = [[[f, key, None if f == "r" else value] for f, key, value in each] for each in given]
        return "txn", asked, list(map(done.get, rows, given))

    def _changes(self, rows: _Places) -> list[Any]:
        """Return the expected and the new value of each compare-and-set."""
        read = self._spellings.values
        if "expected" in self._sheet:
            return list(map(list, zip(read(self._sheet["expected"], rows), read(self._given, rows), strict=True)))
        lists = [at for at in rows if self._given.cells[at].startswith(OPENING)]
        values = map(dict(zip(lists, read(self._given, lists), strict=True)).get, rows)
        pairs = zip(rows, values, strict=True)
        return [value if type(value) is list and len(value) == 2 else self._change(at, value) for at, value in pairs]

    def _change(self, at: int, value: Any) -> list[Any]:
        """Parse the cell of a compare-and-set such as ``3 -> 4`` into ``[expected, new]``, or raise a CellError.

        ``value`` is the parsed cell if it has brackets but is no pair, which is an error; else None.
        """
        text = self._given.cells[at]
        match = _CHANGE.fullmatch(text)
        if value is not None or match is None:
            raise CellError(self._given, at, f"{text!r} is not the expected and the new value: write them as [3, 4]")
        if _GROUPED.fullmatch(text):
            raise CellError(self._given, at, f"{text!r} can be one number or two: write [3, 4] for two")
        return [self._spellings.value(self._given, at, part) for part in match.groups()]

    def _lists(self, rows: _Places, texts: Sequence[str]) -> list[Any]:
        if all(text.startswith(OPENING) for text in texts):
            return self._spellings.values(self._results, rows, texts)
        return list(map(self._list, rows, texts))

    def _list(self, at: int, text: str) -> Any:
        if text.startswith(OPENING) or text.lower() in NULLS:
            return self._spellings.value(self._results, at, text)
        if _GROUPED.fullmatch(text):
            raise CellError(self._results, at, f"{text!r} can be one number or several: write [1, 2] for several")
        parts = list(filter(None, _BETWEEN.split(text)))
        return self._spellings.values(self._results, [at] * len(parts), parts)


def _with_keys(keys: Sequence[Any], values: Sequence[Any]) -> list[Any]:
    return [value if key == "" else [key, value] for key, value in zip(keys, values, strict=True)]


def are_transactions(values: Sequence[Any]) -> bool:
    """Whether each value is a list of micro-operations."""
    if set(map(type, values)) - {list}:
        return False
    micros = list(itertools.chain.from_iterable(values))
    return set(map(type, micros)) <= {list} and set(map(len, micros)) <= {3}
