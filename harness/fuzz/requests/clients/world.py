"""What the clients of one program share, and what each of them remembers."""

from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.records.fuzz.request_steps import INDEX, flags_of, key_after
from quorumquake.harness.records.fuzz.requests import END, FIRST, LONGEST_TTL_MS, MILLISECOND_TS, Ask, Message, Sent
from quorumquake.harness.records.fuzz.steps import Step

type Play[T] = Generator[Ask, Message, T]

NO_LIMIT: Final = 1024  # more keys than a program has
# The store computes timestamps slightly above ours, and these must not reach the next millisecond.
_LAST_LOGICAL: Final = MILLISECOND_TS - 10
# TiKV's ``TxnSource``: written by TiCDC; by Lightning.
_SOURCES: Final = frozendict({"replicated": 1, "imported": 1 << 16})


class Skip(Exception):
    """The client may not take this step now."""


class Stop(Exception):
    """The store has given an answer after which the program cannot go on."""


def require(condition: object) -> None:
    """Skip the step unless the condition holds."""
    if not condition:
        raise Skip


@dataclass
class Commit:
    """A transaction from its first prewrite or flush on.

    Attributes:
        common: the fields that all its prewrites have.
        missing: the keys for which the client has seen no success yet.
        unanswered: the keys with an attempt whose answer the client never got.
        batches: for each key, the batch in which it was first sent. A retry repeats that batch.
        deciding: the keys of the request that commits the primary key. A retry has the same ones.
        ts: the commit timestamp, or the least possible one of an async commit; 0 if there is none yet.
        open: the keys that the client has neither committed nor rolled back.
    """

    common: Message
    mutations: dict[str, Message] = field(default_factory=dict)
    missing: set[str] = field(default_factory=set)
    unanswered: set[str] = field(default_factory=set)
    batches: dict[str, list[str]] = field(default_factory=dict)
    deciding: list[str] = field(default_factory=list)
    open: set[str] = field(default_factory=set)
    is_async: bool = False
    is_one_phase: bool = False
    ts: int = 0
    state: Literal["writing", "deciding", "committed", "failed", "undetermined"] = "writing"


@dataclass(eq=False)
class Inquiry:
    """What a client has learnt about a lock that it has met.

    Attributes:
        caller: the timestamp above which the client pushes the lock's transaction; 0 if it pushes none.
        ttl: the longest lifetime that the lock or its primary has shown.
        outcome: the transaction's commit timestamp, or 0 if it is rolled back; None if that is not known.
        is_stale: whether a pessimistic lock may be removed.
        unchecked: the secondary keys of an expired async commit that are still to ask; None without such a commit.
        least_commit: the highest ``min_commit_ts`` among its locks so far.
        has_fallen_back: whether one of these locks is not async, so that the primary decides alone.
    """

    lock: Message
    caller: int
    ttl: int
    outcome: int | None = None
    is_stale: bool = False
    unchecked: list[str] | None = None
    least_commit: int = 0
    has_fallen_back: bool = False

    @property
    def is_pessimistic(self) -> bool:
        """Whether the lock is a pessimistic one, which holds no write."""
        return self.lock.get("lock_type") in ("PessimisticLock", "SharedPessimisticLock")


