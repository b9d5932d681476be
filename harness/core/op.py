"""An operation: one entry of a history. It has the same fields as in Jepsen's histories."""

import re
from typing import Any, Final, Literal

import msgspec

OpType = Literal["invoke", "ok", "fail", "info"]
# How a transaction commits, and which replicas answer its reads.
CommitMode = Literal["two-phase", "async", "one-phase", "pipelined"]
ReadFrom = Literal["leader", "follower", "stale"]
ServedAs = Literal[ReadFrom, "safe-ts"]  # how a replica has answered a read
SAFE_TS: Final = "safe-ts"  # a stale read at exactly the newest timestamp that its replica calls safe

INVOKE: Final = "invoke"
OK: Final = "ok"  # the operation took effect
FAIL: Final = "fail"  # it did not take effect
INFO: Final = "info"  # unknown; the process number is not used again

NEMESIS: Final = "nemesis"
READ: Final = "read"  # the operation that must not write
STALE_READ: Final = "stale-read"  # a read at an old timestamp, which real time does not bind
HIGHEST: Final = "highest"  # a get at the highest timestamp
WEAK_READS: Final = (HIGHEST, "read-committed", "read-committed-follower")  # they show no snapshot
READBACK: Final = "readback"  # the operation that reads a commit back after the run
FINAL: Final = "final"  # the key that marks an operation of the final phase
DUE: Final = "due"  # the planned start, in ns of the history: in the value of a payment, and in ``ext`` under a rate
UNCOUNTED: Final = "uncounted"  # in the value of a read that only the checkers need; it counts in no figure
WORKLOAD_ERROR: Final = "workload-error"  # the word of an error in the code of a user's workload
OPEN_US: Final = "open_us"  # in ``ext``: when the database had begun a transaction, and when its work was done
CLIENT_SAID: Final = "client_said"  # in ``ext``: the library and the error by which it denied a commit that may show
CLIENT_MISTAKES: Final = "client_mistakes"  # in ``ext``: what a driver did wrong; see ``harness.records.library``
COMMIT_DEADLINE_US: Final = "commit_deadline_us"  # in ``ext``: the deadline that ended a commit
ATTEMPTS: Final = "attempts"  # in ``ext`` of a raw write: for each key, how many requests may have written it
REQUEST_FAULTS: Final = "request_faults"  # in ``ext``: what was done to its requests; see ``cluster.api.requests``
SAFE_POINT: Final = "safe_point"  # in ``ext``: what PD reported after the last read of an old snapshot
UNCONFIRMED_TS: Final = "unconfirmed_ts"  # in ``ext``: the oldest snapshot after whose read PD reported none
BELOW_SAFE_POINT: Final = "below-safe-point"  # the word of the error of a read that garbage collection has passed
BY_HARNESS: Final = "by_harness"  # in ``ext``: the pinned client-go carried it out, and not the driver of the run
TIDB: Final = "tidb"  # in ``ext``: the TiDB server of its last transaction
PREPARED: Final = "prepared"  # in ``ext``: whether that transaction sent prepared statements, and not text
FAIR_LOCKS: Final = "fair"  # in ``ext``: TiDB locked fairly for it
INCONSISTENT_DATA: Final = "inconsistent"  # in ``ext``: TiDB's error on rows and indexes that disagree
EPOCH: Final = "epoch"  # in ``ext``: the epoch on whose keys it works; without it, the first
PART: Final = "part"  # in ``ext`` of a read that closes an epoch: its number, and how many such reads there are
AGAIN: Final = "again"  # in ``ext`` of a read of an old epoch: the number of the closing read that it repeats
AT: Final = "at"  # in ``ext``: the index of the entry in the history of all epochs together
SET_UP: Final = "set-up"  # the operation that writes the initial values of an epoch
_IRREGULAR: Final = frozenset((READBACK, STALE_READ, SET_UP))
HEAL_ALL: Final = "heal-all"  # the operation of the nemesis that ends all faults
UPGRADE: Final = "upgrade"  # the operation of the nemesis that replaces a node
STORM: Final = "storm"  # the workload, and the operation of the nemesis that runs the programs of its ranges

# What the nemesis does for workloads after that.
LEAD_FROM: Final = "lead-from"
AWAIT_REPLICAS: Final = "await-replicas"
COLLECT: Final = "collect-garbage"  # a round during a deep run; see ``harness.deep.safe_point``
COLD_KEYS: Final = "cold-keys"  # a step during a deep run; see ``harness.deep.cold_keys``
SETTLE: Final = "settle"  # the wait for regions and locks at the end; see ``harness.features.settling``
WAIT_FOR: Final = "wait-for"  # the wait before a fault of a scenario, with the id of that fault
REQUESTS: Final = (LEAD_FROM, AWAIT_REPLICAS, COLD_KEYS, COLLECT, SETTLE, WAIT_FOR)
WAITED: Final = "waited"  # in the plan of a fault that followed a wait: what the wait saw, in words
STATE_LOST: Final = "state_lost"  # in the evidence of such a fault: why the awaited state was gone when it took effect

