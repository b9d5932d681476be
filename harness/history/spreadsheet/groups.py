"""Looks at rows together: those of one transaction, and the increments of one counter."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from quorumquake.harness.core.op import FAIL, INFO, OK, OpType
from quorumquake.harness.history.spreadsheet.columns import CellError
from quorumquake.harness.history.spreadsheet.order import Span
from quorumquake.harness.history.spreadsheet.sheet import Doubt, Sheet
from quorumquake.harness.history.spreadsheet.values import Entry
from quorumquake.harness.history.spreadsheet.words import BOUNDS

Call = tuple[int, Entry, Span]  # an operation with the number of its row


def join_transactions(sheet: Sheet, entries: Sequence[Entry], spans: Sequence[Span], step: int) -> list[Call]:
    """Return the operations. Rows with the same process and transaction are one."""
    column = sheet["transaction"]
    groups: defaultdict[object, list[int]] = defaultdict(list)
    for at in sorted(range(len(spans)), key=lambda at: spans[at].start):
        groups[(spans[at].process * ("process" in sheet), column.cells[at]) if column.cells[at] else at].append(at)
    if len(groups) == len(spans):
        return list(zip(sheet.rows, entries, spans, strict=True))
    has_commits = any(entry.f == "commit" for entry in entries)
    question = "a transaction without a row for its commit may end after its last row"
    ends_later = not has_commits and sheet.choose("commit", question) == "later"
    last, following, found = max(span.end or span.start for span in spans), dict[int, int](), []
    for own in reversed(groups.values()):
        first, end = spans[own[0]], max((spans[at] for at in own), key=lambda span: span.after)
        outcome = _outcome([entries[at] for at in own], needs_commit=has_commits and bool(column.cells[own[0]]))
        if ends_later and end.end is not None and column.cells[own[0]]:
            time = max(end.end, following.get(first.process, last))
            end = end._replace(end=time, after=max(end.after, time + step))
        following[first.process] = first.start
        done = [micro for at in own for micro in _micro_operations(entries[at], outcome, sheet, at)]
        asked = [[f, key, None if f == "r" else value] for f, key, value in done]
        span = Span(first.process, first.start, end.end, end.after, outcome == INFO)
        found.append((sheet.rows[own[0]], Entry("txn", asked, done if outcome == OK else asked, outcome), span))
    return sorted(found, key=lambda each: each[0])


def _outcome(entries: Sequence[Entry], *, needs_commit: bool) -> OpType:
    changes = {entry.type for entry in entries if entry.f != "read" and entry.f not in BOUNDS}
    if commits := {entry.type for entry in entries if entry.f == "commit"}:
        return FAIL if commits == {FAIL} else OK if commits == {OK} and INFO not in changes else INFO
    outcomes = {entry.type for entry in entries}
    if outcomes == {FAIL} or any(entry.f in ("rollback", "abort") for entry in entries):
        return FAIL
    return OK if outcomes == {OK} and not needs_commit else INFO


def _micro_operations(entry: Entry, outcome: OpType, sheet: Sheet, at: int) -> list[list[object]]:
    if entry.f in BOUNDS or (outcome == OK and entry.type != OK):
        return []
    if entry.f == "txn":
        return entry.answered
    if entry.f not in ("read", "write"):
        reason = "a transaction can only read, write and append to lists; --columns transaction= judges each row alone"
        raise CellError(sheet["operation"], at, reason)
    has_key = sheet["key"].cells[at] or sheet["namespace"].cells[at]
    return [[entry.f[0], *(entry.answered if has_key else ("", entry.answered))]]


def doubt_sums(sheet: Sheet, entries: Sequence[Entry], spans: Sequence[Span]) -> None:
    """Add a doubt if increments returned sums that do not grow. No checker looks at these."""
    adds = [at for at, entry in enumerate(entries) if entry.f == "add" and entry.type != FAIL]
    amounts = [asked[-1] if isinstance(asked := entries[at].asked, list) and asked else asked for at in adds]
    if "sums" in sheet.given or not all(isinstance(amount, int) and amount > 0 for amount in amounts):
        return
    sums = [(int(text), at) for at in adds if (text := sheet["output"].cells[at][:20]).isdecimal()]
    before: dict[object, tuple[int, int]] = {}  # for each key, the last sum and the latest start
    for total, at in sorted(each for each in sums if entries[each[1]].type == OK):
        key = sheet["namespace"].cells[at], sheet["key"].cells[at]
        last, began = before.get(key, (-1, spans[at].start))
        if total == last or spans[at].after <= began:
            question = f"the increment in row {sheet.rows[at]} returned {total}, which cannot be the sum"
            sheet.doubts.append(Doubt(f"{question}: if it is none, say --columns sums=ignored", None, (True,)))
            return
        before[key] = total, max(began, spans[at].start)
