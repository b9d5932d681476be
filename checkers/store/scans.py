"""Checks scans of keys that are deleted and inserted again: the histories of the workload ``scans``.

Keys are the numbers from 0, and exist at first with the value 0. The operations:

- ``toggle`` with ``id`` and ``keys`` reads each key. It deletes the key if it exists, and else inserts it with the
  value ``id``. ``found`` has the key and the value of those that existed, or is None if it never got so far.
- ``read`` and ``stale-read`` with ``start``, ``end``, ``limit`` and ``reverse`` scan a range. ``found`` has the keys
  and values in the order of the answer; ``got`` has those of a batch get of the whole range, if there was one.

So each value is inserted once, and the history names the operations that may have deleted it. A read must return a
value that was certainly inserted before it and cannot have been deleted yet, and none that was certainly deleted.
Timestamps decide what came before if the client reveals them; the order of the history always does, unless the read
is stale.
"""

import math
from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final, NamedTuple

from quorumquake.checkers.invariants import Finding
from quorumquake.checkers.mentions import naming
from quorumquake.checkers.seen import read_timestamp
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, READ, STALE_READ, Op
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History

TOGGLE: Final = "toggle"
INITIAL: Final = 0  # the value of each key before the run
LEFT_OUT: Final = "left_out"  # in the value of a scan that went forward because its store has no other way

RETURNED_KEY: Final = "returned-key"
SKIPPED_KEY: Final = "skipped-key"
LOST_KEY: Final = "lost-key"
WRONG_SCAN: Final = "wrong-scan"

_NAMED: Final = 6  # further keys in an explanation

KeyAndValue = tuple[int, Any]  # a key and its value


class ToggleWrite(NamedTuple):
    """A toggle: the positions of its invocation and its completion, its outcome, and its commit timestamp if known."""

    begin: int
    end: int
    outcome: str
    commit_ts: int | None = None

    def precedes(self, other: ToggleWrite) -> bool:
        """Return whether this write certainly committed before ``other``."""
        if self.commit_ts and other.commit_ts:
            return self.commit_ts < other.commit_ts
        return self.outcome == OK and self.end < other.begin


_SETUP: Final = ToggleWrite(-1, -1, OK)


@dataclass(slots=True)
class ReadResult:
    """The result of one successful get or scan.

    Attributes:
        op: its completion.
        begin: the position of its invocation.
        ts: the timestamp of its snapshot; None if the client does not reveal it.
        found: the keys that it returned, with their values.
        covered: the keys that it must have returned if they existed.
        is_scan: otherwise it asked for each key.
    """

    op: Op
    begin: int
    ts: int | None
    found: Mapping[Any, Any]
    covered: range | list[int]
    is_scan: bool = False

    def must_see(self, write: ToggleWrite) -> bool:
        """Return whether the write certainly committed before this read, so that the read must reflect it."""
        if self.ts and write.commit_ts and write.commit_ts <= self.ts:
            return True
        return write.outcome == OK and write.end < self.begin and self.op.f != STALE_READ

    def may_see(self, write: ToggleWrite) -> bool:
        """Return whether the write can have committed before this read."""
        is_later = self.ts and write.commit_ts and write.commit_ts > self.ts
        return write.outcome != FAIL and write.begin < self.op.index and not is_later


class WrongKey(NamedTuple):
    """A key about which a read is wrong: the anomaly, and the write that proves it if there is one."""

    anomaly: str
    read: ReadResult
    key: Any
    write: ToggleWrite | None = None
    found_again: bool = False  # whether another read returned the missing value, no earlier than this one began


