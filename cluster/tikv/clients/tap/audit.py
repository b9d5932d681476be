"""Compares the results and the writes of a library with what the tap has seen. A check returns what is wrong, or None.

A store may give different answers to a repeated read. Each of them justifies the library, and the checkers judge it.
A change of a rule belongs in ``checkers.library.call_rules`` too.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final

from quorumquake.cluster.tikv.clients.tap.facts import Accusation, key_fact, value_fact, value_facts
from quorumquake.cluster.tikv.clients.tap.questions import TapReport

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

    def check_values(self, pairs: Iterable[tuple[bytes, Value]]) -> Accusation | None:
        """Check the keys and values that a read has returned."""
        for key, value in pairs:
            answers = [*self.read.get(key, ()), *self.locked.get(key, ())]
            if value not in answers and self._is_in_empty_range(key):
                answers.append(None)
            if wrong := self._compare(key, value, answers, is_lock=False):
                return wrong
        return None

    def check_locked(self, key: bytes, value: Value) -> Accusation | None:
        """Check the value that a pessimistic lock has returned. A read at start_ts does not justify it."""
        return self._compare(key, value, self.locked.get(key, []), is_lock=True)

    def _is_in_empty_range(self, key: bytes) -> bool:
        return any(start <= key < end for start, end in self._empty)

    def _compare(self, key: bytes, value: Value, answers: Sequence[Value], *, is_lock: bool) -> Accusation | None:
        own = [self.own[key]] if key in self.own else []
        if value in (own or answers):
            return None
        if own:
            instead = f"the transaction had written {quoted(own[0])}"
        else:
            instead = f"the store had answered {quoted(answers[-1])}" if answers else "no store had answered that call"
        facts = {
            "rule": "value",
            "key": key_fact(key),
            "returned": value_fact(value),
            "is_lock": is_lock,
            "own": value_facts(own),
            "read": value_facts(self.read.get(key, ())),
            "locked": value_facts(self.locked.get(key, ())),
            "is_in_empty_range": self._is_in_empty_range(key),
        }
        return Accusation(f"the library returned {quoted(value)} for key {quoted(key)}, but {instead}", facts)

    def check_scan(
        self, start: bytes, end: bytes, limit: int, pairs: Sequence[tuple[bytes, Value]], *, reverse: bool = False
    ) -> Accusation | None:
        """Check the order, the range and the values of a scan's result, and that no key is missing."""
        if self._has_odd_scan:  # the store is wrong, so the checkers must see the result
            return None
        end = end or _NO_END
        keys = [key for key, _ in (reversed(pairs) if reverse else pairs)]
        if len(keys) > limit or not _rise_within(keys, start, end):
            return _wrong_order(start, end, limit, keys)
        if not limit:
            return None
        if len(keys) == limit:
            start, end = (keys[0], end) if reverse else (start, _after(keys[-1]))
        return self.check_values(pairs) or self._check_gaps(start, end, set(keys))

    def _check_gaps(self, start: bytes, end: bytes, returned: set[bytes]) -> Accusation | None:
        """Check that the stores have shown all other keys of the range to be absent."""
        known = [key for key in {**self.read, **self.own} if start <= key < end]
        if wrong := self.check_values((key, None) for key in known if key not in returned):
            return wrong
        shown = sorted([*self._empty, *((key, _after(key)) for key in (*known, *returned))])
        reached = start
        for first, behind in shown:
            if first <= reached:
                reached = max(reached, behind)
        if reached >= end:
            return None
        before = sorted((each for each in shown if each[0] <= reached), key=lambda each: each[1])
        nearest = [*before[-1:], *shown[len(before) :][:1]]
        facts = {"rule": "scan-gap", "start": key_fact(start), "end": key_fact(end), "key": key_fact(reached)}
        text = f"the library's scan went past {quoted(reached)}, but no store had said which keys are there"
        return Accusation(text, facts | {"shown": [list(map(key_fact, each)) for each in nearest]})


def _wrong_order(start: bytes, end: bytes, limit: int, keys: Sequence[bytes]) -> Accusation:
    """Accuse a scan. The facts have its first and last key, and the first two neighbours that do not rise."""
    at = next((at for at, (one, other) in enumerate(pairwise(keys)) if one >= other), 0)
    chosen = [key_fact(keys[each]) for each in sorted({0, at, at + 1, len(keys) - 1}) if each < len(keys)]
    facts = {"rule": "scan-order", "start": key_fact(start), "end": key_fact(end), "limit": limit, "count": len(keys)}
    text = "the library's scan returned keys out of order, twice, outside of its range or beyond its limit"
    return Accusation(text, facts | {"keys": chosen})


def _after(key: bytes) -> bytes:
    return key + b"\0"


def _rise_within(keys: Sequence[bytes], start: bytes, end: bytes) -> bool:
    return not keys or (start <= keys[0] and all(one < other for one, other in pairwise([*keys, end])))


def find_wrong_writes(
    asked: Mapping[bytes, Value], guards: Mapping[bytes, str], report: TapReport, *, is_committed: bool
) -> Iterator[tuple[str, Accusation]]:
    """Compare the prewrites of a transaction that may have committed with the last values that it ``asked`` for.

    ``guards`` has ``insert`` or ``lock`` for each key that the commit must check in this way. A missing key counts only
    if the transaction ``is_committed``, because a library stops its prewrites at the first error. Each
    accusation comes with its kind.
    """
    kinds = {key: kind for key, kind, _ in report.writes}
    sent = {key: None if kind == "delete" else it for key, kind, it in report.writes if kind not in ("lock", "check")}

    def accuse(kind: str, key: bytes, what: str) -> tuple[str, Accusation]:
        facts = {
            "rule": "write",
            "key": key_fact(key),
            "asked": value_facts([asked[key]] if key in asked else []),
            "guard": guards.get(key, ""),
            "sent_as": kinds.get(key, ""),
            "sent": value_fact(sent.get(key)),
            "is_committed": is_committed,
        }
        return kind, Accusation(f"the library {what}", facts)

    for key, value in sent.items():
        if key not in asked or value != asked[key]:
            instead = f"instead of {quoted(asked[key])}" if key in asked else "which the transaction had not written"
            yield accuse("changed-write", key, f"wrote {quoted(value)} to key {quoted(key)}, {instead}")
        elif guards.get(key) == "insert" and kinds[key] == "put":
            yield accuse("dropped-check", key, f"sent the insert of key {quoted(key)} as a put")
    for key in asked:
        if key not in sent and (is_committed or key in kinds):
            yield accuse("dropped-write", key, f"left the write of key {quoted(key)} out")
    for key in guards:
        if is_committed and key not in kinds and key not in asked:
            yield accuse("dropped-check", key, f"left the lock of key {quoted(key)} out")
