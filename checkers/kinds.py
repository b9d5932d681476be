"""The kinds of histories that ``quorumquake check FILE`` decides.

A kind lets a history be checked without the workload that made it: one of this harness, of Jepsen, or a plain log.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec

from quorumquake.checkers.bank.books import TotalsEncoder
from quorumquake.checkers.bank.columns import BankEncoder
from quorumquake.checkers.collections.by_key import ByKey, KeyEncoder
from quorumquake.checkers.collections.lock import ACQUIRE, RELEASE, LockChecker, LockEncoder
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
from quorumquake.harness.core.errors import unknown_name
from quorumquake.harness.core.interfaces import Checker, RowEncoder
from quorumquake.harness.core.op import Op

# All checkers together take longer to import than a small check takes.
lazy from quorumquake.checkers.bank.balance import RecordedBalance
lazy from quorumquake.checkers.bank.half_commits import HalfCommits
lazy from quorumquake.checkers.bank.strict_serializability import StrictSerializability
lazy from quorumquake.checkers.bank.totals import SameTotal
lazy from quorumquake.checkers.collections.counter import CounterChecker
lazy from quorumquake.checkers.collections.queue import QueueChecker
lazy from quorumquake.checkers.collections.set import SetElements
lazy from quorumquake.checkers.collections.timestamps import TimestampChecker
lazy from quorumquake.checkers.register.checker import RegisterConsistency
lazy from quorumquake.checkers.register.linearizability import KvLinearizability
lazy from quorumquake.checkers.run.stats import Stats
lazy from quorumquake.checkers.txn.checker import ListAppendChecker, RwRegisterChecker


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
    """Return a test of whether an operation belongs to the encoder's kind of history.

    The test gives False if the encoder rejects it, True if its ``f`` is ``distinctive``, and else None.
    """

    def recognises(op: Op) -> bool | None:
        try:
            encoder().encode(op)
        except ValueError:
            return False
        return True if op.f in distinctive else None

    return recognises


def _transaction(write: str, *, of_lists: bool) -> Callable[[Op], bool | None]:
    """Return a test of whether an operation is a transaction of reads and micro-operations named ``write``.

    With ``of_lists``, reads must return lists. The test gives None, for undecided, if the operation only read nil.
    """

    def recognises(op: Op) -> bool | None:
        if not isinstance(op.value, list):
            return False
        found = None
        for micro_op in op.value:
            name = micro_op_name(micro_op)
            if name not in ("r", write):
                return False
            is_list = isinstance(micro_op[2], list)
            if name == write:
                if is_list and not of_lists:
                    return False
                found = True
            elif micro_op[2] is not None:
                if is_list is not of_lists:
                    return False
                found = True
        return found

    return recognises


def _rw_register(order: str = "") -> Sequence[Checker]:
    return [RwRegisterChecker(sequential_keys=bool(order), linearizable_keys=order == "linearizable")]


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
    lambda: [ListAppendChecker()],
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
    lambda: [StrictSerializability(), RecordedBalance(), HalfCommits(), Stats()],
    TRANSACTIONAL,
    (STRICT_SERIALIZABLE,),
)
BANK_TOTALS: Final = Kind(
    "bank-totals",
    "transfers between accounts and reads of all balances, without versions",
    TotalsEncoder,
    _accepted_by(TotalsEncoder, "transfer"),
    lambda: [SameTotal()],
    (SERIALIZABLE, STRICT_SERIALIZABLE),
)
REGISTER: Final = Kind(
    "register",
    "reads, writes and compare-and-set of one register, or of many by key",
    RegisterEncoder,
    _accepted_by(RegisterEncoder, "write", "cas"),
    lambda: [RegisterConsistency()],
    OF_REGISTERS,
    (LINEARIZABLE,),
)
KV: Final = Kind(
    "kv",
    "get, put and append of strings by key",
    KvEncoder,
    _accepted_by(KvEncoder, "get", "put", "append"),
    lambda: [KvLinearizability()],
    OF_REGISTERS,
    (LINEARIZABLE,),
)
SET: Final = Kind(
    "set",
    "elements are added, reads return all of them",
    _set_encoder,
    _accepted_by(_set_encoder, "add"),
    lambda: [ByKey(SetElements())],
    (EVENTUAL, LINEARIZABLE),
)
COUNTER: Final = Kind(
    "counter",
    "amounts are added, reads return the sum",
    _counter_encoder,
    _accepted_by(_counter_encoder, "add"),
    lambda: [ByKey(CounterChecker())],
    (EVENTUAL,),
)
QUEUE: Final = Kind(
    "queue",
    "elements are enqueued, dequeued and drained",
    _queue_encoder,
    _accepted_by(_queue_encoder, "enqueue", "dequeue", "drain"),
    lambda: [ByKey(QueueChecker())],
)
LOCK: Final = Kind(
    "lock",
    "locks are acquired and released",
    _lock_encoder,
    _accepted_by(_lock_encoder, ACQUIRE, RELEASE),
    lambda: [ByKey(LockChecker())],
    (LINEARIZABLE,),
    (LINEARIZABLE,),
)
TIMESTAMPS: Final = Kind(
    "timestamps",
    "timestamps of an oracle, or unique ids",
    TimestampEncoder,
    _accepted_by(TimestampEncoder, *ORDERED, *UNIQUE),
    lambda: [TimestampChecker()],
)

KINDS: Final[Mapping[str, Kind]] = frozendict({
    kind.name: kind
    for kind in (LIST_APPEND, RW_REGISTER, BANK, BANK_TOTALS, REGISTER, KV, SET, COUNTER, QUEUE, TIMESTAMPS, LOCK)
})


def kind_of(name: str) -> Kind:
    """Return the kind of that name.

    Raises:
        UsageError: there is none.
    """
    if name not in KINDS:
        raise unknown_name("kind", name, KINDS)
    return KINDS[name]
