"""Joins the rows that have the same process and transaction into one operation."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from quorumquake.harness.core.op import FAIL, INFO, OK, OpType
from quorumquake.harness.history.spreadsheet.choices import Choices
from quorumquake.harness.history.spreadsheet.columns import CellError, Column
from quorumquake.harness.history.spreadsheet.order import Span
from quorumquake.harness.history.spreadsheet.values import BOUNDS, Entry


def join(
    columns: Mapping[str, Column], entries: Sequence[Entry], spans: Sequence[Span], step: int, choices: Choices
) -> list[tuple[int, Entry, Span]]:
    """Return each transaction with the position of its first row; nothing if none has several rows."""
    column = columns["transaction"]
    groups: defaultdict[object, list[int]] = defaultdict(list)
    for at in sorted(range(len(spans)), key=lambda at: spans[at].start):
        groups[(spans[at].process * ("process" in columns), column.cells[at]) if column.cells[at] else at].append(at)
    if len(groups) == len(spans):
        return []
    has_commits = any(entry.f == "commit" for entry in entries)
    question = "a transaction without a row for its commit may end after its last row"
    ends_later = not has_commits and choices.choose("commit", question) == "later"
    last, following, found = max(span.end or span.start for span in spans), dict[int, int](), []
    for own in reversed(groups.values()):
        first, end = spans[own[0]], max((spans[at] for at in own), key=lambda span: span.after)
        outcome = _outcome([entries[at] for at in own], needs_commit=has_commits and bool(column.cells[own[0]]))
        if ends_later and end.end is not None and column.cells[own[0]]:
            time = max(end.end, following.get(first.process, last))
            end = end._replace(end=time, after=max(end.after, time + step))
        following[first.process] = first.start
        done = [micro for at in own for micro in _micro_operations(entries[at], outcome, columns, at)]
        asked = [[f, key, None if f == "r" else value] for f, key, value in done]
        span = Span(first.process, first.start, end.end, end.after, outcome == INFO)
        found.append((own[0], Entry("txn", asked, done if outcome == OK else asked, outcome), span))
    return sorted(found, key=lambda each: each[0])


def _outcome(entries: Sequence[Entry], *, needs_commit: bool) -> OpType:
    changes = {entry.type for entry in entries if entry.f != "read" and entry.f not in BOUNDS}
    if commits := {entry.type for entry in entries if entry.f == "commit"}:
        return FAIL if commits == {FAIL} else OK if commits == {OK} and INFO not in changes else INFO
    outcomes = {entry.type for entry in entries}
    if outcomes == {FAIL} or any(entry.f in ("rollback", "abort") for entry in entries):
        return FAIL
    return OK if outcomes == {OK} and not needs_commit else INFO


def _micro_operations(entry: Entry, outcome: OpType, columns: Mapping[str, Column], at: int) -> list[list[object]]:
    if entry.f in BOUNDS or (outcome == OK and entry.type != OK):
        return []
    if entry.f == "txn":
        return entry.answered
    if entry.f not in ("read", "write"):
        reason = "a transaction can only read, write and append to lists; --columns transaction= judges each row alone"
        raise CellError(columns["operation"], at, reason)
    has_key = any(columns[role].cells[at] for role in ("key", "namespace") if role in columns)
    return [[entry.f[0], *(entry.answered if has_key else ("", entry.answered))]]
