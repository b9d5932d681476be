"""Looks at rows together: those of one transaction, and the increments of one counter."""

import functools
import itertools
from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import FAIL, INFO, OK, OpType
from quorumquake.harness.history.importers.names import AGAINST_VALID
from quorumquake.harness.history.importers.spreadsheet.alike import AT_ONCE, Objects, first_alike, firsts, objects
from quorumquake.harness.history.importers.spreadsheet.columns import CellError, Sheet
from quorumquake.harness.history.importers.spreadsheet.events import TableOps, packed
from quorumquake.harness.history.importers.spreadsheet.moments import Times
from quorumquake.harness.history.importers.spreadsheet.order import Spans
from quorumquake.harness.history.importers.spreadsheet.values import TRANSACTION, are_transactions
from quorumquake.harness.history.importers.translation import Doubt
from quorumquake.harness.history.importers.words import BOUNDS

# What the outcome of a transaction depends on. Each row is one of these; "write" stands for all other operations.
_STEPS: Final = tuple((f, outcome) for f in ("write", "read", *sorted(BOUNDS)) for outcome in (OK, FAIL, INFO))
_BITS: Final = frozendict({step: 1 << at for at, step in enumerate(_STEPS)})


def join_transactions(sheet: Sheet, entries: TableOps, spans: Spans, step: int) -> tuple[TableOps, Spans]:
    """Merge the rows with the same process and transaction into one operation; return operations and spans.

    ``step`` is the resolution of the start times.
    """
    if "transaction" not in sheet:
        return entries, spans
    by_time = np.argsort(spans.start, kind="stable")
    names = objects(sheet["transaction"].cells)
    has_name = names != ""
    process = spans.process if "process" in sheet else np.zeros_like(spans.process)
    keys = zip(process[by_time].tolist(), names[by_time], strict=True)
    group = np.where(has_name[by_time], first_alike(keys), np.arange(len(by_time)))
    order = np.argsort(group, kind="stable")
    rows = by_time[order]  # grouped by transaction
    starts = np.flatnonzero(np.diff(group[order], prepend=-1))
    if len(starts) == len(rows):
        return entries, spans
    has_commits = bool((entries.f == "commit").any())
    question = "a transaction without a row for its commit may end after its last row"
    ends_later = not has_commits and sheet.doubts.choose("commit", question) == "later"
    first = rows[starts]
    last = rows[_first_maxima(spans.after[rows], starts)]
    outcomes = _outcomes(entries, rows, starts, (has_name[first] & has_commits).tolist())
    found = TableOps.empty(entries.row[first])
    found.f[:] = "txn"
    found.type[:] = outcomes
    _join_values(sheet, entries, rows, starts, found)
    start = spans.start[first]
    is_open = spans.is_open[last]
    end = np.where(is_open, start, spans.end[last])
    joined = Spans(spans.process[first], start, end, spans.after[last], is_open, outcomes == INFO)
    if ends_later:
        later = ~joined.is_open & has_name[first]
        latest = np.where(spans.end != 0, spans.end, spans.start).max()
        joined.end[later] = np.maximum(joined.end, _following(joined, latest))[later]
        joined.after[later] = np.maximum(joined.after, joined.end + step)[later]
    by_row = np.argsort(first)
    return TableOps._make(each[by_row] for each in found), Spans._make(each[by_row] for each in joined)


def _first_maxima(times: Times, starts: Longs) -> Longs:
    """Return the position of the first maximum in each of the groups that begin at ``starts``."""
    maxima = np.repeat(np.maximum.reduceat(times, starts), np.diff(starts, append=len(times)))
    places = np.flatnonzero(times == maxima)
    return places[np.searchsorted(places, starts)]


def _following(spans: Spans, latest: int) -> Times:
    """Return when the process of each operation began its next one, or ``latest``.

    ``spans`` are in the order of time.
    """
    line = np.argsort(spans.process, kind="stable")
    goes_on = spans.process[line[:-1]] == spans.process[line[1:]]
    times = np.full(len(line), latest, spans.start.dtype)
    times[line[:-1][goes_on]] = spans.start[line[1:][goes_on]]
    return times


def _outcomes(entries: TableOps, rows: Longs, starts: Longs, needs_commit: Sequence[bool]) -> Objects:
    first = first_alike(zip(entries.f, entries.type, strict=True))
    bits = np.zeros(len(first), np.int64)
    for at in firsts(first):
        bits[at] = _BITS.get((entries.f[at], entries.type[at])) or _BITS["write", entries.type[at]]
    return objects(list(map(_outcome, np.bitwise_or.reduceat(bits[first[rows]], starts).tolist(), needs_commit)))