@dataclass
class Client:
    """One transaction, or a reader of one snapshot.

    Attributes:
        locked: the keys whose pessimistic locks it has seen granted, with the timestamps of these locks.
        asked: how it has ever asked for each key: ``plain``, ``fair-lock`` or ``shared-lock``.
        absent: the locked keys that the store has found absent, so that the client may insert them.
        cached: the keys that it has asked to lock while the change feed ran.
        buffer: the mutations that it has not sent yet.
        waiting: the request of a lock that waits in the store.
        met: its inquiries, by the key and the start_ts of the lock.
        ignored: the transactions whose locks its reads ignore.
        accessible: the committed transactions from whose locks its reads take the values.
        pushed: the ``min_commit_ts`` that its heartbeats have stored in its primary lock.
    """

    start: int
    flags: frozenset[str]
    is_reader: bool = False
    primary: str = ""
    for_update: int = 0
    locked: dict[str, int] = field(default_factory=dict)
    asked: dict[str, str] = field(default_factory=dict)
    absent: set[str] = field(default_factory=set)
    cached: set[str] = field(default_factory=set)
    buffer: dict[str, Message] = field(default_factory=dict)
    commit: Commit | None = None
    waiting: Message = field(default_factory=dict)
    met: dict[tuple[str, int], Inquiry] = field(default_factory=dict)
    ignored: set[int] = field(default_factory=set)
    accessible: set[int] = field(default_factory=set)
    pushed: int = 0
    is_dead: bool = False

    @property
    def is_pessimistic(self) -> bool:
        """Whether it locks keys before it writes them."""
        return "pessimistic" in self.flags and not self.is_pipelined

    @property
    def is_pipelined(self) -> bool:
        """Whether it flushes its writes before it commits."""
        return "pipelined" in self.flags

    @property
    def context(self) -> Message:
        """The context of its writes."""
        source = sum(bits for flag, bits in _SOURCES.items() if flag in self.flags)
        return {"txn_source": source} if source else {}

    @property
    def assertion_level(self) -> str:
        """How closely the store checks its assertions."""
        return "Strict" if "strict-assertions" in self.flags else "Fast" if "fast-assertions" in self.flags else "Off"

    def meet(self, locks: Iterable[Message], caller: int) -> None:
        """Remember these locks. A shared one stands for the locks within it."""
        for lock in _single_locks(locks):
            self.met[lock["key"], lock["lock_version"]] = Inquiry(lock, caller, lock.get("lock_ttl", 0))


class Held(NamedTuple):
    """A request that has timed out, and is still on its way."""

    client: Client
    ask: Ask


