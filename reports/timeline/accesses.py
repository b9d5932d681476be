"""Finds the keys that an operation read and wrote, in each form that histories have."""

import functools
from collections.abc import Callable, Collection, Hashable, Sequence
from typing import Any, Final

from quorumquake.checkers.seen import SeenTxn, is_record, records_of
from quorumquake.checkers.txn.columns import micro_op_name
from quorumquake.harness.core.op import INFO, OK, READBACK, Op, transactions_in
from quorumquake.harness.core.text import ELLIPSIS, count, printable
from quorumquake.reports.timeline.full_reads import FullReads
from quorumquake.reports.timeline.lives import (
    KeyWrite,
    VersionHistories,
    VersionHistory,
    VersionOrdering,
    describe,
    identity,
)

Call = tuple[Op, Op | None]  # an invocation, and its completion if there is one

_FIRST: Final = -(1 << 70)  # the rank of an initial version
_SETUP: Final = "setup"  # the writer of the versions that exist before the first operation
_ABSENT: Final = ("absent",)  # the version of a key that does not exist
_ONLY_REGISTER: Final = "register"  # the name of the key in a history without keys
_RETURNING: Final = frozenset({"read", "get", "dequeue", "drain"})


class AccessCollector:
    """Adds operations to the version histories of their keys."""

    def __init__(self, sample: Sequence[Call]) -> None:
        """Start collecting each key's reads and writes; detect the workload's data format from ``sample``."""
        self.histories = VersionHistories()
        self.full_reads = FullReads()
        regular = [call for call in sample if call[0].f != READBACK]
        given = [op for op, _ in regular if op.value is not None]
        self._keyed = bool(given) and all(_has_key(op) for op in given)
        self._add = self._detect(regular)  # unbound: a cycle would leave millions of objects to the slow collector
        self._op = 0
        self._outcome = INFO
        self._used: dict[int, None] = {}
        self._deleted: set[int] = set()
        self._used_by_full_reads: dict[int, None] = {}

    def add(self, op: int, invocation: Op, completion: Op | None) -> Collection[int]:
        """Record the reads and writes of the operation numbered ``op``; return the numbers of the keys it used."""
        self._op = op
        self._outcome = completion.type if completion else INFO
        self._used = {}
        if invocation.f == READBACK and isinstance(invocation.value, dict) and "keys" in invocation.value:
            self._mention(_items(invocation.value["keys"]))
        else:
            self._add(self, invocation, completion or invocation)
        return self._used

    def _detect(self, calls: Sequence[Call]) -> Callable[[AccessCollector, Op, Op], None]:
        begun = [op for op, _ in calls]
        ended = [op for _, op in calls if op]
        names = {op.f for op in begun}
        if any(records_of(op, "read") for op in ended):
            return AccessCollector._bank
        if any(op.value for op in begun) and all(steps_of(op.value) is not None for op in begun):
            return AccessCollector._transaction
        noted = any("reads" in notes or "written" in notes for op in ended for notes in transactions_in(op))
        writes = names & {"write", "cas"}
        if writes and all(f.endswith("read") for f in names - writes) and (self._keyed or not noted):
            return AccessCollector._register
        if noted:
            return AccessCollector._noted
        return AccessCollector._balances if "transfer" in names else AccessCollector._collection

    def _use(self, key: Hashable) -> VersionHistory:
        """Return the version history of a key, and record that the current operation uses this key."""
        history = self.histories[key]
        self._used[history.number] = None
        return history

    def _mention(self, keys: Sequence[Any]) -> None:
        """Record that the current operation refers to these keys, except those already recorded for it."""
        for key in keys:
            history = self.histories[identity(key)]
            if history.number not in self._used:
                self._used[history.number] = None
                history.others.append(self._op)

    def _read(self, history: VersionHistory, version: Hashable, text: str = "") -> None:
        if version not in history.texts:
            history.texts[version] = text or describe(version)
            if version is None:
                history.ranks[None] = _FIRST
        history.readers[version].append(self._op)

    def _write(
        self, history: VersionHistory, version: Hashable, rank: Any = None, text: str = "", outcome: str = ""
    ) -> None:
        history.texts[version] = text or describe(version)
        history.writes.append(
            KeyWrite(self._op, version, outcome or self._outcome, rank if type(rank) is int else None)
        )

    def _bank(self, invocation: Op, last: Op) -> None:
        value = last.value if isinstance(last.value, dict) else {}
        read, accounts = _items(value.get("read")), _accounts(invocation)
        changed = None if accounts or "write" in value else self.full_reads.add(self._op, read)
        for record in filter(is_record, read) if changed is None else changed:
            history, version = self._account(record)
            history.ranks[version] = record[2]
            history.readers[version].append(self._op)
        if changed is not None:
            self._used = self._used_by_full_reads = self._used_by_full_reads or self._used
            return
        for record in filter(is_record, _items(value.get("write"))):
            history, version = self._account(record)
            history.writes.append(KeyWrite(self._op, version, self._outcome, record[2]))
        self._mention(accounts)

    def _account(self, record: Sequence[int]) -> tuple[VersionHistory, tuple[int, int, int]]:
        account, balance, number, writer, _ = record
        history = self._use(account)
        version = (number, writer, balance)
        if version not in history.texts:
            history.order = VersionOrdering.NUMBERS
            history.texts[version] = f"version {number}, balance {balance:,}"
        return history, version

    def _transaction(self, invocation: Op, last: Op) -> None:
        done = steps_of(last.value) if last.type == OK else None
        succeeded = done is not None
        for name, key, value in done if succeeded else steps_of(invocation.value) or ():
            history = self._use(identity(key))
            if history.order is VersionOrdering.COMMITS and (
                name == "append" or (name == "r" and isinstance(value, list))
            ):
                history.order = VersionOrdering.LISTS
            if name == "append":
                element = identity(value)
                self._write(history, element, text=_ending_in(element))
            elif name != "r":
                self._write(history, identity(value), (last.ext or {}).get("commit_ts"))
            elif not succeeded:
                history.others.append(self._op)
            elif isinstance(value, list):
                history.read_list(value)
                element = identity(value[-1]) if value else None
                self._read(history, element, _ending_in(element) if value else "empty")
            else:
                self._read(history, identity(value), "empty" if value is None else "")

    def _register(self, invocation: Op, last: Op) -> None:
        op = last if last.type == OK and invocation.f.endswith("read") else invocation
        if self._keyed and not _is_pair(op.value):
            return
        key, value = op.value if self._keyed else (_ONLY_REGISTER, op.value)
        history = self._use(identity(key))
        rank = (last.ext or {}).get("commit_ts")
        if op.f == "write":
            self._write(history, identity(value), rank)
        elif op.f == "cas" and _is_pair(value):
            if last.type == OK:
                self._read(history, identity(value[0]))
            self._write(history, identity(value[1]), rank)
        elif op.type == OK:
            self._read(history, identity(value), "empty" if value is None else "")
        else:
            history.others.append(self._op)

    def _noted(self, _: Op, last: Op) -> None:
        """Add the reads and writes that the client recorded in the completion ``last`` to each key's versions."""
        for notes in transactions_in(last):
            txn = SeenTxn.of(last.index, _well_formed(notes), identity)
            for key, writer in txn.reads:
                history = self._use(key)
                version = _ABSENT if writer is None else writer
                if version not in history.texts:
                    history.texts[version] = "absent" if writer is None else f"version {describe(version)}"
                if writer == _SETUP or (writer is None and history.number not in self._deleted):
                    history.ranks[version] = _FIRST
                history.readers[version].append(self._op)
            outcome = OK if txn.commit_ts is not None else self._outcome if notes is last.ext else INFO
            deleted = set(txn.deleted)
            for key in txn.written:
                history = self._use(key)
                if key in deleted:  # a read of an absent key may now precede or follow this write
                    self._deleted.add(history.number)
                    history.ranks.pop(_ABSENT, None)
                text = f"version {describe(txn.writer)}" + (", deleted" if key in deleted else "")
                self._write(history, txn.writer, txn.commit_ts, text, outcome)

    def _balances(self, invocation: Op, last: Op) -> None:
        """Record a transfer or a read of a bank without versions as events of its accounts.

        JSON has only texts as keys, so 1 and "1" are one account.
        """
        if invocation.f == "transfer" and isinstance(invocation.value, dict):
            amount = printable(invocation.value.get("amount"), 30)
            for account, verb in zip(_accounts(invocation), ("pays", "gets"), strict=False):
                self._write(self._events(str(account)), f"{verb} {amount}")
        elif last.type == OK and isinstance(last.value, dict | list):
            for account, balance in last.value.items() if isinstance(last.value, dict) else enumerate(last.value):
                self._read(self._events(str(account)), f"balance {printable(balance, 30)}")

    def _collection(self, invocation: Op, last: Op) -> None:
        """Record an operation on a set, counter, queue, lock or string as an event of its key."""
        returns = invocation.f in _RETURNING
        op = last if returns and last.type == OK else invocation
        if not self._keyed or not _is_pair(op.value):
            return
        history = self._events(op.value[0])
        value = op.value[1]
        text = count(len(value), "element") if isinstance(value, list) and len(value) > 8 else printable(value, 60)
        if not returns:
            name = printable(op.f, 30)
            self._write(history, name if value is None else f"{name} {text}")
        elif op.type == OK:
            shown = text if op.f in ("read", "get") else f"{op.f} {text}"
            self._read(history, (op.f, hash(repr(value))), shown or '""')  # the hash differs in each process
        else:
            history.others.append(self._op)

    def _events(self, key: Any) -> VersionHistory:
        history = self._use(identity(key))
        history.order = VersionOrdering.EVENTS
        return history