class Lives:
    """The operations that inserted and deleted each value of each key."""

    def __init__(self, history: History) -> None:
        self._inserts: dict[KeyAndValue, ToggleWrite] = {}
        self._deletes: dict[KeyAndValue, list[ToggleWrite]] = defaultdict(list)
        self._silent: dict[int, int] = {}  # where the first toggle of a key began whose client reported nothing
        self._by_end: dict[int, list[tuple[int, int]]] = defaultdict(list)  # successful inserts, with their values
        self._by_ts: dict[int, list[tuple[int, int]]] = defaultdict(list)
        for op in history.ops():
            other = int(history.pair[op.index])
            if op.f == TOGGLE and op.type != INVOKE:
                commit_ts = (op.ext or {}).get("commit_ts") if op.type == OK else None
                self._add(ToggleWrite(other, op.index, op.type, commit_ts), history.op(other).value | (op.value or {}))
            elif op.f == TOGGLE and other < 0:
                self._add(ToggleWrite(op.index, op.index, INFO), op.value)
        for inserts in self._by_ts.values():
            inserts.sort()

    def _add(self, write: ToggleWrite, value: Mapping[str, Any]) -> None:
        found = dict(value.get("found") or ())
        for key in value["keys"]:
            if key in found:
                self._deletes[key, found[key]].append(write)
                continue
            self._inserts[key, value["id"]] = write
            if write.outcome == OK:
                self._by_end[key].append((write.end, value["id"]))
                if write.commit_ts:
                    self._by_ts[key].append((write.commit_ts, value["id"]))
            elif write.outcome == INFO and "found" not in value:
                self._silent[key] = min(self._silent.get(key, write.begin), write.begin)

    def insert_of(self, key: int, value: Any) -> ToggleWrite | None:
        """Return the operation that may have inserted a value."""
        return _SETUP if value == INITIAL else self._inserts.get((key, value))

    def latest_values(self, key: int, read: ReadResult) -> list[int]:
        """Return up to two values of ``key``: the last inserted before the read by timestamps, and by real time."""
        values = []
        if read.ts and (place := bisect_right(self._by_ts[key], (read.ts, math.inf))):
            values.append(self._by_ts[key][place - 1][1])
        if read.op.f != STALE_READ:
            place = bisect_left(self._by_end[key], (read.begin,))
            values.append(self._by_end[key][place - 1][1] if place else INITIAL)
        return values

    def missing(self, read: ReadResult) -> Iterator[KeyAndValue]:
        """Yield the values that a read lacks, although no operation can have deleted them before the read."""
        for key in read.covered:
            if key in read.found or self._silent.get(key, math.inf) < read.op.index:
                continue
            for value in self.latest_values(key, read):
                if not any(map(read.may_see, self._deletes.get((key, value), ()))):
                    yield key, value
                    break

    def judge_value(self, key: int, value: Any, read: ReadResult) -> WrongKey | None:
        """Return the anomaly if ``read`` must not have returned this value for ``key``; None if it is possible."""
        insert = self.insert_of(key, value)
        if insert is None:
            return WrongKey("garbage-read", read, key)
        if not read.may_see(insert):
            return WrongKey("G1a" if insert.outcome == FAIL else "future-read", read, key, insert)
        for delete in self._deletes.get((key, value), ()):
            if read.must_see(delete):
                return WrongKey(RETURNED_KEY, read, key, delete)
        for other in self.latest_values(key, read):  # the outcome of the deletion between the two may be unknown
            if other not in (value, INITIAL) and insert.precedes(self._inserts[key, other]):
                return WrongKey("stale-read", read, key, self._inserts[key, other])
        return None


def find_cases(history: History) -> Iterator[list[WrongKey]]:
    """Yield the wrong keys of the reads, in one list per read and anomaly, in the order of the history.

    A scan has skipped a missing key, unless several reads miss that value and none finds it again: then it is lost.
    """
    lives = Lives(history)
    reads = list(_reads(history))
    last_seen = {version: read.op.index for read in reads for version in read.found.items()}
    missing = [list(lives.missing(read)) for read in reads]
    misses = Counter(version for versions in missing for version in versions)
    for read, versions in zip(reads, missing, strict=True):
        if read.is_scan and _flaw(read.op.value):
            yield [WrongKey(WRONG_SCAN, read, None)]
            continue
        cases = [case for key, value in read.found.items() if (case := lives.judge_value(key, value, read))]
        for key, value in versions:
            found_again = last_seen.get((key, value), -1) > read.begin
            name = SKIPPED_KEY if read.is_scan and (found_again or misses[key, value] == 1) else LOST_KEY
            cases.append(WrongKey(name, read, key, lives.insert_of(key, value), found_again))
        for anomaly in dict.fromkeys(case.anomaly for case in cases):
            yield [case for case in cases if case.anomaly == anomaly]


