"""Compares what a long run reads of an old epoch with the state in which that epoch was closed.

No operation writes the keys of an epoch after its closing reads. Only a write whose outcome stayed unknown may still
take effect, once. A read that fails says nothing.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.kinds import BANK, LIST_APPEND, REGISTER
from quorumquake.checkers.mentions import naming
from quorumquake.checkers.run.outline import closing_reads
from quorumquake.harness.core.op import AGAIN, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import INFO_CODE
from quorumquake.harness.history.history import History

NAME: Final = "old-data"
CHANGED: Final = "old-data-changed"
_CLOSED: Final = "closed"  # what a transfer writes to an account that it closes
_VALUE: Final = 120  # characters of a value in an explanation


class LastState(msgspec.Struct):
    """How an epoch was closed; ``state.json.gz``.

    Attributes:
        kind: the name of the kind of its history.
        closed_ns: when its last closing read ended.
        reads: the value of each closing read, at its invocation and at its completion.
        undecided: the name and the value of each operation with an unknown outcome.
    """

    kind: str
    closed_ns: int
    reads: list[tuple[Any, Any]]
    undecided: list[tuple[str, Any]]

    @staticmethod
    def of(kind: str, closing: Mapping[int, tuple[Op, Op]], undecided: Iterable[Op]) -> LastState:
        """Build the record of the data at the end of an epoch (a part of a long run), to compare later reads with.

        ``closing`` has the invocation and completion of each read of that final data. ``undecided`` has the invocations
        of the operations of unknown outcome.
        """
        reads = [closing[part] for part in range(len(closing))]
        return LastState(
            kind,
            max(found.time for _, found in reads),
            [(asked.value, found.value) for asked, found in reads],
            [(op.f, op.value) for op in undecided],
        )

    @staticmethod
    def in_history(kind: str, history: History) -> LastState | None:
        """Return the final data of an epoch (a part of a long run), with its operations of unknown outcome.

        Return None unless all reads of that final data succeeded.
        """
        closing, parts = closing_reads(history)
        calls = calls_of(history)
        undecided = map(history.op, calls.invoked[calls.outcome == INFO_CODE].tolist())
        return LastState.of(kind, closing, undecided) if 0 < parts == len(closing) else None


class OldEpoch:
    """Judges the reads of one old epoch, which must come in their order."""

    def __init__(self, number: int, state: LastState) -> None:
        self._number = number
        self._state = state
        self._known: dict[int, dict[Any, Any]] = {}  # by closing read: its keys as they were read last
        self._undecided: dict[Any, list[Any]] = defaultdict(list)
        for f, value in state.undecided:
            for key, written in _writes(state.kind, f, value):
                self._undecided[key].append(written)

    def compare(self, read: Op, invoked: int, found: FoundAnomalies) -> int:
        """Compare a successful read of a closed epoch's data with its last known state, and remember the new state.

        Add an unexplained change to ``found``, at the invocation index ``invoked``. Return the number of compared keys.
        """
        part = (read.ext or {})[AGAIN]
        kind = self._state.kind
        before = self._known.get(part) or _values(kind, self._state.reads[part][1])
        now = self._known[part] = _values(kind, read.value)
        keys = sorted(before.keys() | now.keys())
        wrong = [key for key in keys if not self._explains(key, before.get(key), now.get(key))]
        what = ""
        if wrong:
            key = wrong[0]
            noun = "account" if kind == BANK.name else "key"
            what = f"{noun} {key} was {_words(kind, before.get(key))}, and is {_words(kind, now.get(key))}"
            what += f"; {len(wrong) - 1} more {noun}s differ" if len(wrong) > 1 else ""
        elif kind == BANK.name and _money(before) != _money(now):
            what = f"the accounts had {_money(before)} together, and have {_money(now)}"
        if what:
            age = f"{(read.time - self._state.closed_ns) / SECOND:,.0f} s after epoch {self._number} was closed"
            text = f"{age}, a read (index {invoked} of the common history) shows that {what}"
            text += ". No write of unknown outcome explains this."
            found.add_stated(CHANGED, [invoked], text, naming(*wrong[:1]))
        return len(keys)

    def _explains(self, key: Any, before: Any, now: Any) -> bool:
        """Whether a key's value is unchanged, or writes of unknown outcome explain the change.

        Each such write can explain only one change.
        """
        if before == now:
            return True
        kind = self._state.kind
        undecided = self._undecided[key]
        if kind == LIST_APPEND.name:
            before = before or []
            if not isinstance(now, list) or not isinstance(before, list) or now[: len(before)] != before:
                return False
            used = now[len(before) :]
            if any(element in before for element in used):
                return False
        elif kind == BANK.name:
            if isinstance(now, str) or (now and isinstance(before, list) and now[2] <= before[2]):
                return False
            used = [now[3] if now else _CLOSED]
        else:
            used = [now]
        if not Counter(map(repr, used)) <= Counter(map(repr, undecided)):
            return False
        self._undecided[key] = [written for written in undecided if written not in used]
        return True


def _values(kind: str, value: Any) -> dict[Any, Any]:
    """Map each key in a read's result ``value`` to what was read, for a history of this ``kind``.

    A bank account maps to its whole record (balance, version and so on), or to ``"corrupt"``.
    """
    if kind == BANK.name:
        return {row[0]: row for row in value["read"]} | {account: "corrupt" for account, _ in value.get("corrupt", ())}
    return dict([value]) if kind == REGISTER.name else {key: found for _, key, found in value}


def _writes(kind: str, f: str, value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield (key, value) for each write that the operation named ``f`` may make in a history of this ``kind``.

    For a bank account the value is the transfer's id, or ``_CLOSED`` if the transfer closes it.
    """
    if kind == BANK.name and f == "transfer":
        yield value["from"], _CLOSED if value.get("closes") else value["id"]
        yield value["to"], value["id"]
    elif kind == REGISTER.name and f in ("write", "cas"):
        yield value[0], value[1] if f == "write" else value[1][1]
    elif f == "txn":
        yield from ((key, written) for access, key, written in value if access != "r")


def _money(records: Mapping[Any, Any]) -> int:
    return sum(row[1] for row in records.values() if isinstance(row, list))


def _words(kind: str, value: Any) -> str:
    if value is None:
        return "absent"
    if kind == BANK.name:
        return value if isinstance(value, str) else f"at version {value[2]} with a balance of {value[1]}"
    text = msgspec.json.encode(value).decode()
    return text if len(text) <= _VALUE else f"{text[:_VALUE]}..."