def _well_formed(notes: dict[str, Any]) -> dict[str, Any]:
    """Return a copy of a transaction's record without malformed data in ``reads``, ``written`` and ``deleted``.

    The timeline also shows histories that no checker has accepted.
    """
    reads = filter(_is_pair, _items(notes.get("reads")))
    return {**notes, "reads": reads, "written": _items(notes.get("written")), "deleted": _items(notes.get("deleted"))}


def stores_of(invocation: Op, last: Op) -> frozenset[str]:
    """Return the nodes that got the operation or answered its reads, as far as the history records them."""
    nodes = {invocation.node, last.node}
    for notes in transactions_in(last):
        for source in _items(notes.get("read_sources")):
            if type(source) is list and len(source) == 2 and type(source[0]) is str:
                nodes.add(source[0])
    return frozenset(filter(None, nodes))


@functools.lru_cache(maxsize=4096)
def _ending_in(element: Hashable) -> str:
    return f"[{ELLIPSIS} {describe(element)}]"


def _items(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []


def _is_pair(value: Any) -> bool:
    return isinstance(value, list) and len(value) == 2


def _has_key(op: Op) -> bool:
    return _is_pair(op.value) and (op.f != "cas" or isinstance(op.value[1], list))


def steps_of(value: Any) -> list[tuple[str, Any, Any]] | None:
    """Return the reads, writes and appends of a transaction, such as ``("r", key, value)``; None for other values."""
    if not isinstance(value, list):
        return None
    steps = [(name, step[1], step[2]) for step in value if (name := micro_op_name(step)) in ("r", "w", "append")]
    return steps if len(steps) == len(value) else None


def _accounts(op: Op) -> list[Any]:
    """Return the source and the target of a transfer."""
    value = op.value if isinstance(op.value, dict) else {}
    return [value["from"], value["to"]] if "from" in value and "to" in value else []
