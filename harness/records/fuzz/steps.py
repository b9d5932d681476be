"""The programs of ``quorumquake fuzz``, and what their steps return. The Go package ``steps`` carries them out."""

from collections.abc import Iterable
from typing import Final, Literal

import msgspec

from quorumquake.harness.records.commits import RowKind
from quorumquake.harness.records.fuzz.requests import Sent

KEYS: Final = "abcd"  # a and b lie in one region, c and d in the next
ABSENT: Final = ""
INITIAL: Final = {"a": "0", "b": ABSENT, "c": "0", "d": ABSENT}
OLD: Final = "old"  # the value of the versions that ``old-versions`` puts below the initial one
MOST_TXNS: Final = 4

SCANS: Final = ("scan", "reverse-scan", "open-scan", "open-reverse-scan")
READS: Final = ("get", "batch-get", *SCANS)
WRITES: Final = ("put", "insert", "delete")
LOCKS: Final = ("lock", "shared-lock", "fair-lock", "lock-if-exists")
ENDS: Final = ("commit", "rollback")
AIMED_FAULTS: Final = ("abandon", "lose", "hold")
FAULTS: Final = (*AIMED_FAULTS, "release", "short-lifetime", "repeat")
ORDERS: Final = ("split", "merge", "change-leader")
HISTORIES: Final = ("old-versions", "old-locks", "old-rollbacks")  # they come first, and keep the initial values
# Extreme arguments, which apply to all calls.
EDGES: Final = (
    "long-keys",
    "nested-keys",
    "long-values",
    "many-keys",
    "no-wait",
    "short-deadlines",
    "low-max-commit-ts",
)
SET_UPS: Final = (*HISTORIES, *EDGES)
SUBSCRIBE: Final = "subscribe"  # follows the change feed of a key, from the beginning of the program to its end
_OF_NO_TXN: Final = (*ORDERS, *SET_UPS, SUBSCRIBE)

UNDONE: Final = "undone"  # the mode of a write or a fair lock whose statement is rolled back
SOURCES: Final = ("", "follower", "earlier", "stale", "highest", "read-committed", "read-committed-follower")
COMMITS: Final = ("", "async", "one-phase", "pipelined")
REQUESTS: Final = ("decision", "prewrite", "lock", "read")  # a decision is a commit or a rollback
REPEATABLE: Final = ("lock", "prewrite", "decision")  # in the order in which a transaction sends them

MODES_OF_CALL: Final = frozendict({
    **dict.fromkeys(READS, SOURCES),
    **dict.fromkeys((*ENDS, *FAULTS, *_OF_NO_TXN), ("",)),
    **dict.fromkeys(WRITES, ("", UNDONE)),
    **dict.fromkeys(LOCKS, ("", "values")),
    **dict.fromkeys(AIMED_FAULTS, REQUESTS),
    "lock-if-exists": ("values",),
    "fair-lock": ("", "values", UNDONE),
    "repeat": REPEATABLE,
    "commit": COMMITS,
})
_ONE_KEY: Final = ("get", *WRITES, "lock-if-exists", "split", "change-leader", *HISTORIES, SUBSCRIBE)


