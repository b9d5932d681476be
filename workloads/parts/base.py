"""The base of a workload: a class whose methods are its transactions.

    class Set(TxnWorkload):
        name, claim, kind = "set", "linearizable", SET

        async def add(self, txn: Transaction, element: int) -> None:
            await txn.put(element, True)

        async def read(self, txn: Reads, _: None) -> list[int]:
            return list(await txn.scan())

        def next_write(self, draw: Stream) -> tuple[str, int]:
            return "add", next(self.unique)

An operation calls the method of its name with a new transaction and its value. What the method returns is the value of
the completion. The operation ``read`` must not write. The base does everything else.
"""

import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, ClassVar, Final

from quorumquake.checkers.client_library import acknowledged_writes
from quorumquake.checkers.kinds import KINDS, Kind
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.store.snapshots import Snapshots
from quorumquake.cluster.api import LOGICAL_BITS, Locks, ReadFrom, Snapshot, Store, Txn
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import deferred, repeat, sequence, stagger, time_limit, until_ok
from quorumquake.harness.core.interfaces import (
    PENDING,
    Checker,
    Claim,
    Context,
    Generator,
    Pending,
    RowEncoder,
    WorkloadOption,
)
from quorumquake.harness.core.op import INVOKE, NEMESIS, OK, READ, READBACK, SAFE_TS, STALE_READ, Op, transactions_in
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.user_errors import carry_out, in_operation
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.class_checks import check_operation, check_returned
from quorumquake.workloads.parts.client import Keyspace, NeedsSnapshot, Perform, Reads, Transaction, TxnClient
from quorumquake.workloads.parts.modes import Modes
from quorumquake.workloads.parts.readback import ReadbackGenerator
from quorumquake.workloads.parts.setup import write_initial
from quorumquake.workloads.parts.values import encode

KEYS: Final = WorkloadOption("keys", 8, "how many keys are in use at a time", minimum=1)
MISTAKE: Final = "mistake"
NO_MISTAKE: Final = "none"
TARGETS: Final = 16  # keys that faults are aimed at
READER_EVERY: Final = 5
EXTRA_READS: Final = (1, 10)  # the share of operations that read in addition until all requested replicas have answered
FINAL_NS: Final = 60 * SECOND
RETRY_NS: Final = 100 * MILLISECOND


def read_share(default: int = 30) -> WorkloadOption:
    """Return the definition of the workload option ``read_share``: the percentage of operations that only read."""
    return WorkloadOption("read_share", default, "operations that only read, in percent")


def accounts_option(default: int, minimum: int = 2) -> WorkloadOption:
    """Return the definition of the workload option ``accounts``."""
    return WorkloadOption("accounts", default, "how many accounts there are", minimum=minimum)