UNRECORDABLE: Final = (TypeError, ValueError, OverflowError, RecursionError)  # the errors of a value that has no JSON


class Op(msgspec.Struct, omit_defaults=True):
    """An invocation or a completion.

    Attributes:
        index: the position in the history, from 0.
        time: nanoseconds since the start of the run, on a monotonic clock.
        process: the number of a logical process, or ``"nemesis"``.
        type: ``invoke``, ``ok``, ``fail`` or ``info``. Both entries of a nemesis operation are ``info``.
        f: the name of the operation: ``transfer``, ``read``, ``start-partition`` ...
        value: its arguments or its result, as JSON values. The workload defines the format.
        error: why the operation is not ``ok``: a short stable word, or a list of a word and details.
        node: the node that the operation was sent to, if there is one.
        ext: further keys.
    """

    index: int
    time: int
    process: int | str
    type: OpType
    f: str
    value: Any = None
    error: str | list[Any] | None = None
    node: str | None = None
    ext: dict[str, Any] | None = None

    @property
    def is_regular(self) -> bool:
        """Whether this is an ordinary operation of a client.

        Set-ups, reads of old snapshots, and the extra reads that verify acknowledged commits are not.
        """
        return self.process != NEMESIS and self.f not in _IRREGULAR

    @property
    def is_uncounted(self) -> bool:
        """Whether this is a read beside the load, which counts in no figure."""
        return isinstance(self.value, dict) and self.value.get(UNCOUNTED) is True

    @property
    def epoch(self) -> int:
        """The epoch of a long run whose keys the operation uses, from 0."""
        return self.ext.get(EPOCH, 0) if self.ext else 0

    @property
    def is_between_epochs(self) -> bool:
        """Whether the operation sets up an epoch (a segment of a long run) or rereads the keys of an old one.

        Such an operation belongs in the history file that all epochs share.
        """
        return self.f == SET_UP or bool(self.ext and AGAIN in self.ext)

    @property
    def is_final(self) -> bool:
        """Whether the operation belongs to the final phase: ``ext`` says so, or a value that is a dict."""
        value = self.value if isinstance(self.value, dict) else {}
        return {**value, **(self.ext or {})}.get(FINAL) is True

    @property
    def error_word(self) -> Any:
        """The short name of the error, without its details; None if there is no error."""
        return self.error[0] if isinstance(self.error, list) and self.error else self.error

    def replace(self, **changes: Any) -> Op:
        """Return a copy with ``changes``."""
        return msgspec.structs.replace(self, **changes)


def transactions_in(op: Op) -> tuple[dict[str, Any], ...]:
    """Return a dict for each transaction of an operation, oldest first; empty if ``op.ext`` is empty.

    A dict has the details that the client recorded, such as ``commit_ts`` and the keys ``written``.
    """
    if not op.ext:
        return ()
    earlier = op.ext.get("earlier")
    if not isinstance(earlier, (list, tuple)):  # reports also show histories that no checker has accepted
        return (op.ext,)
    return (*(each for each in earlier if isinstance(each, dict)), op.ext)


class TimedOp(Op):
    """A completion whose ``time`` was measured by the client. The interpreter sets the time of all others."""


# The text by which a history names the lock that an operation has met. The check of stuck locks reads it again.

_HELD: Final = re.compile(r"transaction (\d+) holds the lock on (.*)", re.DOTALL)


def lock_held(start_ts: int, key: bytes) -> str:
    """Name a lock by its transaction and its key, for the error of an operation."""
    return f"transaction {start_ts} holds the lock on {key.decode(errors='backslashreplace')}"


def find_lock(error: str) -> tuple[int, str] | None:
    """Parse the start_ts and the key from an error text made by ``lock_held``; None for any other text."""
    match = _HELD.fullmatch(error)
    return (int(match[1]), match[2]) if match else None


def is_txn(op: Op) -> bool:
    """Whether the operation's value is a list of micro-operations, as ``[["append", 7, 3], ["r", 7, null]]``."""
    return isinstance(op.value, list) and all(isinstance(each, list) and len(each) == 3 for each in op.value)


def label_of(invocation: Op, index: int) -> str:
    """Return an operation's name for explanations: ``T7`` for a transaction or a value with an id, else ``#7``.

    The number is that id, or else ``index``, the operation's index in its file.
    """
    identity = invocation.value.get("id") if isinstance(invocation.value, dict) else None
    return f"T{identity}" if type(identity) is int else f"T{index}" if is_txn(invocation) else f"#{index}"
