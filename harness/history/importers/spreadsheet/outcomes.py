"""Reads the outcomes of operations: from their column, from the errors, and from what the operations returned."""

import functools
import re
from typing import Final

import numpy as np

from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.op import FAIL, INFO, OK, OpType
from quorumquake.harness.history.importers import words
from quorumquake.harness.history.importers.spreadsheet.alike import Objects, first_alike, firsts
from quorumquake.harness.history.importers.spreadsheet.columns import CellError, Column, Sheet
from quorumquake.harness.history.importers.words import is_missing, outcome_of, plain

_BETWEEN: Final = re.compile(r"""[][(),;|/\s"']+|->|=>|→""")
_COUNTING: Final = frozenset(("increment", "add"))


class Outcomes:
    """Decides for each row whether it is ok, fail or info. ``results`` is the column of what reads returned."""

    def __init__(self, sheet: Sheet, results: Column) -> None:
        self._sheet = sheet
        self._results = results
        self._output = sheet["output"]
        if "outcome" in sheet and any(text.endswith(".0") for text in set(sheet["outcome"].cells)):
            # pandas writes 200.0 in a column with empty cells
            sheet["outcome"] = sheet["outcome"]._replace(cells=[s.removesuffix(".0") for s in sheet["outcome"].cells])
        answers = self._of_changes(self._output) - {""}
        answers = answers and answers - self._written
        self._mixed = results is self._output and any(map(outcome_of, answers))  # results stand beside outcomes
        self._has_statuses = "outcome" not in sheet and bool(answers & {"200", "201", "204"})
        self._unclear: dict[int, Column] = {}
        self._absent: list[int] = []
        self.first: Longs = np.arange(0)  # for each row, the first with the same operation and the same outcome
        self.absent: Mask = np.zeros(len(sheet.names), bool)  # the reads that found no key

    def _of_changes(self, column: Column) -> set[str]:
        """Return the distinct texts of a column in the rows whose operation is not a read, dequeue or drain."""
        pairs = zip(column.cells, self._sheet.names, strict=True) if any(column.cells) else ()
        return {text for text, name in pairs if name not in words.RETURNS}

    @functools.cached_property
    def _written(self) -> set[str]:
        sheet = self._sheet
        written = self._of_changes(sheet["value"])
        written |= self._of_changes(sheet["expected"])
        changes = [text for text, name in zip(sheet["value"].cells, sheet.names, strict=True) if name == "cas"]
        written.update(_BETWEEN.split(" ".join(changes)))
        return written

    def read(self, is_open: Mask) -> Objects:
        """Return ok, fail or info for each row. ``is_open`` marks the operations without an end, which are info."""
        sheet = self._sheet
        cells = (sheet[role].cells for role in ("operation", "outcome", "error") if role in sheet)
        first = self.first = first_alike(zip(is_open.tolist(), *cells, self._grouping_keys(), strict=True))
        found = np.empty(len(first), object)
        decided = firsts(first)
        found[decided] = [INFO if is_open[at] else self._outcome(at) for at in decided]
        self.absent = np.isin(first, self._absent)
        stated = dict.fromkeys(sheet["outcome"].cells[at] for at in decided if not is_open[at])
        if "outcome" not in sheet and "error" not in sheet:
            sheet.assume("ok for each operation with an end")
        unusual = [text for text in stated if text not in ("0", "1") and not outcome_of(text)]
        if "outcome" not in sheet:  # a read that is left out may have found its key absent
            errors = (sheet["error"].cells[at] for at in decided if sheet.names[at] == "read" and found[at] == INFO)
            unusual = [text for text in dict.fromkeys(errors) if text and not outcome_of(text)]
        if unusual:
            texts = words.first_few(repr(text) if text else "empty cells" for text in unusual)
            sheet.assume(f"unknown outcome for {texts}", needed=True)
        if self._absent:
            sheet.assume("a key that is not found is absent")
        if self._unclear:
            at, column = next(iter(self._unclear.items()))
            cell = f"{column.cells[at]!r:.60} in row {sheet.rows[at]}, column {column.name!r}"
            if sheet.doubts.choose("unclear", f"{cell}, may mean that the operation did not succeed") == INFO:
                found[list(self._unclear)] = INFO
        return found[first]

    def _grouping_keys(self) -> list[object]:
        """Return a grouping key for each row: the parts of its result and output that can affect its outcome."""
        names = self._sheet.names
        results = self._results.cells
        outputs = self._output.cells
        keys: list[object] = [
            name in words.RETURNS and (len(text) == 3 or not text.isdecimal()) and outcome_of(text) and text
            for name, text in zip(names, results, strict=True)
        ]
        expected = self._sheet["expected"].cells
        has_aside = self._results is not self._output
        if not any(outputs):
            return keys
        for at in (at for at, text in enumerate(outputs) if text):
            name = names[at]
            text = outputs[at]
            if name in words.RETURNS:
                keys[at] = (keys[at], text) if has_aside else keys[at]
            elif name == "cas":
                keys[at] = text, text == expected[at]
            elif outcome_of(text) or plain(text) == "0":
                keys[at] = text
        return keys

    def _outcome(self, at: int) -> OpType:
        name = self._sheet.names[at]
        status = self._sheet["outcome"].cells[at]
        error = self._sheet["error"].cells[at]
        stated = self._stated(at)
        erred = error.lower() not in words.NO_ERROR
        output = self._output.cells[at]
        aside = output if name in words.RETURNS and self._results is not self._output else ""
        if name in words.RETURNS and any(map(self._is_absent, (status, error, aside))):
            return self._not_found(at)
        if stated not in (OK, None) or (erred and stated is None):
            return stated or INFO
        if outcome_of(aside) not in (OK, None):
            return INFO
        if erred or status.startswith("202"):  # 202 means "accepted, but not yet carried out"
            self._unclear[at] = self._sheet["error" if erred else "outcome"]
        if name in words.RETURNS:
            return self._of_read(at, stated=stated is not None)
        return OK if not output or (name in words.IDS and output.isdecimal()) else self._of_change(at, name, output)

    def _is_absent(self, text: str) -> bool:
        if is_missing(text) or not words.says_absent(text):
            return is_missing(text)
        return self._sheet.doubts.is_absent(text)

    def _stated(self, at: int) -> OpType | None:
        """Return the outcome that the outcome column states for a row; None if the table has no such column."""
        column = self._sheet["outcome"]
        text = column.cells[at]
        if text in ("0", "1") and plain(column.name) not in ("ok", "success", "succeeded", "successful"):
            reason = f"{text!r} can mean success or failure: write ok, fail (nothing happened) or info (unknown)"
            raise CellError(column, at, reason)
        return None if "outcome" not in self._sheet else OK if text == "1" else outcome_of(text) or INFO

    def _not_found(self, at: int) -> OpType:
        if self._sheet.given.get("missing") == "fail" or "from" in self._sheet:
            return FAIL
        self._absent.append(at)
        return OK

    def _of_read(self, at: int, *, stated: bool) -> OpType:
        """Return the outcome of the read in row ``at``: ``ok``, unless its result cell shows an error.

        ``stated`` says that an outcome column has given its outcome. Ambiguous cells are noted, and count as ``ok``.
        """
        text = self._results.cells[at]
        if (outcome := outcome_of(text)) in (OK, None) or plain(text) in ("false", "no"):
            return OK
        is_failure = plain(text) in words.FAILURES
        if text.isdecimal() or text in self._written:
            is_unclear = not stated and self._mixed and (is_failure if text in self._written else self._has_statuses)
        elif is_missing(text):
            return self._not_found(at)
        elif is_failure and self._results is self._output and not stated:
            return outcome or INFO
        else:
            is_unclear = True
        if is_unclear:
            self._unclear[at] = self._results
        return OK

    def _of_change(self, at: int, name: str, text: str) -> OpType:
        """Return ok, fail or info for the writing operation ``name`` in row ``at``, judged by its output ``text``.

        The output may be an outcome, a value, a count or a version. Ambiguous ones are noted, and count as ``ok``.
        """
        outcome = None if text in self._written or (text.isdecimal() and name in _COUNTING) else outcome_of(text)
        is_no = text not in self._written and plain(text) in words.NO
        if is_no and (text != "0" or name in ("cas", "acquire")):
            return words.after_no(name)
        if outcome not in (OK, None) and (self._has_statuses or not text.isdecimal()):
            return INFO if text.isdecimal() else outcome or INFO
        if name == "cas":
            is_yes = outcome_of(text) == OK or (text == "1" and text not in self._written)
            is_unclear = not is_yes and text not in ("", self._sheet["expected"].cells[at])
        else:
            may_be_status = outcome is not None and text[0] in "45" and "outcome" not in self._sheet
            is_unclear = may_be_status or (is_no and name not in {"delete", *_COUNTING})
        if is_unclear:
            self._unclear[at] = self._output
        return OK