def _name_of(workload: type) -> str:
    """Derive a workload's name from its class name: ``ticket-sales`` for ``TicketSales``."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|_+", "-", workload.__name__).strip("-").lower()


class TxnWorkload:
    """The base class of workloads whose operations are transactions.

    Each run has its own object. ``harness.core.interfaces.Workload`` says what the harness asks of a workload.

    Args:
        options: a value for each of ``OPTIONS``.
        run_id: unique among all runs on this cluster; part of every key.

    Attributes:
        name: what its run folders and keys are called; by default the name of the class: ``ticket-sales`` for
            ``TicketSales``.
        kind: the kind of its histories, which says how they are encoded and judged; None for a workload with checkers
            of its own. A class may also name it: ``kind = "set"``.
        has_transactions: whether its operations are transactions, so that ``modes`` apply to them.
        has_plain_values: whether the stores take its values as any bytes, so that ``--value-size`` can pad them.
        needs: what the cluster must be able to do: names of ``Cluster.capabilities``.
        own_modes: the ways to commit and to read that its operations use whatever the run asks for.
        driver_needs: further abilities without which a driver cannot run it, such as ``scan``.
        driver_wishes: the abilities that it uses only if the driver has them.
        driver_lacks: those of them that the driver of this run lacks; known only where operations are drawn.
        usual_locks: the value of ``--locks`` without this option.
        MISTAKES: mistakes of an application, each with a sentence. The option ``mistake`` plants one.
        mistake: the one that is planted, or ``none``.
        reach_ms: the age of the oldest snapshots that it reads, if that is above 10 s. A deep run keeps them.
        oldest_ts: returns the oldest timestamp that the next operation may read at; 0 unless the run is deep.
        modes: how the transactions of this run lock, commit and read.
        unique: numbers for values that must be unique in a run. Take them only where operations are drawn: clients of a
            real cluster are in other processes.

    Raises:
        UsageError: the options do not go together.
    """

    name: ClassVar[str]
    claim: Claim
    kind: ClassVar[Kind | None] = None
    has_transactions: ClassVar[bool] = True
    has_plain_values: ClassVar[bool] = True
    needs: ClassVar[tuple[str, ...]] = ()
    own_modes: ClassVar[tuple[str, ...]] = ()
    driver_needs: tuple[str, ...] = ()
    driver_wishes: tuple[str, ...] = ()
    driver_lacks: tuple[str, ...] = ()
    usual_locks: ClassVar[str] = "optimistic"  # tikv-client waits for seconds at the locks of others
    reach_ms: ClassVar[int] = 0
    modes: Modes = Modes()
    OPTIONS: ClassVar[tuple[WorkloadOption, ...]] = (read_share(),)
    MINIMUMS: ClassVar[Mapping[str, int]] = frozendict({"main": 50, "final": 1})
    MISTAKES: ClassVar[Mapping[str, str]] = frozendict()
    _is_named: ClassVar[bool] = False

    def __init_subclass__(cls, **others: Any) -> None:
        """Complete what the class leaves out: its name, and the option that plants its mistakes."""
        super().__init_subclass__(**others)
        cls._is_named = cls._is_named or "name" in vars(cls)
        if not cls._is_named:
            cls.name = _name_of(cls)
        if isinstance(cls.kind, str):
            cls.kind = KINDS.get(cls.kind, cls.kind)
        own = cls.OPTIONS
        if (
            cls.MISTAKES
            and isinstance(own, list | tuple)
            and all(getattr(option, "name", "") != MISTAKE for option in own)
        ):
            choices = (NO_MISTAKE, *cls.MISTAKES)
            cls.OPTIONS = (*own, WorkloadOption(MISTAKE, NO_MISTAKE, "a planted mistake of the application", choices))

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        self.options = dict(options)
        self.read_share: int = options.get("read_share", 0)
        if self.read_share > 100:
            raise UsageError(f"read_share is in percent, so at most 100, not {self.read_share}")
        self.mistake: str = options.get(MISTAKE, NO_MISTAKE)
        self.unique: Iterator[int] = itertools.count(1)
        self.oldest_ts: Callable[[], int] = int
        self._run_id = run_id
        self._keyspace = Keyspace(self.name, run_id)

    # A workload replaces what it needs of these.

    def initial(self) -> Mapping[Any, Any]:
        """The keys and values that are written before the run."""
        return {}

    def next_write(self, draw: Stream, /) -> tuple[str, Any]:  # noqa: ARG002
        """Draw an operation that writes: its name and its value."""
        name = type(self).__name__
        raise UsageError(f"{name} needs a method `def next_write(self, draw)`, which returns the next operation")

    def next_read(self, draw: Stream, /) -> tuple[str, Any]:  # noqa: ARG002
        """Return the name and the value of an operation that only reads; by default always ``("read", None)``."""
        return "read", None

    def in_mode(self, f: str, value: Any, modes: Mapping[str, Any]) -> tuple[str, Any]:
        """Return an operation's name and value for its drawn modes: a stale read is renamed to ``STALE_READ``.

        Real time does not bind a stale read.
        """
        return (STALE_READ if modes.get("read_from") == "stale" else f), value

    def final_operations(self) -> Sequence[tuple[str, Any]]:
        """The operations after all faults have ended; each is repeated until it succeeds."""
        return [("read", None)]

    def observe(self, op: Op) -> None:
        """Receive every invocation and completion of the main phase; the next operations may depend on them."""

    def independent(self, f: str, value: Any) -> Any:  # noqa: ARG002
        """Return an operation's value in a form that works if others are left out, as when a run shrinks.

        By default the value stays as it is.
        """
        return value

    # The harness calls these.

    def encoder(self) -> RowEncoder:
        """Return the encoder that turns this workload's operations into rows of numbers for the checkers."""
        return self.kind.encoder() if self.kind else PlainEncoder()

    def checkers(self) -> Sequence[Checker]:
        """Return the checkers of this workload's history."""
        snapshots = (Snapshots(),) if self.has_transactions else ()
        return (*(self.kind.checkers() if self.kind else ()), *snapshots, Stats())

    def keys(self) -> Sequence[bytes]:
        """Return keys that faults can be aimed at."""
        return sorted(self._keyspace.bytes_of(number) for number in range(TARGETS))

    def split_keys(self) -> Sequence[bytes]:
        """Return the keys at which regions are split before the run."""
        return self._keyspace.split_keys()

    def stored_key(self, key: Any, epoch: int) -> bytes | None:  # noqa: ARG002
        """Return the bytes under which the store has a key of the history; None if there can be no such key."""
        try:
            return self._keyspace.bytes_of(key)
        except TypeError, ValueError:
            return None

    def keys_used_by(self, op: Op) -> tuple[list[Any], list[Any]]:
        """Return the keys that an operation wrote and those that it read, as far as this entry records them."""
        transactions = transactions_in(op)
        written = [key for notes in transactions for key in notes.get("written", ())]
        return written, [key for notes in transactions for key, _ in notes.get("reads", ())]

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the keys that an operation wrote or tried to write; empty if this entry does not say.

        An operation that got no answer has recorded no keys. A workload whose values name them replaces this method.
        """
        return self.keys_used_by(op)[0]

    async def setup(self, store: Store) -> None:
        """Write the initial values; return once they are surely there."""
        initial = check_returned(self, "initial", "a dict of keys and their values", Mapping)
        values = {self._keyspace.bytes_of(key): encode(value, "setup") for key, value in initial.items()}
        await write_initial(store, values)

    def client(self, store: Store) -> TxnClient:
        """Make the client of one process."""
        return self.client_of(store, self.perform)

    def client_of(self, store: Store, perform: Perform) -> TxnClient:
        """Make a client that runs operations by ``perform``.

        The exception is ``readback``, which verifies that earlier commits are stored: the workload handles it itself.
        """

        async def answer(client: TxnClient, f: str, value: Any) -> Any:
            if f == READBACK:
                return await self._read_back(client.store, value)
            try:
                return await perform(client, f, value)
            except Exception as error:  # noqa: BLE001 (the code of a user may raise anything)
                raise in_operation(error, self) from error.__cause__

        return TxnClient(store, answer)

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Run the method named ``f`` with ``value`` in one transaction, and return its result."""
        return await self.transact(client, f, value)

    async def transact(self, client: TxnClient, f: str, value: Any) -> Any:
        """Run the method named ``f`` in a transaction, and return its result."""
        if f in (READ, STALE_READ):

            async def read(txn: Txn | Snapshot) -> Any:
                reads = Reads(txn, self._keyspace, scans_leaders=client.modes.get("read_from") == "stale")
                result = await carry_out(self, READ, reads, value)
                client.notes |= reads.notes()
                return result

            return await client.read(read)
        try:
            return await self._write(client, f, value, client.locks)
        except NeedsSnapshot:
            return await self._write(client, f, value, "optimistic")

    async def _write(self, client: TxnClient, f: str, value: Any, locks: Locks) -> Any:
        """Run the method named ``f`` in a transaction and commit; note its reads and writes, and return its result."""

        async def work(txn: Txn) -> Any:
            transaction = Transaction(txn, self._keyspace, client.writer, locks)
            result = await carry_out(self, f, transaction, value)
            client.notes |= transaction.notes()
            return result

        result, _ = await client.transact(work, locks)
        return result

    def generator(self) -> Generator:
        """Return the generator of the main phase, which draws from ``next_read`` and ``next_write`` without end."""
        return MainOperations(self)

    def final_generator(self) -> Generator:
        """Return the generator that repeats each of ``final_operations`` until it succeeds, within a time limit."""
        return time_limit(stagger(deferred(self._final_phase), RETRY_NS, name="final"), FINAL_NS)

    def _final_phase(self) -> Generator:
        method = "final_operations"
        last = check_returned(self, method, "a list of operations, such as [('read', None)]", Iterable)
        drawn = [check_operation(self, method, operation) for operation in last]
        return sequence(*[until_ok(repeat(f, value)) for f, value in drawn])

    def readback_generator(self, history: History, share: float, anomalies: Sequence[Anomaly]) -> ReadbackGenerator:
        """Return a generator of reads that verify that acknowledged writes are stored at their commit timestamps.

        It checks the fraction ``share`` of them, or all if there are anomalies.
        """
        first_ts = self.first_readable_ts(history)

        def describe(op: Op) -> dict[str, Any] | None:
            commits = [
                {"ts": notes["commit_ts"], "keys": notes["written"], "deleted": notes.get("deleted", [])}
                for notes in transactions_in(op)
                if notes.get("written") and (notes.get("commit_ts") or 0) > first_ts
            ]
            return {"of": int(history.pair[op.index]), "commits": commits} if commits else None

        return ReadbackGenerator(history, acknowledged_writes(history).tolist(), describe, share, anomalies)

    def first_readable_ts(self, history: History) -> int:  # noqa: ARG002
        """Return the first timestamp at which the data of a history can still be read, after garbage collection."""
        return self.oldest_ts()

    async def _read_back(self, store: Store, value: dict[str, Any]) -> None:
        """Read before and after each commit in ``value``, and list the unchanged keys in ``value["missing"]``.

        A deleted key that was absent before does not count.
        """
        value["missing"] = []
        for commit in value["commits"]:
            keys = {self._keyspace.bytes_of(key): key for key in commit["keys"]}
            after = await (await store.snapshot(commit["ts"])).batch_get(list(keys))
            before = await (await store.snapshot(commit["ts"] - 1)).batch_get(list(keys))
            absent = {data for data, key in keys.items() if key in commit["deleted"] and data not in after}
            value["missing"] += [
                key for data, key in keys.items() if after.get(data) == before.get(data) and data not in absent
            ]