def _reads(history: History) -> Iterator[ReadResult]:
    for op in history.ops(OK_CODE):
        if op.f not in (TOGGLE, READ, STALE_READ):
            continue
        value = op.value
        begin = int(history.pair[op.index])
        ts = read_timestamp(op.ext or {})
        if op.f == TOGGLE:
            yield ReadResult(op, begin, ts, dict(value["found"]), value["keys"])
            continue
        yield ReadResult(op, begin, ts, dict(value["found"]), _covered(value), is_scan=True)
        if "got" in value:
            yield ReadResult(op, begin, ts, dict(value["got"]), range(value["start"], value["end"]))


def _covered(scan: Mapping[str, Any]) -> range:
    """Return the part of its range that a scan has passed before it reached its limit."""
    if _flaw(scan):
        return range(0)
    if len(scan["found"]) < scan["limit"]:
        return range(scan["start"], scan["end"])
    last = scan["found"][-1][0]
    return range(last, scan["end"]) if scan["reverse"] else range(scan["start"], last)


def _flaw(scan: Mapping[str, Any]) -> str:
    """Say what is wrong with the answer to a scan, whatever the store holds; empty if nothing is."""
    keys = [key for key, _ in scan["found"]]
    for key in keys:
        if type(key) is not int or not scan["start"] <= key < scan["end"]:
            return f"returned key {key!r}, which is outside of its range"
    for one, two in pairwise(keys):
        if one == two or (one > two) != scan["reverse"]:
            return f"returned key {one} twice" if one == two else f"returned key {one} before key {two}"
    return f"returned {len(keys)} keys" if len(keys) > scan["limit"] else ""


def find_wrong_scans(history: History) -> Iterator[Finding]:
    """Find reads that return deleted keys or lack existing ones, and scans that break their order, range or limit."""
    for first, *others in find_cases(history):
        text = f"{_name_read(history, first.read)} {_explain(history, first)}"
        if others:
            keys = ", ".join(str(case.key) for case in others[:_NAMED])
            if len(others) > _NAMED:
                keys += " and more"
            noun = "keys" if len(others) > 1 else "key"
            text += f"; the same holds for {noun} {keys}"
        named = [case.key for case in (first, *others[:_NAMED]) if case.anomaly != WRONG_SCAN]
        proof = [first.write.begin] if first.write and first.write is not _SETUP else []
        yield first.anomaly, [*proof, first.read.begin], text, naming(*named)


def _name_read(history: History, read: ReadResult) -> str:
    value = read.op.value
    who = f"by process {read.op.process} (index {history.number(read.begin)})"
    if not read.is_scan:
        return f"the {read.op.f} {who}"
    way = "reverse scan" if value["reverse"] else "scan"
    return f"the {way} of keys {value['start']} to {value['end'] - 1} with limit {value['limit']} {who}"


def _explain(history: History, case: WrongKey) -> str:
    read, key, write = case.read, case.key, case.write
    if case.anomaly == WRONG_SCAN:
        return _flaw(read.op.value)
    got = f"returned key {key} with the value {read.found.get(key)!r}"
    if write is None:
        return f"{got}, which no operation inserted there"
    other = "the set-up" if write is _SETUP else f"the toggle at index {history.number(write.begin)}"
    absent = f"although {other} had inserted it and no operation can have deleted it since"
    if case.found_again:
        absent += ", and another read still found it"
    return {
        RETURNED_KEY: f"{got}, although {other} had deleted that value",
        SKIPPED_KEY: f"skipped key {key}, {absent}",
        LOST_KEY: f"did not find key {key}, {absent}",
        "stale-read": f"{got}, although {other} had inserted a newer one",
        "G1a": f"{got} of {other}, which failed",
        "future-read": f"{got}, which {other} inserted only later",
    }[case.anomaly]


def measure_scans(history: History) -> str:
    """Say how many scans succeeded in each direction, or that the store has only one."""
    scans = [op.value for op in history.ops(OK_CODE) if op.f in (READ, STALE_READ)]
    ways = Counter(scan["reverse"] for scan in scans)
    if any(LEFT_OUT in scan for scan in scans):
        return f"reverse scans were left out, because this client has none: all {len(scans):,} scans went forward"
    return f"scans: {ways[False]:,} forward, {ways[True]:,} in reverse"