class Step(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A call of client-go, a fault of the requests of a transaction, an order to the servers, or a key's history.

    Attributes:
        txn: the number of the transaction, from 1; 0 for an order, a history, and a read outside of transactions.
        call: what it does. A write writes the number of its step, from 1.
        keys: the names of its keys, in order. A fault with a key waits for a request that has it.
        mode: one of ``SOURCES`` for a read, ``COMMITS`` for a commit, ``REQUESTS`` for a fault; ``values`` for a lock;
            ``undone`` for a write or a fair lock. In a program of single requests: flags, with spaces between them.
        of: in a program of single requests, the client that the step is about, or a count.
    """

    txn: int = msgspec.field(name="who")  # the manual has these names
    call: str
    keys: str = ""
    mode: str = msgspec.field(default="", name="how")
    of: int = 0

    @property
    def kinds(self) -> set[str]:
        """The name of the step's call and, except for a fault, its mode, such as ``{"commit", "async"}``."""
        if self.mode and self.call not in FAULTS:
            return {self.call, *self.mode.split()}
        return {self.call}

    def is_well_formed(self) -> bool:
        """Whether the step's keys, mode and transaction number are valid for its call."""
        if self.call in _ONE_KEY or self.mode == UNDONE:  # client-go cannot cancel a lock of several keys
            has_keys = len(self.keys) == 1
        elif self.call in SCANS:
            has_keys = bool(self.keys) and (KEYS.endswith(self.keys) if "open" in self.call else self.keys in KEYS)
        elif self.call in (*AIMED_FAULTS, "repeat"):
            has_keys = len(self.keys) <= 1
        else:
            has_keys = bool(self.keys) == (self.call in (*READS, *LOCKS))
        in_txn = self.call not in _OF_NO_TXN and (self.call not in READS or self.mode in ("", "follower"))
        return (
            has_keys
            and self.keys == "".join(key for key in KEYS if key in self.keys)
            and self.mode in MODES_OF_CALL.get(self.call, ())
            and (0 < self.txn <= MOST_TXNS and in_txn if self.txn else self.call in (*READS, *_OF_NO_TXN))
        )


CLOSING: Final = Step(0, "batch-get", KEYS)  # follows each program, when its transactions have ended
KINDS: Final = frozenset({*MODES_OF_CALL, *SOURCES, *COMMITS, "values", UNDONE} - {""})


class Program(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Steps in the order in which they start, and the numbers of the pessimistic transactions.

    Attributes:
        requests: is set if the steps are single requests, whose calls and flags are in ``request_steps.py``.
    """

    steps: tuple[Step, ...]
    pessimistic: tuple[int, ...] = ()
    requests: Literal[True] | msgspec.UnsetType = msgspec.UNSET

    @property
    def kinds(self) -> frozenset[str]:
        """The names of the calls and modes that its steps use, such as ``commit`` and ``async``."""
        return frozenset(kind for step in self.steps for kind in step.kinds)

    def without(self, kinds: Iterable[str]) -> Program:
        """Return a copy without the steps whose call or mode is in ``kinds``, or that client-go would not allow."""
        unwanted = set(kinds)
        if self.requests:  # its clients skip what they may not do
            return Program(tuple(step for step in self.steps if not step.kinds & unwanted), requests=True)
        steps = [step for step in self.steps if step.is_well_formed() and not step.kinds & unwanted]
        pipelined = {step.txn for step in steps if step.mode == "pipelined"}
        kept: list[Step] = []
        ended: set[int] = set()
        for step in steps:
            if step.call in SET_UPS:
                is_allowed = all(earlier.call in SET_UPS for earlier in kept)
            elif step.call == SUBSCRIBE:
                is_allowed = not pipelined  # TiCDC does not support these
            elif step.call == "repeat":
                is_allowed = step.txn in ended
            elif step.txn in self.pessimistic:
                is_allowed = step.mode != "pipelined"
            elif step.txn in pipelined:
                is_allowed = step.call not in (*LOCKS, *SCANS)
            else:
                is_allowed = step.call not in LOCKS or step.kinds == {"lock"}
            if is_allowed and (step.txn not in ended or step.call in FAULTS):
                kept.append(step)
                if step.call in ENDS:
                    ended.add(step.txn)
        return Program(tuple(kept), tuple(sorted({step.txn for step in kept}.intersection(self.pessimistic))))


class MetLock(msgspec.Struct, frozen=True):
    """A lock of the transaction ``txn`` on ``key``, which names ``primary`` as the transaction's primary key."""

    txn: int
    key: str
    primary: str
    pessimistic: bool


class HeldLock(msgspec.Struct, frozen=True):
    """An exclusive pessimistic lock that a store has granted, and that no request can have removed."""

    txn: int
    key: str


class Exchange(msgspec.Struct, frozen=True, omit_defaults=True):
    """Equal requests about the locks of one transaction, which got equal answers.

    Attributes:
        request: ``lock``, ``shared-lock``, ``prewrite``, ``async-prewrite``, ``status``, ``resolve`` or ``unlock``.
        txn: the transaction that locks, or whose locks the request asks about or removes.
        answer: ``accepted``, ``refused``, ``locked`` or ``unknown``. Instead of ``accepted``, ``status`` has ``alive``,
            ``async``, ``committed``, ``rolled-back`` or ``undecided``.
        times: how many such requests there were.
        first: the position of the first such request among the program's requests about locks, ordered by answer.
        last: the position of the last such request.
        keys: the keys of the request. If ``resolve`` or ``unlock`` has none, it is for a whole region.
        listed: the keys of an async commit, as the prewrite or the lock of its primary key lists them.
        values: the keys and values that a lock has returned.
        lock: the lock that the request has met, if the answer is ``locked``.
        spared: the keys that an ``unlock`` must leave locked, because their locks have a later ``for_update_ts``.
    """

    request: str
    txn: int
    answer: str
    times: int
    first: int
    last: int
    keys: str = ""
    listed: str = ""
    values: tuple[tuple[str, str], ...] = ()
    lock: MetLock | None = None
    spared: str = ""


class FeedEvent(msgspec.Struct, frozen=True, omit_defaults=True):
    """A row of the change feed with its commit timestamp ``ts``, or a resolved timestamp."""

    kind: RowKind | Literal["resolved"]
    start_ts: int = 0
    ts: int = 0
    is_delete: bool = False
    value: str = ABSENT
    old_value: str = ABSENT


class FeedStream(msgspec.Struct, frozen=True):
    """What one store has sent about one key. The checkpoint lies between the initial values and the first step."""

    checkpoint: int
    region: int
    store: int
    events: tuple[FeedEvent, ...] = ()


class StepOutcome(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a step has returned.

    Attributes:
        status: ``fail`` is a definite error; after ``info`` a commit may have happened, or may happen later.
        began: when the call began, in nanoseconds since the program did.
        ended: when it returned.
        error: the text of its error.
        start_ts: the start timestamp of its transaction.
        ts: the timestamp of its snapshot, its lock or its commit; 0 if it has none.
        values: the keys and values that it returned. A scan leaves out absent keys.
        locked: the keys that it has locked.
        repeated: whether client-go sent a request again because its answer was lost.
        unasked: the keys of a scan whose regions client-go never asked.
        committed: whether the requests of a failed commit may have committed it, as the witness saw them.
        stuck: whether the call stayed open with nothing to wait for. The program ended there.
        exchanges: the program's requests about locks. Only a subscription, and a call that is ``stuck``,
            ``committed`` or ``repeated``, has them; they show the cause of its answer.
        held: the locks that had to exist when this commit had succeeded.
        streams: what a subscription has received. It is ``ok`` if the last one has reached the closing read.
        key_exists: whether the store refused an insert because its key exists.
        sent: the single requests of the step. A step that its client may not take has none, and the status ``fail``.
    """

    status: Literal["ok", "fail", "info"]
    began: int
    ended: int
    error: str = ""
    start_ts: int = 0
    ts: int = 0
    values: tuple[tuple[str, str], ...] = ()
    locked: str = ""
    repeated: bool = False
    unasked: str = ""
    committed: bool = False
    stuck: bool = False
    exchanges: tuple[Exchange, ...] = ()
    held: tuple[HeldLock, ...] = ()
    streams: tuple[FeedStream, ...] = ()
    key_exists: bool = False
    sent: tuple[Sent, ...] = ()


class Trace(msgspec.Struct, frozen=True, omit_defaults=True):
    """A program that has run, with an outcome for each step and one for ``CLOSING``.

    Attributes:
        is_calm: whether it is proved that there was no fault, and that no leader or region restarted or changed.
        against: the outcomes of the same program on the build of ``--against``.
        lacking: the fields of answers that one of the two builds may lack.
    """

    program: Program
    outcomes: tuple[StepOutcome, ...]
    is_calm: bool = False
    against: tuple[StepOutcome, ...] = ()
    lacking: tuple[str, ...] = ()

    def rows(self) -> list[tuple[int, Step, StepOutcome]]:
        """Return ``(number, step, outcome)`` for each step, counted from 1, and for the final read of all keys."""
        steps = (*self.program.steps, Step(0, "end") if self.program.requests else CLOSING)
        return [(number, *pair) for number, pair in enumerate(zip(steps, self.outcomes, strict=True), start=1)]
