"""The kinds of histories that ``quorumquake check FILE`` decides, and how it detects the kind from the operations.

A kind lets a history be checked without the workload that made it: one of this harness, of Jepsen, or a plain log.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, Final

import msgspec

from quorumquake.checkers.bank.books import TotalsEncoder
from quorumquake.checkers.bank.columns import BankEncoder
from quorumquake.checkers.collections.by_key import ByKey, KeyEncoder
from quorumquake.checkers.collections.lock import ACQUIRE, RELEASE, LockEncoder
from quorumquake.checkers.collections.operations import (
    ORDERED,
    UNIQUE,
    CounterEncoder,
    QueueEncoder,
    SetEncoder,
    TimestampEncoder,
)
from quorumquake.checkers.models import (
    EVENTUAL,
    LINEARIZABLE,
    OF_REGISTERS,
    SERIALIZABLE,
    STRICT_SERIALIZABLE,
    TRANSACTIONAL,
)
from quorumquake.checkers.register.columns import KvEncoder, RegisterEncoder
from quorumquake.checkers.txn.columns import ListAppendEncoder, RwRegisterEncoder, micro_op_name
from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.interfaces import Checker, RowEncoder
from quorumquake.harness.core.op import Op


class Kind(msgspec.Struct, frozen=True):
    """A kind of history.

    Attributes:
        name: the value of ``--kind``.
        summary: half a sentence on the operations.
        encoder: makes an encoder; each history needs a new one, since it may number names.
        recognises: whether a client's operation belongs to such a history; None if it could belong to other kinds too.
        checkers: makes the checkers.
        models: the consistency models that the checkers decide; empty if the kind has none.
        default: the models that are asked for without ``--model``.
        with_key_order: makes the checkers for ``--key-order``; None if the kind does not take this option.
    """

    name: str
    summary: str
    encoder: Callable[[], RowEncoder]
    recognises: Callable[[Op], bool | None]
    checkers: Callable[[], Sequence[Checker]]
    models: tuple[str, ...] = ()
    default: tuple[str, ...] = ()
    with_key_order: Callable[[str], Sequence[Checker]] | None = None


def _accepted_by(encoder: Callable[[], RowEncoder], *distinctive: str) -> Callable[[Op], bool | None]:
    """Recognise the operations that the encoder accepts; only those with a ``distinctive`` f prove the kind."""

    def recognises(op: Op) -> bool | None:
        try:
            encoder().encode(op)
        except ValueError:
            return False
        return True if op.f in distinctive else None

    return recognises


def _transaction(write: str, *, of_lists: bool) -> Callable[[Op], bool | None]:
    """Recognise transactions by their micro-operations; one that read only nil proves nothing."""

    def recognises(op: Op) -> bool | None:
        if not isinstance(op.value, list):
            return False
        found = None
        for each in op.value:
            name = micro_op_name(each)
            if name not in ("r", write):
                return False
            is_list = isinstance(each[2], list)
            if name == write:
                if is_list and not of_lists:
                    return False
                found = True
            elif each[2] is not None:
                if is_list is not of_lists:
                    return False
                found = True
        return found

    return recognises


# The checkers of a kind are imported when they are needed: all of them together take longer than a small check.


def _list_append() -> Sequence[Checker]:
    from quorumquake.checkers.txn.checker import ListAppend  # noqa: PLC0415 (see above)

    return [ListAppend()]


def _rw_register(order: str = "") -> Sequence[Checker]:
    from quorumquake.checkers.txn.checker import RwRegister  # noqa: PLC0415 (see above)

    return [RwRegister(sequential_keys=bool(order), linearizable_keys=order == "linearizable")]


def _bank() -> Sequence[Checker]:
    from quorumquake.checkers.bank.half_commits import HalfCommits  # noqa: PLC0415 (see above)
    from quorumquake.checkers.bank.recorded_balance import RecordedBalance  # noqa: PLC0415 (see above)
    from quorumquake.checkers.bank.strict_serializability import StrictSerializability  # noqa: PLC0415 (see above)
    from quorumquake.checkers.stats import Stats  # noqa: PLC0415 (see above)

    return [StrictSerializability(), RecordedBalance(), HalfCommits(), Stats()]


def _bank_totals() -> Sequence[Checker]:
    from quorumquake.checkers.bank.totals import SameTotal  # noqa: PLC0415 (see above)

    return [SameTotal()]


def _register() -> Sequence[Checker]:
    from quorumquake.checkers.register.checker import RegisterConsistency  # noqa: PLC0415 (see above)

    return [RegisterConsistency()]


def _kv() -> Sequence[Checker]:
    from quorumquake.checkers.register.linearizability import KvLinearizability  # noqa: PLC0415 (see above)

    return [KvLinearizability()]


def _set() -> Sequence[Checker]:
    from quorumquake.checkers.collections.set import SetElements  # noqa: PLC0415 (see above)

    return [ByKey(SetElements())]


def _counter() -> Sequence[Checker]:
    from quorumquake.checkers.collections.counter import Counter  # noqa: PLC0415 (see above)

    return [ByKey(Counter())]


def _queue() -> Sequence[Checker]:
    from quorumquake.checkers.collections.queue import Queue  # noqa: PLC0415 (see above)

    return [ByKey(Queue())]


def _lock() -> Sequence[Checker]:
    from quorumquake.checkers.collections.lock import Lock  # noqa: PLC0415 (see above)

    return [ByKey(Lock())]


def _timestamps() -> Sequence[Checker]:
    from quorumquake.checkers.collections.timestamps import Timestamps  # noqa: PLC0415 (see above)

    return [Timestamps()]


def _set_encoder() -> RowEncoder:
    return KeyEncoder(SetEncoder(), lists=("read",))


def _counter_encoder() -> RowEncoder:
    return KeyEncoder(CounterEncoder(), singles=("read",))


def _queue_encoder() -> RowEncoder:
    return KeyEncoder(QueueEncoder(), lists=("drain",), singles=("dequeue",))


def _lock_encoder() -> RowEncoder:
    return KeyEncoder(LockEncoder())


LIST_APPEND: Final = Kind(
    "list-append",
    "transactions that append to lists and read them",
    ListAppendEncoder,
    _transaction("append", of_lists=True),
    _list_append,
    TRANSACTIONAL,
    (STRICT_SERIALIZABLE,),
)
RW_REGISTER: Final = Kind(
    "rw-register",
    "transactions that write and read registers, each value once",
    RwRegisterEncoder,
    _transaction("w", of_lists=False),
    _rw_register,
    TRANSACTIONAL,
    (STRICT_SERIALIZABLE,),
    with_key_order=_rw_register,
)
BANK: Final = Kind(
    "bank",
    "transfers between accounts, with the versions of what they read and wrote",
    BankEncoder,
    _accepted_by(BankEncoder, "transfer", "read", "readback"),
    _bank,
    TRANSACTIONAL,
    (STRICT_SERIALIZABLE,),
)
BANK_TOTALS: Final = Kind(
    "bank-totals",
    "transfers between accounts and reads of all balances, without versions",
    TotalsEncoder,
    _accepted_by(TotalsEncoder, "transfer"),
    _bank_totals,
    (SERIALIZABLE, STRICT_SERIALIZABLE),
)
REGISTER: Final = Kind(
    "register",
    "reads, writes and compare-and-set of one register, or of many by key",
    RegisterEncoder,
    _accepted_by(RegisterEncoder, "write", "cas"),
    _register,
    OF_REGISTERS,
    (LINEARIZABLE,),
)
KV: Final = Kind(
    "kv",
    "get, put and append of strings by key",
    KvEncoder,
    _accepted_by(KvEncoder, "get", "put", "append"),
    _kv,
    OF_REGISTERS,
    (LINEARIZABLE,),
)
SET: Final = Kind(
    "set",
    "elements are added, reads return all of them",
    _set_encoder,
    _accepted_by(_set_encoder, "add"),
    _set,
    (EVENTUAL, LINEARIZABLE),
)
COUNTER: Final = Kind(
    "counter",
    "amounts are added, reads return the sum",
    _counter_encoder,
    _accepted_by(_counter_encoder, "add"),
    _counter,
    (EVENTUAL,),
)
QUEUE: Final = Kind(
    "queue",
    "elements are enqueued, dequeued and drained",
    _queue_encoder,
    _accepted_by(_queue_encoder, "enqueue", "dequeue", "drain"),
    _queue,
)
LOCK: Final = Kind(
    "lock",
    "locks are acquired and released",
    _lock_encoder,
    _accepted_by(_lock_encoder, ACQUIRE, RELEASE),
    _lock,
    (LINEARIZABLE,),
    (LINEARIZABLE,),
)
TIMESTAMPS: Final = Kind(
    "timestamps",
    "timestamps of an oracle, or unique ids",
    TimestampEncoder,
    _accepted_by(TimestampEncoder, *ORDERED, *UNIQUE),
    _timestamps,
)

KINDS: Final[Mapping[str, Kind]] = {
    kind.name: kind
    for kind in (LIST_APPEND, RW_REGISTER, BANK, BANK_TOTALS, REGISTER, KV, SET, COUNTER, QUEUE, TIMESTAMPS, LOCK)
}

SAMPLE: Final = 500  # the kind is detected from so many operations, unless they fit several
_SHAPES: Final = 50  # later operations that are looked at
_NAMED: Final = 8  # kinds of operations that an error lists


def kind_of(name: str) -> Kind:
    """Return the kind of that name.

    Raises:
        UsageError: there is none.
    """
    if name not in KINDS:
        raise unknown_name("kind", name, KINDS)
    return KINDS[name]


def _fits(ops: Iterable[Op], encoder: RowEncoder) -> bool:
    try:
        for op in ops:
            encoder.encode(op)
    except ValueError:
        return False
    return True


def detect_kind(ops: Iterable[Op], name: str = "this history") -> Kind:
    """Detect the kind of a history from its first operations.

    Fewer operations than for any other kind may contradict it. These few are reported with their line when the history
    is read as that kind. If several kinds are possible, an operation must prove one of them. Until one does, each later
    operation of a new shape counts, too.

    Args:
        ops: the operations; those of the nemesis do not count.
        name: of the history, for the error.

    Raises:
        UsageError: no kind fits, or several do.
    """
    rest = (op for op in ops if op.is_regular)
    clients = list(islice(rest, SAMPLE))
    if not clients:
        raise UsageError(f"{name} has no operations of clients: name its kind with --kind")
    found = _fitting(clients, name)
    shapes = {_shape(op) for op in clients} if found[1:] else set()
    while found[1:] and len(clients) < SAMPLE + _SHAPES:
        op = next((op for op in rest if _shape(op) not in shapes), None)
        if op is None:
            break
        shapes.add(_shape(op))
        clients.append(op)
        found = _fitting(clients, name)
    if found[1:]:
        raise UsageError(f"{name} could be of several kinds ({', '.join(found)}): choose one with --kind")
    return KINDS[found[0]]


def _shape(op: Op) -> Hashable:
    """Return what distinguishes the operations of different kinds."""

    def shape(value: Any, depth: int) -> Hashable:
        if not isinstance(value, list) or not depth:
            return type(value)
        if len(value) > 3 or (value and isinstance(value[0], list)):
            return frozenset(shape(each, depth - 1) for each in value)
        return (micro_op_name(value), *(shape(each, depth - 1) for each in value))

    return op.f, op.type, shape(op.value, 2)


def _fitting(clients: Sequence[Op], name: str) -> list[str]:
    """Return the kind of these operations, or the several that fit; raise a UsageError if none does."""
    contradicting: dict[str, int] = {}
    proved: list[str] = []
    for kind in KINDS.values():
        answers = [kind.recognises(op) for op in clients]
        contradicting[kind.name] = answers.count(False)
        if True in answers:
            proved.append(kind.name)
    candidates = proved or KINDS
    fewest = min(contradicting[each] for each in candidates)
    best = [each for each in candidates if contradicting[each] == fewest]
    if len(best) > 1:  # each operation may fit, but not all of them together
        best = [each for each in best if _fits(clients, KINDS[each].encoder())] or best
    if not fewest or (len(best) == 1 and fewest * 2 < len(clients) and proved):
        return best
    done = ", ".join(f"{f!a:.40}" for f in sorted({op.f for op in clients})[:_NAMED])
    raise UsageError(f"{name}, with {done}, is of no known kind: choose one with --kind: {', '.join(KINDS)}")