@functools.lru_cache
def _outcome(bits: int, needs_commit: bool) -> OpType:
    steps = [step for step, bit in _BITS.items() if bits & bit]
    changes = {outcome for f, outcome in steps if f == "write"}
    if commits := {outcome for f, outcome in steps if f == "commit"}:
        return FAIL if commits == {FAIL} else OK if commits == {OK} and INFO not in changes else INFO
    outcomes = {outcome for _, outcome in steps}
    if outcomes == {FAIL} or any(f in ("rollback", "abort") for f, _ in steps):
        return FAIL
    return OK if outcomes == {OK} and not needs_commit else INFO


def _join_values(sheet: Sheet, entries: TableOps, rows: Longs, starts: Longs, found: TableOps) -> None:
    """Fill ``found`` with the micro-operations of each transaction.

    ``rows`` has the positions in ``entries``, grouped by transaction; each group begins at one of ``starts``.
    """
    borders = np.append(starts, [len(rows)])
    is_step = ~np.isin(entries.f[rows], list(BOUNDS))
    counts = is_step & (np.repeat(found.type != OK, np.diff(borders)) | (entries.type[rows] == OK))
    rows = rows[counts]
    borders = np.append([0], np.cumsum(counts))[borders]
    if len(others := np.flatnonzero(~np.isin(entries.f[rows], ("txn", "read", "write")))):
        at = others[others >= borders[np.searchsorted(borders, others[-1], side="right") - 1]][0]  # in the last one
        reason = "a transaction can only read, write and append to lists; --columns transaction= judges each row alone"
        raise CellError(sheet["operation"], int(rows[at]), reason)
    for first in range(0, len(starts), AT_ONCE):
        part = slice(first, first + AT_ONCE)
        own = borders[first : first + AT_ONCE + 1]
        micros = list(_micro_operations(sheet, entries, rows[own[0] : own[-1]]))
        spans = itertools.pairwise((own - own[0]).tolist())
        if not are_transactions(micros):
            at = next(at for at, each in zip(rows[own[0] :], micros, strict=False) if not are_transactions([each]))
            raise CellError(sheet["output"], int(at), TRANSACTION)
        done = [[micro for each in micros[start:end] for micro in each] for start, end in spans]
        asked = [[[f, key, None if f == "r" else value] for f, key, value in each] for each in done]
        found.asked[part] = objects(packed(asked))
        found.answered[part] = np.where(found.type[part] == OK, objects(packed(done)), found.asked[part])


def _micro_operations(sheet: Sheet, entries: TableOps, rows: Longs) -> Iterator[list[Any]]:
    """Yield the micro-operations of each row."""
    keys = sheet["key"].cells
    namespaces = sheet["namespace"].cells
    for at, f, value in zip(rows.tolist(), entries.f[rows], entries.answered[rows], strict=True):
        yield value if f == "txn" else [[f[0], *value] if keys[at] or namespaces[at] else [f[0], "", value]]


def doubt_sums(sheet: Sheet, entries: TableOps, spans: Spans) -> None:
    """Put a valid verdict in doubt if positive increments of a counter returned totals that do not grow.

    The question for the user goes to ``sheet.doubts``. No checker looks at these totals.
    """
    if "sums" in sheet.given or "output" not in sheet:
        return
    adds: list[int] = np.flatnonzero((entries.f == "add") & (entries.type != FAIL)).tolist()
    amounts = [asked[-1] if isinstance(asked := entries.asked[at], list) and asked else asked for at in adds]
    if not all(isinstance(amount, int) and amount > 0 for amount in amounts):
        return
    sums = [(int(text), at) for at in adds if (text := sheet["output"].cells[at][:20]).isdecimal()]
    before: dict[object, tuple[int, int]] = {}  # for each key, the last sum and the latest start
    for total, at in sorted(each for each in sums if entries.type[each[1]] == OK):
        key = sheet["namespace"].cells[at], sheet["key"].cells[at]
        last, began = before.get(key, (-1, spans.start[at]))
        if total == last or spans.after[at] <= began:
            question = f"the increment in row {sheet.rows[at]} returned {total}, which cannot be the sum"
            sheet.doubts.append(Doubt(f"{question}: if it is none, say --columns sums=ignored", None, AGAINST_VALID))
            return
        before[key] = total, max(began, spans.start[at])
