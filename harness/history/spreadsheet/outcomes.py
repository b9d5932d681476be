"""Reads the outcomes of operations: from their column, from the errors, and from what the operations returned."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from quorumquake.harness.core.op import FAIL, INFO, OK, OpType
from quorumquake.harness.history.source import Source
from quorumquake.harness.history.spreadsheet.choices import Choices
from quorumquake.harness.history.spreadsheet.columns import CellError, Column
from quorumquake.harness.history.spreadsheet.words import CAS, DELETES, NULLS, READS, is_missing, outcome_of, plain

_NO_ERROR: Final = NULLS | {"", "0", "no", "false", "-", "ok"}
_MESSAGE: Final = re.compile(r"(?i)\berr\b|error|exception|fail|time.?out|timed.out|refused|reset|unavailable")
_BETWEEN: Final = re.compile(r"""[][(),;|/\s"']+|->|=>|→""")
_COUNTING: Final = frozenset(("add", "increment", "incr", "inc"))


class Outcomes:
    """The outcomes of all rows.

    Args:
        columns: the columns by meaning.
        names: the operations, in lower case.
        results: the column of what reads returned.
        choices: gets the cells that may be an outcome or a value.
    """

    def __init__(self, columns: Mapping[str, Column], names: Sequence[str], results: Column, choices: Choices) -> None:
        self._columns, self._names, self._results, self._choices = columns, names, results, choices
        changes = [at for at, name in enumerate(names) if name not in READS and name not in ("dequeue", "drain")]
        written = {self._cell(role, at) for role in ("value", "expected") for at in changes}
        written |= {part for at in changes if names[at] in CAS for part in _BETWEEN.split(self._cell("value", at))}
        self._written = written
        answers = {self._cell("output", at) for at in changes if results is columns.get("output")} - written
        self._mixed = any(outcome_of(text) for text in answers)  # the column of results also has outcomes
        self._has_statuses = bool(answers & {"200", "201", "204"})
        self._unusual: dict[str, None] = {}
        self._unclear: list[tuple[int, Column]] = []
        self.absent: set[int] = set()  # the reads that found no key

    def _cell(self, role: str, at: int) -> str:
        return self._columns[role].cells[at] if role in self._columns else ""

    def read(self, is_open: Sequence[bool], rows: Sequence[int], source: Source) -> list[OpType]:
        """Return the outcomes. ``is_open`` says which operations have no end; ``source`` gets what was assumed."""
        found: list[OpType] = [INFO if one else self._outcome(at) for at, one in enumerate(is_open)]
        if not self._columns.keys() & {"outcome", "error"}:
            source.assume("ok for each operation with an end")
        if words := [repr(text) if text else "empty cells" for text in self._unusual]:
            others = " and others" if words[5:] else ""
            source.assume(f"unknown outcome for {' and '.join(words[:5])}{others}", needed=True)
        if self.absent:
            source.assume("a key that is not found is absent")
        if self._unclear:
            at, column = self._unclear[0]
            cell = f"{column.cells[at]!r:.60} in row {rows[at]}, column {column.name!r}"
            if self._choices.choose("unclear", f"{cell}, may mean that the operation did not succeed") == INFO:
                for at, _ in self._unclear:
                    found[at] = INFO
        return found

    def _outcome(self, at: int) -> OpType:
        name, status, error = self._names[at], self._cell("outcome", at), self._cell("error", at)
        returns = name in READS or name == "dequeue"
        stated, erred = self._stated(at), error.lower() not in _NO_ERROR
        if returns and (is_missing(status) or is_missing(error)):
            return self._not_found(at)
        if stated not in (OK, None) or (erred and stated is None):
            return stated or INFO
        if erred or status.startswith("202"):  # 202 means "accepted, but not yet carried out"
            self._unclear.append((at, self._columns["error" if erred else "outcome"]))
        if returns:
            return self._of_read(at, stated=stated is not None)
        has_result = name in ("drain", "generate", "timestamp", "ts", "txn", "transaction")
        return OK if has_result else self._of_change(at, stated=stated is not None)

    def _stated(self, at: int) -> OpType | None:
        """Return what the column of outcomes says; None if there is none."""
        if (column := self._columns.get("outcome")) is None:
            return None
        text = column.cells[at]
        if text in ("0", "1"):
            if plain(column.name) not in ("ok", "success", "succeeded", "successful"):
                reason = f"{text!r} can mean success or failure: write ok, fail (nothing happened) or info (unknown)"
                raise CellError(column, at, reason)
            return OK if text == "1" else INFO
        if outcome_of(text) is None:
            self._unusual[text] = None
        return outcome_of(text) or INFO

    def _not_found(self, at: int) -> OpType:
        if self._choices.given.get("missing") == "fail" or "from" in self._columns:
            return FAIL
        self.absent.add(at)
        return OK

    def _of_read(self, at: int, *, stated: bool) -> OpType:
        """Return the outcome of a read, whose result is a value unless the table shows that it may be an error."""
        text, is_output = self._results.cells[at], self._results is self._columns.get("output")
        outcome, is_written = outcome_of(text), text in self._written
        if not text or text[0] in '[{("' or outcome == OK or plain(text) in ("false", "no"):
            return OK
        if text.isdecimal():
            is_unclear = outcome is not None and self._has_statuses and not stated and not is_written
        elif is_missing(text) and not is_written:
            return self._not_found(at)
        elif stated or is_written:
            is_unclear = outcome is not None and self._mixed and not stated and plain(text) != "pending"
        elif outcome and is_output and plain(text) != "pending":
            return outcome
        else:
            is_unclear = outcome is not None or bool(_MESSAGE.search(text))
        if is_unclear:
            self._unclear.append((at, self._results))
        return OK

    def _of_change(self, at: int, *, stated: bool) -> OpType:
        """Return the outcome of a change, which may have returned an outcome, a value, a count or a version."""
        name, text = self._names[at], self._cell("output", at)
        outcome, is_written = outcome_of(text), text in self._written
        if text.lower() in ("", "0", "1") and name not in (*CAS, "acquire"):
            is_unclear = text == "0" and not is_written and name not in DELETES | _COUNTING
        elif plain(text) in ("false", "no", "0") and not is_written:
            return OK if name in DELETES else INFO if name in ("add", "insert") else FAIL
        elif outcome not in (OK, None) and not is_written and not text.isdecimal():
            return outcome or INFO
        elif name in CAS:
            is_unclear = outcome != OK and text not in ("", self._cell("expected", at)) and (text != "1" or is_written)
        elif text.isdecimal():
            if outcome not in (OK, None) and self._has_statuses and not stated and name not in _COUNTING:
                return INFO
            is_unclear = text[0] in "45" and outcome is not None and not (stated or is_written or name in _COUNTING)
        else:
            is_unclear = not is_written and bool(_MESSAGE.search(text))
        if is_unclear:
            self._unclear.append((at, self._columns["output"]))
        return OK
