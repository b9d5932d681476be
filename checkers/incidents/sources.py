"""Reads the transactions of a history: from the notes of our clients, and from values that name their writer.

What a history leaves ambiguous is left out, such as a value that two operations wrote.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from typing import Any, Final

import numpy as np

from quorumquake.checkers.incidents.versions import NOTHING, Key, TracedTxn, TracedVersions
from quorumquake.checkers.kinds import COUNTER, LIST_APPEND, REGISTER, RW_REGISTER, SET, TIMESTAMPS
from quorumquake.checkers.seen import SeenTxn, read_timestamp
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, STALE_READ, Op, transactions_in
from quorumquake.harness.history.history import History
from quorumquake.harness.history.interning import NIL

# Our workloads of these kinds delete nothing, and read old snapshots only in operations that are named so.
_PLAIN: Final = frozenset(kind.name for kind in (LIST_APPEND, RW_REGISTER, REGISTER, SET, COUNTER))

RecordedCall = tuple[int, Op]  # the position of an invocation, and the completion; without one, the invocation


def calls_at(history: History, invocations: Sequence[int]) -> list[RecordedCall]:
    """Read the operations that begin at these positions, in the order of their ends."""
    ends = np.maximum(history.pair[invocations], invocations).tolist()
    return [(begin, history.op(end)) for end, begin in sorted(zip(ends, invocations, strict=True))]


def new_txn(call: RecordedCall, notes: Mapping[str, Any]) -> TracedTxn:
    """Create the transaction of an operation, still without its reads and writes.

    ``notes`` is the metadata that the client recorded: its timestamps, and the stores that answered its reads.
    """
    begin, op = call
    txn = TracedTxn(begin, op.index, INFO if op.type == INVOKE else op.type, op.f)
    txn.fresh = op.f != STALE_READ and notes.get("read_from") != "stale"
    txn.final = op.type == OK and txn.fresh and (op.is_final or (op.ext or {}).get("final?") is True)
    txn.start_ts = notes.get("start_ts")
    txn.read_ts = read_timestamp(notes)
    txn.commit_ts = notes.get("commit_ts")
    if "for_update_ts" in notes:  # it read by locking, and the history does not say which stores answered that
        return txn
    if sources := [store for store, _ in notes.get("read_sources", ())]:
        txn.stores = () if "unknown" in sources else tuple(dict.fromkeys(sources))
    elif op.node:
        txn.stores = (op.node,)
    return txn


def read_versions(
    history: History, calls: Sequence[RecordedCall], kind: str, *, is_run: bool, whole: bool
) -> TracedVersions:
    """Return the operations in ``calls`` as transactions, with the writer of each version that they read, if known.

    This is for any history but a bank's. ``is_run`` says that our own clients have recorded these writers in each
    operation's metadata; ``whole``, that ``calls`` has all operations.
    """
    if kind == TIMESTAMPS.name:
        asked = [call for call in calls if call[1].type == OK and type(call[1].value) is int]
        return TracedVersions([new_txn(call, {"start_ts": call[1].value}) for call in asked if is_run], {})
    if is_run:
        made = list(_from_notes(calls, is_plain=kind in _PLAIN))
    else:
        made = [(new_txn(call, {}), call[1]) for call in calls]
    if kind == LIST_APPEND.name:
        _add_lists(history, made)
    elif kind in (REGISTER.name, RW_REGISTER.name) and not is_run and whole:
        _add_registers(history, made, kind)
    return TracedVersions([txn for txn, _ in made], {})


def _from_notes(calls: Sequence[RecordedCall], *, is_plain: bool) -> Iterator[tuple[TracedTxn, Op]]:
    """Yield (transaction, operation) for each transaction whose reads and writes a client recorded in ``op.ext``.

    With ``is_plain``, a key that a read found absent counts as never written.
    """
    made: list[tuple[TracedTxn, Op, SeenTxn]] = []
    for call in calls:
        op = call[1]
        for notes in transactions_in(op) or ({},):
            txn = new_txn(call, notes)
            seen = SeenTxn.of(op.index, notes)
            if notes is not op.ext or not (is_plain or txn.commit_ts or op.type != OK):
                txn.outcome = OK if op.type == OK and (txn.commit_ts or not seen.written) else INFO
            txn.fresh &= is_plain or txn.start_ts is None
            made.append((txn, op, seen))
    names = Counter(seen.writer for _, _, seen in made)
    writers = defaultdict(TracedTxn, {seen.writer: txn for txn, _, seen in made})
    keys = list(dict.fromkeys(key for _, _, seen in made for key in seen.written))
    for txn, op, seen in made:
        if is_plain and seen.scanned:
            txn.reads = dict.fromkeys(keys, NOTHING)
        for key, name in seen.reads:
            if name is None and is_plain:
                txn.reads[key] = NOTHING
            elif name is None or names[name] > 1 or writers[name] is txn:
                txn.reads.pop(key, None)
            else:
                txn.reads[key] = writers[name]
        if names[seen.writer] == 1:
            txn.writes = {key: txn.reads.get(key) for key in seen.written}
        yield txn, op


def _steps(history: History, txn: TracedTxn, op: Op) -> list[Any]:
    """Return a transaction's micro-operations: from the completion if it succeeded, else from the invocation."""
    value = op.value if op.type == OK else history.op(txn.begin).value
    return [step for step in value if isinstance(step[1], Hashable)] if isinstance(value, list) else []