def client_threads(ctx: Context) -> int:
    """Return the number of client threads."""
    return sum(thread != NEMESIS for thread in ctx.processes)


def is_reading_thread(thread: int | str) -> bool:
    """Return whether a client thread is one of those that only read."""
    return int(thread) % READER_EVERY == READER_EVERY - 1


class MainOperations:
    """The endless operations of a workload's main phase.

    Each thread draws from a stream of its own, so what it does next does not depend on how fast the others are.
    """

    def __init__(self, workload: TxnWorkload) -> None:
        self._workload = workload
        self._streams: dict[int | str, Stream] = {}
        self._first_ts = 0  # the first timestamp that an operation has got from PD
        self._last_ts = 0
        self._checked: set[str] = set()  # the names of operations that the workload can carry out
        self._answered: set[str] = set()  # the kinds of replicas that have answered reads

    def next(self, ctx: Context) -> Op | Pending:
        """Draw the next read or write for a free client thread; return PENDING if no thread is free.

        The thread is chosen at random, because otherwise the first ones would do all the work.
        """
        free = [thread for thread in ctx.free if thread != NEMESIS]
        if not free:
            return PENDING
        thread = free[0] if len(free) == 1 else self._stream(ctx, "thread").choice(free)
        stream = self._stream(ctx, thread)
        reads = self._reads(ctx, thread, stream) or (self._missing_sources() and stream.chance(*EXTRA_READS))
        f, value = self._draw_read(ctx, thread, stream) if reads else self._draw("next_write", stream)
        if not self._workload.has_transactions:
            return Op(-1, ctx.time, ctx.processes[thread], INVOKE, f, value)
        modes = self._draw_modes(self._stream(ctx, f"modes {thread}"), f)
        f, value = self._workload.in_mode(f, value, modes)
        return Op(-1, ctx.time, ctx.processes[thread], INVOKE, f, value, ext=modes or None)

    def _draw_read(self, ctx: Context, thread: int | str, stream: Stream) -> tuple[str, Any]:
        del ctx, thread
        return self._draw("next_read", stream)

    def _draw(self, method: str, stream: Stream) -> tuple[str, Any]:
        """Call the workload's ``next_read`` or ``next_write`` (``method``); return the operation's name and value.

        Validate the first operation of each name.
        """
        drawn = getattr(self._workload, method)(stream)
        if isinstance(drawn, tuple) and len(drawn) == 2 and drawn[0] in self._checked:
            return drawn
        f, value = check_operation(self._workload, method, drawn)
        self._checked.add(f)
        return f, value

    def _draw_modes(self, stream: Stream, f: str) -> dict[str, Any]:
        """Draw an operation's transaction options: how it locks and commits, and which replicas it reads from.

        Half of the reads go to a kind of replica that has not answered yet, if there is one.
        """
        modes = self._workload.modes
        if f != READ:
            return modes.draw_write(stream)
        missing = self._missing_sources()
        if missing and stream.chance(1, 2):
            return modes.reading_from(missing[0])
        return modes.draw_read(stream, may_be_stale=self._may_be_stale())

    def _may_be_stale(self) -> bool:
        """Whether the run is old enough that the snapshot of a stale read lies after the set-up."""
        return (self._last_ts - self._first_ts) >> LOGICAL_BITS > self._workload.modes.staleness_ms

    def _missing_sources(self) -> list[ReadFrom]:
        """Return the kinds of replicas that the run asks for, but that have answered no read yet although they could.

        Some workloads read so rarely that a short run would have no such read.
        """
        wanted = self._workload.modes.read_from
        if wanted == ("leader",) or self._answered.issuperset(wanted):
            return []
        return [way for way in wanted if way not in self._answered and (way != "stale" or self._may_be_stale())]

    def update(self, op: Op) -> None:
        """Pass ``op`` to the workload; track start timestamps, and the kinds of replicas that served reads."""
        notes = op.ext or {}
        ts = notes.get("start_ts", 0)
        if op.type == OK:
            self._answered.update("stale" if way == SAFE_TS else way for _, way in notes.get("read_sources", ()))
        if op.f != STALE_READ and ts:
            self._first_ts = self._first_ts or ts
            self._last_ts = max(self._last_ts, ts)
        self._workload.observe(op)

    def _reads(self, ctx: Context, thread: int | str, stream: Stream) -> bool:
        """Decide whether a thread reads now.

        Every fifth thread only reads. So it stays connected to a deposed leader, and can observe stale reads; a write
        would fail there and look for the new leader. The other threads read less often in return.
        """
        share = self._workload.read_share
        threads = client_threads(ctx)
        readers = threads // READER_EVERY
        left = threads * share - 100 * readers
        if left < 0:  # the share is too small for threads that only read
            return stream.below(100) < share
        return is_reading_thread(thread) or stream.below(100 * (threads - readers)) < left

    def _stream(self, ctx: Context, name: int | str) -> Stream:
        stream = self._streams.get(name)
        if stream is None:
            stream = self._streams[name] = ctx.streams(self._workload.name, name)
        return stream