@dataclass
class World:
    """The time, the regions and the clients of one program.

    Attributes:
        clock: the newest timestamp that any client has taken.
        stretch: the first timestamp since the last pause of the program.
        border: the key at which the second region begins; empty while there is one region.
        subscriptions: the keys of each open subscription.
        used: the kinds of the steps so far.
        written: the keys that requests may have changed.
        recovered: the async commits whose index a resolver has asked for.
        computed: the timestamps that the store has proposed for commits, each with its transaction.
        prewritten: the keys for which each transaction has sent a prewrite.
        resent: the transactions whose index has got a prewrite late, or again.
        raw_values: the value that each raw key should have.
        taken: how many steps have ended.
        sent: the requests of the present step.
    """

    settings: frozenset[str] = frozenset()
    clock: int = 0
    stretch: int = 0
    border: str = ""
    safe_point: int = 0
    clients: dict[int, Client] = field(default_factory=dict)
    held: list[Held] = field(default_factory=list)
    subscriptions: dict[int, str] = field(default_factory=dict)
    used: set[str] = field(default_factory=set)
    written: set[str] = field(default_factory=set)
    recovered: set[int] = field(default_factory=set)
    computed: set[tuple[int, int]] = field(default_factory=set)
    prewritten: dict[int, set[str]] = field(default_factory=dict)
    resent: set[int] = field(default_factory=set)
    raw_values: dict[str, str] = field(default_factory=dict)
    taken: int = 0
    sent: list[Sent] = field(default_factory=list)

    @property
    def may_feed(self) -> bool:
        """Whether the store may serve a subscription. A ``brief`` subscriber leaves an unread one behind."""
        return bool(self.subscriptions) or "brief" in self.used

    def tso(self) -> int:
        """Return the next timestamp. It may equal a commit timestamp that the store has computed."""
        if self.clock % MILLISECOND_TS >= _LAST_LOGICAL:
            self.reach_millisecond(self.clock // MILLISECOND_TS + 1)
        self.clock += 1
        return self.clock

    def reach(self, ts: int) -> None:
        """Advance the clock by one if ``ts`` lies ahead, as a timestamp that the store has computed may."""
        if ts > self.clock:
            self.tso()

    def reach_millisecond(self, millisecond: int) -> None:
        """Let the time pass until this millisecond."""
        self.clock = max(self.clock, millisecond * MILLISECOND_TS + 1)

    def ttl_of(self, client: Client) -> int:
        """Return the lifetime of a new lock, which counts from the start of its transaction."""
        elapsed = self.clock // MILLISECOND_TS - client.start // MILLISECOND_TS
        return min(elapsed + (4 if "long-ttl" in client.flags else 1), LONGEST_TTL_MS)

    def is_expired(self, start: int, ttl: int) -> bool:
        """Return whether a lock of this lifetime has expired."""
        return not ttl or start < self.stretch or start // MILLISECOND_TS + ttl < self.clock // MILLISECOND_TS

    def moment(self, step: Step, otherwise: int) -> int:
        """Return the timestamp of another client that a step names, or ``otherwise`` if it names none."""
        flags, other = flags_of(step), self.clients.get(step.of)
        if "at-start" in flags:
            ts = other.start if other and not other.is_reader else 0
        elif "at-commit" in flags or "before-commit" in flags:
            ts = other.commit.ts if other and other.commit else 0
            if "before-commit" in flags:
                ts -= 1
        else:
            return otherwise
        require(ts > 0 and ts >= self.safe_point)
        self.reach(ts)
        return ts

    def regions(self) -> list[tuple[str, str]]:
        """Return the ranges of the program's regions."""
        return [(FIRST, self.border), (self.border, END)] if self.border else [(FIRST, END)]

    def beside(self, key: str, keys: Iterable[str]) -> list[str]:
        """Return the ``keys`` that lie in the region of ``key``, in order."""
        return sorted(other for other in keys if (other < self.border) == (key < self.border))

    def first_batch(self, keys: Iterable[str]) -> list[str]:
        """Return the keys that lie in the region of the smallest one; skip the step if there is no key."""
        keys = list(keys)
        require(keys)
        return self.beside(min(keys), keys)

    def range_of(self, keys: str) -> tuple[str, str]:
        """Return the range from the first of these keys to the last one that lies in the same region."""
        batch = self.first_batch(keys)
        return batch[0], key_after(batch[-1])

    def ask(
        self, call: str, request: Message, at: str = FIRST, fate: Literal["", "lost", "late"] = ""
    ) -> Play[Message]:
        """Send a request without its empty fields, and return the answer."""
        request = _without_defaults(request)
        answer = yield Ask(call, request, at)
        if call == "KvPrewrite":
            start, keys = request["start_version"], {mutation["key"] for mutation in request["mutations"]}
            self.computed.add((answer.get("one_pc_commit_ts") or answer.get("min_commit_ts", 0), start))
            earlier = self.prewritten.setdefault(start, set())
            if INDEX in keys and (fate == "late" or INDEX in earlier):
                self.resent.add(start)
            earlier |= keys
        self.sent.append(Sent(call, request, answer, at, self.clock, fate))
        return answer

    def scan_locks(self, ts: int, start: str, end: str, limit: int = NO_LIMIT) -> Play[list[Message]]:
        """Return the locks in a range of one region, of the transactions up to ``ts``."""
        request = {"max_version": ts, "start_key": start, "end_key": end, "limit": limit}
        return _single_locks((yield from self.ask("KvScanLock", request, start)).get("locks", ()))

    def attempt(self, step: Step, client: Client, ask: Ask) -> Play[Message | None]:
        """Send a request under the fault of a step. Return None if the client gets no answer."""
        flags = flags_of(step)
        if "held" in flags:
            self.held.append(Held(client, ask))
            return None
        answer = yield from self.ask(*ask, fate="lost" if "lost" in flags else "")
        return None if "lost" in flags else answer

    def tell(self, commit_ts: int) -> None:
        """Note on the latest request what the client then reported to its user: ``commit_ts``, or 0 for a failure."""
        if self.sent:
            self.sent[-1] = replace(self.sent[-1], told=commit_ts)


def _single_locks(locks: Iterable[Message]) -> list[Message]:
    """Return these locks, with each shared one replaced by the locks within it."""
    found = (single for lock in locks for single in lock.get("shared_lock_infos") or [lock])
    return sorted(found, key=lambda lock: (lock["key"], lock["lock_version"]))


def locks_in(errors: Iterable[Message]) -> list[Message]:
    """Return the locks that these errors of keys name."""
    return [error["locked"] for error in errors if "locked" in error]


def _without_defaults(request: Message) -> Message:
    return {name: value for name, value in request.items() if (value or "." in name) and value != "Off"}
