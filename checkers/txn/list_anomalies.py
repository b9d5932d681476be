"""Compares the lists that were read with each other, and finds anomalies that need no cycle.

A list shows everything that had been appended when it was read, in order. So of two reads of a key one is a prefix of
the other, and the longest list gives the order of all elements that were seen: the timeline of the key. If two reads
contradict each other, only their common prefix is trusted.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from quorumquake.checkers.arrays import distinct, first_of_each, last_where, next_where, ranges, running_total
from quorumquake.checkers.graph.dsg import NONE
from quorumquake.checkers.txn.columns import (
    DIVERGING,
    ELEMENT,
    HIDDEN,
    READ,
    RECORDED,
    WRITE,
    MicroOps,
    Transactions,
    Written,
)
from quorumquake.checkers.txn.facts import Groups
from quorumquake.harness.core.arrays import Codes, Integers, Ints, Mask
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.history.columns import FAIL_CODE


class Timelines(NamedTuple):
    """The longest list of each key, all of them in one array.

    Attributes:
        element: the row of each element in ``MicroOps``.
        key: the key of each element.
        start: the position at which the elements of each key begin, and the total length at the end.
        trusted: the number of elements of each key on which all reads agree.
    """

    element: Ints
    key: Ints
    start: Integers
    trusted: Integers


class Lists(NamedTuple):
    """All lists that were read.

    Attributes:
        what: the kind of each row. ``RECORDED`` lists of committed transactions have become ``READ`` or ``DIVERGING``.
        common: for each ``DIVERGING`` row the length of the prefix that it shares with the timeline.
        tail: for each ``DIVERGING`` row the first row of its other elements,
        tail_end: and the row after the last one.
    """

    what: Codes
    common: Ints
    tail: Ints
    tail_end: Ints
    timelines: Timelines

    def elements(self, ops: MicroOps, row: int) -> Integers:
        """Return the indices in ``ops`` of all elements of the list that the read at index ``row`` returned."""
        key, length = int(ops.key[row]), int(ops.value[row])
        start = int(self.timelines.start[key])
        if self.what[row] == READ:
            return self.timelines.element[start : start + length]
        own = np.arange(self.tail[row], self.tail_end[row])
        return np.concatenate((self.timelines.element[start : start + int(self.common[row])], own))


def lists_of(ops: MicroOps, committed: Mask) -> Lists:
    """Return all lists that were read, the longest list of each key, and where the others diverge from it.

    ``committed`` marks the committed transactions.
    """
    rows = np.arange(len(ops.what), dtype=np.int32)
    is_element = np.isin(ops.what, (ELEMENT, HIDDEN))
    heads = np.flatnonzero(~is_element).astype(np.int32)
    tail_end = np.zeros(len(rows), np.int32)
    tail_end[heads] = np.append(heads[1:], [len(rows)])
    head = heads[np.cumsum(~is_element, dtype=np.int32) - 1]
    extending = np.flatnonzero(is_element & (ops.what[head] == READ)).astype(np.int32)
    what = ops.what.copy()
    common = np.zeros(len(rows), np.int32)
    tail = rows + 1
    diverging = np.flatnonzero(what == DIVERGING)
    common[diverging] = ops.value[diverging] - (tail_end[diverging] - tail[diverging])

    recorded = np.flatnonzero((ops.what == RECORDED) & committed[ops.txn])
    if len(recorded):
        extending = _settle(recorded, ops, extending, (what, common, tail, tail_end))
    order = np.argsort(ops.key[extending], kind="stable")
    element = extending[order]
    start = running_total(np.bincount(ops.key[element], minlength=len(ops.keys)))
    trusted = np.diff(start)
    diverging = np.flatnonzero((what == DIVERGING) & committed[ops.txn])
    np.minimum.at(trusted, ops.key[diverging], common[diverging])
    hidden = np.flatnonzero(ops.what[element] == HIDDEN)
    np.minimum.at(trusted, ops.key[element[hidden]], hidden - start[ops.key[element[hidden]]])
    return Lists(what, common, tail, tail_end, Timelines(element, ops.key[element], start, trusted))


def _settle(recorded: Integers, ops: MicroOps, extending: Ints, into: tuple[Codes, Ints, Ints, Ints]) -> Ints:
    """Compare the lists read by operations of unknown outcome with each key's longest list, which they may extend.

    Return the indices in ``ops`` of the elements of the longest lists, in order. ``extending`` has those so far, and
    ``recorded`` the indices of the reads.

    The arrays in ``into`` are updated. They say for each read whether it diverges from the longest list, how long the
    common prefix is, and where its other elements begin and end.
    """
    what, common, tail, tail_end = into
    concerned = np.zeros(len(ops.keys), bool)
    concerned[ops.key[recorded]] = True
    some = extending[concerned[ops.key[extending]]]
    longest = group_pairs(zip(ops.key[some].tolist(), ops.value[some].tolist(), strict=True))
    more = []
    for row in recorded.tolist():
        key = int(ops.key[row])
        known = longest.setdefault(key, [])
        given = ops.value[row + 1 : tail_end[row]].tolist()
        pairs = zip(known, given, strict=False)
        alike = next((at for at, (one, other) in enumerate(pairs) if one != other), min(len(known), len(given)))
        if alike == min(len(known), len(given)):
            what[row] = READ
            more += range(row + 1 + alike, row + 1 + len(given))
            known += given[alike:]
        else:
            what[row] = DIVERGING
            common[row] = alike
            tail[row] = row + 1 + alike
    return np.concatenate((extending, np.array(more, np.int32)))


Odd = dict[str, Integers]


class ListReads(NamedTuple):
    """Everything that the search for anomalies needs.

    Attributes:
        groups: the micro-operations of committed transactions, by transaction and key.
        first: the position of each append in the timelines, or ``NONE``.
        kept: whether each position in the timelines is part of a version.
        intermediate: whether the transaction of each append appended to the key again.
    """

    txns: Transactions
    ops: MicroOps
    wrote: Written
    committed: Mask
    lists: Lists
    groups: Groups
    first: Ints
    kept: Mask
    intermediate: Mask


def odd_lists(here: ListReads) -> Odd:
    """Return the reads of impossible lists by anomaly name, as indices of micro-operations.

    For ``dirty-update`` and ``own-order``, each entry is a pair of elements or appends instead.
    """
    ops = here.ops
    wrote = here.wrote
    lists = here.lists
    line = here.lists.timelines
    counted = here.committed[ops.txn]
    seen = wrote.seen
    is_element = ops.what == ELEMENT
    writer = np.where(seen >= 0, wrote.txn[seen], NONE) if len(wrote.row) else seen
    failed = is_element & (seen >= 0) & (here.txns.status[writer] == FAIL_CODE)
    garbage = is_element & (seen < 0)
    diverging = np.flatnonzero((lists.what == DIVERGING) & counted)
    return {
        "G1a": _showing(here, failed, diverging),
        "G1b": _intermediate_reads(here, diverging),
        "garbage-read": _showing(here, garbage, diverging),
        "duplicate-elements": _showing(here, _duplicates(here, diverging), diverging),
        "incompatible-order": diverging,
        "own-order": _own_order(here),
        "dirty-update": _dirty(here, failed[line.element]),
    }


def _showing(here: ListReads, odd: Mask, diverging: Integers) -> Integers:
    """Return the indices of the committed reads whose list contains an element that ``odd`` marks.

    ``diverging`` indexes the reads whose list is no prefix of their key's longest list.
    """
    if not odd.any():
        return np.zeros(0, np.int64)
    ops = here.ops
    lists = here.lists
    line = here.lists.timelines
    none = len(line.element) + 1
    earliest = np.full(len(ops.keys), none, np.int64)
    at = np.flatnonzero(odd[line.element])
    np.minimum.at(earliest, line.key[at], at - line.start[line.key[at]])
    rows = np.flatnonzero((lists.what == READ) & here.committed[ops.txn])
    found = rows[ops.value[rows] > earliest[ops.key[rows]]]
    among = lists.common[diverging] > earliest[ops.key[diverging]]
    before = running_total(odd)
    among |= before[lists.tail_end[diverging]] > before[lists.tail[diverging]]
    return np.sort(np.concatenate((found, diverging[among])))


def _duplicates(here: ListReads, diverging: Integers) -> Mask:
    """Return a mask over the micro-operations of the list elements that also occur earlier in the same list.

    ``diverging`` indexes the reads whose list is no prefix of their key's longest list.
    """
    lists = here.lists
    line = here.lists.timelines
    odd = np.zeros(len(here.ops.what), bool)
    write = here.wrote.seen[line.element]
    there = np.flatnonzero(write >= 0)
    odd[line.element[there]] = here.first[write[there]] != there
    count = (lists.tail_end - lists.tail)[diverging]
    head = np.repeat(diverging, count)
    own = ranges(lists.tail[diverging], count)
    write = here.wrote.seen[own]
    known = write >= 0
    head, own, write = head[known], own[known], write[known]
    shared = here.first[write]
    odd[own] = (shared >= 0) & (shared - line.start[here.ops.key[head]] < lists.common[head])
    code = head * len(here.wrote.row) + write
    order = np.argsort(code, kind="stable")
    odd[own[order[~first_of_each(code[order])]]] = True
    return odd


def _intermediate_reads(here: ListReads, diverging: Integers) -> Integers:
    """Return the indices of the reads whose list ends between two appends of another transaction (G1b).

    ``diverging`` indexes the reads whose list is no prefix of their key's longest list.
    """
    if not here.intermediate.any():
        return np.zeros(0, np.int64)
    ops = here.ops
    lists = here.lists
    line = here.lists.timelines
    rows = np.flatnonzero((lists.what == READ) & here.committed[ops.txn] & (ops.value > 0))
    end = line.element[line.start[ops.key[rows]] + ops.value[rows] - 1]
    rows = np.concatenate((rows, diverging))
    write = here.wrote.seen[np.concatenate((end, lists.tail_end[diverging] - 1))]
    odd = write >= 0
    odd[odd] = here.intermediate[write[odd]] & (here.wrote.txn[write[odd]] != ops.txn[rows[odd]])
    return np.sort(rows[odd])


def _own_order(here: ListReads) -> Integers:
    """Pairs of appends by one transaction to one key that reads show in the wrong order, or without the first one."""
    ops, groups = here.ops, here.groups
    writes = np.flatnonzero(ops.what[groups.row] == WRITE)
    one, other = writes[:-1], writes[1:]
    same = groups.code[one] == groups.code[other]
    one, other = groups.row[one[same]], groups.row[other[same]]
    of_row = here.wrote.of_row
    earlier, later = here.first[of_row[one]], here.first[of_row[other]]
    odd = (later >= 0) & (((earlier < 0) & ~_hides(ops)[ops.key[one]]) | (earlier > later))
    return np.stack((one[odd], other[odd]), axis=1)


def _hides(ops: MicroOps) -> Mask:
    """Mark the keys whose lists have an element that several transactions appended, so that its writer is unknown."""
    found = np.zeros(len(ops.keys), bool)
    found[ops.key[ops.what == HIDDEN]] = True
    return found


def _dirty(here: ListReads, failed: Mask) -> Integers:
    """Return index pairs: a list element of a failed transaction, and the next element of a committed one.

    ``failed`` marks the elements of failed transactions in the longest list of each key.
    """
    line = here.lists.timelines
    if not failed.any():
        return np.zeros((0, 2), np.int64)
    following = next_where(here.kept)
    at = np.flatnonzero(failed)
    at = at[following[at] < len(failed)]
    at = at[line.key[at] == line.key[following[at]]]
    _, first = np.unique(following[at], return_index=True)
    at = at[first]
    return np.stack((line.element[at], line.element[following[at]]), axis=1)


def odd_groups(here: ListReads) -> tuple[Odd, Integers]:
    """Find the list reads that contradict their own transaction (``internal``) or show its later appends.

    Return their indices under the keys ``internal`` and ``future-read``. Also return those ``internal`` reads that are
    a prefix of their key's longest list; they count as reads of other transactions' state.
    """
    internal: list[int] = []
    future: list[int] = []
    for rows in _suspicious(here):
        for name, row, _ in contradictions(rows.tolist(), here.ops, here.lists):
            (internal if name == "internal" else future).append(row)
    internal.sort()
    future.sort()
    contradicting = np.array(internal, np.int64)
    plain = contradicting[here.lists.what[contradicting] == READ]
    return {"internal": contradicting, "future-read": np.array(future, np.int64)}, plain


def _suspicious(here: ListReads) -> Iterator[Integers]:
    """Yield the indices of one transaction's micro-operations on one key, wherever they may contradict each other.

    This is a quick filter by the lengths of the lists and the positions of their elements.
    """
    groups = here.groups
    ops = here.ops
    lists = here.lists
    line = here.lists.timelines
    sizes = np.bincount(groups.begin, minlength=1)
    some = np.flatnonzero((sizes[groups.begin] > 1) & ~_hides(ops)[ops.key[groups.row]])
    if not len(some):
        return
    row, code = groups.row[some], groups.code[some]
    key, length = ops.key[row], ops.value[row]
    is_write = lists.what[row] == WRITE
    appended = np.cumsum(is_write) - is_write  # before each, in all groups
    last_read = last_where(~is_write)
    previous = np.concatenate((np.full(1, NONE), last_read[:-1]))
    previous[(previous < 0) | (code[previous] != code)] = NONE
    following = next_where(~is_write)
    following[following == len(row)] = NONE
    following[(following < 0) | (code[following] != code)] = NONE

    of_row = here.wrote.of_row
    odd = lists.what[row] == DIVERGING
    again = np.flatnonzero(~is_write & (previous >= 0))
    before = previous[again]
    odd[again] |= length[again] != length[before] + appended[again] - appended[before]
    # The next read must show each append at the right position, and the previous one must not contain it.
    at = np.flatnonzero(is_write & (following >= 0))
    due = length[following[at]] - (appended[following[at]] - appended[at])
    fits = due >= 0
    shown = np.minimum(line.start[key[at[fits]]] + due[fits], len(line.element) - 1)
    fits[fits] = here.wrote.seen[line.element[shown]] == of_row[row[at[fits]]]
    odd[at] |= ~fits
    at = np.flatnonzero(is_write & (previous >= 0))
    place = here.first[of_row[row[at]]]
    odd[at] |= (place >= 0) & (place - line.start[key[at]] < length[previous[at]])
    bad = distinct(code[odd])
    for begin, end in zip(np.searchsorted(code, bad), np.searchsorted(code, bad, "right"), strict=True):
        yield row[begin:end]


def contradictions(rows: list[int], ops: MicroOps, lists: Lists) -> Iterator[tuple[str, int, list[int]]]:
    """Check the micro-operations of one transaction on one key.

    Yields:
        ``internal``, the row of a read, and the list that it had to return (only the end, if it is the first read);
        ``future-read``, the row of a read, and an element that the transaction appended later.
    """
    expected: list[int] | None = None
    whole = False
    reads: list[tuple[int, set[int]]] = []
    for row in rows:
        if lists.what[row] == WRITE:
            value = int(ops.value[row])
            yield from [("future-read", read, [value]) for read, seen in reads if value in seen][:1]
            expected = [*(expected or []), value]
            continue
        given = ops.value[lists.elements(ops, row)].tolist()
        if expected is not None and (given if whole else given[-len(expected) :]) != expected:
            yield "internal", row, expected
        expected = given
        whole = True
        reads.append((row, set(given)))