def _add_lists(history: History, made: Sequence[tuple[TracedTxn, Op]]) -> None:
    """Fill in the reads and writes of list-append transactions, in place. Each element identifies its writer."""
    steps = {txn: _steps(history, txn, op) for txn, op in {op.index: (txn, op) for txn, op in made}.values()}
    appends = [(txn, key, repr(value)) for txn, own in steps.items() for f, key, value in own if f == "append"]
    times = Counter((key, element) for _, key, element in appends)
    ambiguous = {key for (key, _), number in times.items() if number > 1}
    writers = defaultdict(TracedTxn, {(key, element): txn for txn, key, element in appends})
    for txn, key, _ in appends:
        if key not in ambiguous:
            txn.writes.setdefault(key, None)
    for txn, own in steps.items():
        if txn.outcome != OK:
            continue
        for f, key, value in own:
            if f == "r" and key not in ambiguous and key not in txn.lists:
                line = [writer for element in value or () if (writer := writers[key, repr(element)]) is not txn]
                txn.lists[key] = line
                txn.reads[key] = line[-1] if line else NOTHING
                if key in txn.writes and txn.writes[key] is None:
                    txn.writes[key] = txn.reads[key]


def _add_registers(history: History, made: Sequence[tuple[TracedTxn, Op]], kind: str) -> None:
    """Fill in the reads and writes of register transactions, in place. Skip keys with a repeated value.

    ``kind`` is the kind of the history. A written value may equal the initial one, so no version order follows.
    """
    steps = {
        txn: _steps(history, txn, op) if kind == RW_REGISTER.name else _register_steps(history, txn, op)
        for txn, op in made
    }
    writes = [(txn, key, repr(value)) for txn, own in steps.items() for f, key, value in own if f == "w"]
    times = Counter((key, value) for _, key, value in writes)
    writers = {(key, value): txn for txn, key, value in writes if times[key, value] == 1 and txn.outcome != FAIL}
    unclear = {key for (key, value), number in times.items() if number > 1 or value == "None"}
    for txn, own in steps.items():
        for f, key, value in own:
            if key in unclear:
                continue
            if f == "w":
                txn.writes[key] = None
            elif txn.outcome == OK and key not in txn.writes:
                writer = NOTHING if value is None else writers.get((key, repr(value)))
                txn.reads.setdefault(key, writer or TracedTxn())


def _register_steps(history: History, txn: TracedTxn, op: Op) -> list[Any]:
    """Return an operation on a register in Elle's format."""
    if not op.is_regular:
        return []
    value = op.value if op.f == "read" and op.type == OK else history.op(txn.begin).value
    key: Key = None
    if history.fields["key"][txn.end if op.f == "read" else txn.begin] != NIL:
        key, value = value
    step = ("r", key, value) if op.f == "read" else ("w", key, value[1] if op.f == "cas" else value)
    return [step] if isinstance(key, Hashable) else []
