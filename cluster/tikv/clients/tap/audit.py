"""Compares the results and the writes of a library with the tap. A check returns what is wrong, or an empty text.

A store may give different answers to a repeated read. Each of them justifies the library, and the checkers judge it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from quorumquake.cluster.tikv.clients.tap.questions import TapReport
from quorumquake.harness.core.mistakes import Harm

Value = bytes | None  # None: the key is absent
_Range = tuple[bytes, bytes]  # start <= key < end

_NO_END: Final = b"\xff" * 64  # above all keys of a run
_SHOWN: Final = 60  # bytes of a key or a value


def quoted(data: Value) -> str:
    """Return a key or a value for a sentence."""
    if data is None:
        return "no value"
    return repr(data[:_SHOWN])[1:] + (f"... ({len(data):,} bytes)" if len(data) > _SHOWN else "")


class Answers:
    """All that the stores have answered to one transaction, snapshot or raw call. A library may cache any of it.

    Attributes:
        own: the last value that the transaction has written to each key.
        read: the values that reads and scans have returned for each key.
        locked: those that pessimistic locks have returned.
    """

    def __init__(self) -> None:
        self.own: dict[bytes, Value] = {}
        self.read: dict[bytes, list[Value]] = {}
        self.locked: dict[bytes, list[Value]] = {}
        self._empty: list[_Range] = []  # in which a scan has found no key
        self._has_odd_scan = False

    def add(self, report: TapReport) -> None:
        """Add the answers of a report."""
        for key, value in report.locked:
            self.locked.setdefault(key, []).append(value)
        for key, value in (*report.reads, *(pair for scan in report.scans for pair in scan.pairs)):
            self.read.setdefault(key, []).append(value)
        for scan in report.scans:
            keys, end = [key for key, _ in scan.pairs], scan.end or _NO_END
            self._has_odd_scan |= not _rise_within(keys, scan.start, end)
            self._empty += zip([scan.start, *map(_after, keys)], [*keys, end], strict=True)

    def check_values(self, pairs: Iterable[tuple[bytes, Value]]) -> str:
        """Check the keys and values that a read has returned."""
        for key, value in pairs:
            answers = [*self.read.get(key, ()), *self.locked.get(key, ())]
            if value not in answers and any(start <= key < end for start, end in self._empty):
                answers.append(None)
            if wrong := self._compare(key, value, answers):
                return wrong
        return ""

    def check_locked(self, key: bytes, value: Value) -> str:
        """Check the value that a pessimistic lock has returned. A read at start_ts does not justify it."""
        return self._compare(key, value, self.locked.get(key, []))

    def _compare(self, key: bytes, value: Value, answers: Sequence[Value]) -> str:
        if value in ([self.own[key]] if key in self.own else answers):
            return ""
        returned = f"the library returned {quoted(value)} for key {quoted(key)}"
        if key in self.own:
            return f"{returned}, but the transaction had written {quoted(self.own[key])}"
        if answers:
            return f"{returned}, but the store had answered {quoted(answers[-1])}"
        return f"{returned}, but no store had answered that call"

    def check_scan(
        self, start: bytes, end: bytes, limit: int, pairs: Sequence[tuple[bytes, Value]], *, reverse: bool = False
    ) -> str:
        """Check the order, the range and the values of a scan's result, and that no key is missing."""
        if self._has_odd_scan:  # the store is wrong, so the checkers must see the result
            return ""
        end = end or _NO_END
        keys = [key for key, _ in (reversed(pairs) if reverse else pairs)]
        if len(keys) > limit or not _rise_within(keys, start, end):
            return "the library's scan returned keys out of order, twice, outside of its range or beyond its limit"
        if not limit:
            return ""
        if len(keys) == limit:
            start, end = (keys[0], end) if reverse else (start, _after(keys[-1]))
        return self.check_values(pairs) or self._check_gaps(start, end, set(keys))

    def _check_gaps(self, start: bytes, end: bytes, returned: set[bytes]) -> str:
        """Check that the stores have shown all other keys of the range to be absent."""
        known = [key for key in {**self.read, **self.own} if start <= key < end]
        if wrong := self.check_values((key, None) for key in known if key not in returned):
            return wrong
        reached = start
        for first, behind in sorted([*self._empty, *((key, _after(key)) for key in (*known, *returned))]):
            if first <= reached:
                reached = max(reached, behind)
        if reached < end:
            return f"the library's scan went past {quoted(reached)}, but no store had said which keys are there"
        return ""


def _after(key: bytes) -> bytes:
    return key + b"\0"


def _rise_within(keys: Sequence[bytes], start: bytes, end: bytes) -> bool:
    return not keys or (start <= keys[0] and all(one < other for one, other in pairwise([*keys, end])))


class WrongWrite(NamedTuple):
    """A difference between what a transaction asked for and what its library prewrote."""

    kind: str
    text: str
    harm: Harm


def find_wrong_writes(
    asked: Mapping[bytes, Value], guards: Mapping[bytes, str], report: TapReport, *, is_committed: bool
) -> Iterator[WrongWrite]:
    """Compare the prewrites of a transaction that may have committed with the last values that it ``asked`` for.

    ``guards`` has ``insert`` or ``lock`` for each key that the commit must check in this way. A missing key counts only
    if the transaction ``is_committed``, because a library stops its prewrites at the first error.
    """
    kinds = {key: kind for key, kind, _ in report.writes}
    sent = {key: None if kind == "delete" else it for key, kind, it in report.writes if kind not in ("lock", "check")}
    for key, value in sent.items():
        if key not in asked or value != asked[key]:
            instead = f"instead of {quoted(asked[key])}" if key in asked else "which the transaction had not written"
            text = f"the library wrote {quoted(value)} to key {quoted(key)}, {instead}"
            yield WrongWrite("changed-write", text, "corrupt")
        elif guards.get(key) == "insert" and kinds[key] == "put":
            yield WrongWrite("dropped-check", f"the library sent the insert of key {quoted(key)} as a put", "torn")
    for key in asked:
        if key not in sent and (is_committed or key in kinds):
            yield WrongWrite("dropped-write", f"the library left the write of key {quoted(key)} out", "torn")
    for key in guards:
        if is_committed and key not in kinds and key not in asked:
            yield WrongWrite("dropped-check", f"the library left the lock of key {quoted(key)} out", "torn")
