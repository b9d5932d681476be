"""The interfaces between the parts of a test.

generator -> invocation -> client -> completion -> recorder -> history -> checkers -> verdicts
"""

import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Final, Literal, Protocol, runtime_checkable

import msgspec

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.verdict import Anomaly, Verdict

if TYPE_CHECKING:  # a protocol would resolve a lazy import, and numpy is slow to load
    from quorumquake.harness.core.arrays import Codes, Ints, Longs

# Generators.


PENDING: Final = sentinel("PENDING")
"""A generator returns this if it has no operation now, but may have one later."""
Pending = sentinel
"""The type of ``PENDING``, for annotations and ``isinstance``."""


class Context(msgspec.Struct):
    """What a generator knows when it is asked for an operation. ``free`` and ``processes`` change after the call.

    Attributes:
        time: nanoseconds since the start of the run.
        free: the free threads. Those of clients have numbers from 0, those of the nemesis have names. The thread that
            became free first is first.
        processes: the process that each thread currently runs as.
        streams: the random numbers of the run. Each generator uses streams with a name of its own.
        narrowed: returns the context at a time with only the threads of the nemesis (True) or of the clients (False),
            without a walk through all threads; None if the caller has no such shortcut.
    """

    time: int
    free: Sequence[int | str]
    processes: Mapping[int | str, int | str]
    streams: Streams
    narrowed: Callable[[int, bool], Context] | None = None


class Generator(Protocol):
    """Decides which operation comes next. It never waits and never reads a clock, so tests can simulate it."""

    def next(self, ctx: Context, /) -> Op | Pending | None:
        """Return the next operation for a free process, or ``PENDING``, or None if there will be no more.

        If the time of the operation is ``ctx.time``, the caller must carry it out. If the time is in the future, the
        operation is only a hint when to ask again.
        """
        ...

    def update(self, op: Op, /) -> None:
        """Receive an operation that was invoked or completed."""
        ...


# Clients.


class Client(Protocol):
    """Carries out the operations of a process or of the nemesis."""

    async def invoke(self, op: Op) -> Op:
        """Carry out the operation and return its completion: ``ok``, ``fail`` or ``info``.

        An exception becomes ``info``, unless it has the attribute ``definite = True``: then it becomes ``fail``.
        """
        ...

    async def close(self) -> None:
        """Release all resources."""
        ...


@runtime_checkable
class KeepsPartial(Protocol):
    """A client that keeps the partial result of an operation that was cancelled or raised an exception."""

    def partial(self, op: Op) -> Any:
        """Return the partial result of ``op``, which was cancelled or raised an exception, to record in the history."""
        ...


ClientFactory = Callable[[int], Awaitable[Client]]  # the argument is the number of the process

# Histories.


class RowEncoder(Protocol):
    """Turns the operations of a workload into columns of integers, which checkers read instead of JSON.

    Missing numbers are ``ABSENT``. After a change of the columns, increase ``version``: older column files are then
    rebuilt. Set ``cumulative = True`` if the integers of an operation depend on earlier operations: then the columns of
    an incomplete file are not used.
    """

    name: str
    version: int
    fields: tuple[str, ...]  # the integers of an operation
    row_fields: tuple[str, ...]  # the integers of each of its rows; a row is one access to a key

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return the operation's integers for ``fields``, and those of all its rows in one flat sequence.

        A row is a repeated item of the value, such as a micro-operation, with one integer for each of ``row_fields``.

        The encoder also gets the operations of the nemesis.

        Raises:
            ValueError: the value does not have the format of the workload. The user sees the message.
        """
        ...


@runtime_checkable
class EncodesMany(Protocol):
    """A ``RowEncoder`` that can also encode many operations at once, which is several times faster."""

    def encode_many(self, ops: Sequence[Op]) -> tuple[Sequence[Any], Any, Sequence[Any]]:
        """Encode many operations as columns of integers, with the same numbers that ``encode`` gives one by one.

        Return the columns with one entry per operation, the number of rows of each operation, and the columns with one
        entry per row. A row is a repeated item of an operation's value, such as a micro-operation.

        A column is a list of ints, an ``array("q")`` or a numpy array of integers.

        Raises:
            ValueError: a value does not have the format of the workload. TypeError, LookupError and AttributeError mean
                the same. The caller then uses ``encode`` to find the operation, which must raise the error, too.
        """
        ...


ABSENT: Final = -1


class HistoryLike(Protocol):
    """What most checkers read of a history: columns over all entries, and single entries.

    ``harness.history.history.History`` says what the columns mean. It has more: the operations in full, and the file.
    The window of a check during the run has only this.
    """

    n: int
    time: Longs
    process: Longs
    type: Codes
    f: Ints
    f_names: list[str]
    pair: Longs
    fields: dict[str, Longs]
    rows: dict[str, Longs]
    row_start: Longs

    def op(self, index: int) -> Op:
        """Return the invocation or completion at this index of the history."""
        ...

    def number(self, position: int, /) -> int:
        """Return the index that the history file gives the entry at ``position``; the file may not count from 0."""
        ...

    def malformed(self, index: int, reason: str) -> Exception:
        """Return the error for a history that is malformed because of this entry."""
        ...


# Checkers.


class CheckContext(msgspec.Struct):
    """The arguments of a check besides the history.

    Attributes:
        options: the options of the workload, including defaults. Without a workload: ``total``, the money in a bank, if
            it is known.
        claim: the consistency model that the workload claims.
        models: the models that decide whether the verdict is valid. Empty: only the claim.
        deadline: when searches give up, in seconds of ``time.process_time()``.
        report: receives intermediate verdicts, which count if the check does not finish.
        client: the client library that the workload used.
        client_anomalies: the verdict on an anomaly of the client library: ``unknown``, ``fail``, ``ignore``.
        known: names of anomalies that may be accepted. Of these, more than the first ones are explained.
        initial: the value that registers have before the first write; ``msgspec.UNSET``: derive it from what was read.
        unverified_faults_excuse: whether a fault that was not verified counts as possibly in force.
    """

    options: dict[str, Any] = {}
    claim: str = "strict-serializable"
    models: tuple[str, ...] = ()
    deadline: float = math.inf
    report: Callable[[Verdict], None] = lambda _: None
    client: str = "tikv-client"
    client_anomalies: str = "unknown"
    known: frozenset[str] = frozenset()
    initial: Any = None
    unverified_faults_excuse: bool = False

    @property
    def asked(self) -> tuple[str, ...]:
        """The models that decide whether the verdict is valid."""
        return self.models or (self.claim,)


class Checker(Protocol):
    """Decides from the history alone whether it is valid. The same history always gets the same verdict."""

    name: str

    def check(self, history: Any, context: CheckContext) -> Verdict:
        """Return the verdict on a ``History``. An exception other than ``UsageError`` makes the verdict unknown.

        Raises:
            UsageError: the history is malformed, see ``History.malformed``.
        """
        ...


# Workloads.


class WorkloadOption(msgspec.Struct, frozen=True):
    """An option of a workload, given as ``--workload-opt name=value``."""

    name: str
    default: int | str
    help: str
    choices: tuple[str, ...] = ()
    minimum: int = 0


Claim = Literal[
    "strict-serializable", "serializable", "strong-snapshot-isolation", "snapshot-isolation", "linearizable"
]


class Workload(Protocol):
    """The operations of a test and the promise that they test. Each run has its own object.

    ``workloads.parts.base.TxnWorkload`` implements most of this. The first line of the docstring is the workload's line
    in ``quorumquake list``.

    Attributes:
        name: what ``quorumquake run`` takes.
        OPTIONS: the options of ``--workload-opt``.
        MINIMUMS: how many operations must succeed in the phases ``main`` and ``final``; with fewer, the verdict of a
            run without anomalies is ``unknown``.
        claim: the consistency model that is promised and checked.
    """

    name: ClassVar[str]
    OPTIONS: ClassVar[tuple[WorkloadOption, ...]]
    MINIMUMS: ClassVar[Mapping[str, int]]
    claim: Claim

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        """Create the workload of a run.

        ``options`` has a value for each of ``OPTIONS``; ``run_id`` belongs in every key.

        Raises:
            UsageError: the options do not go together.
        """
        ...

    def encoder(self) -> RowEncoder:
        """Return a new encoder, which turns the values of operations into integer columns for the checkers.

        Use ``harness.history.columns.PlainEncoder`` if the checkers need no columns.
        """
        ...

    def keys(self) -> Sequence[bytes]:
        """Return keys for choosing the targets of faults, such as the leader of a key's region."""
        ...

    def split_keys(self) -> Sequence[bytes]:
        """Return the keys at which regions are split before the run."""
        ...

    async def setup(self, store: Any) -> None:
        """Write the initial state through a ``cluster.api.Store``."""
        ...

    def client(self, store: Any) -> Client:
        """Return the client of one process, which uses this ``cluster.api.Store``."""
        ...

    def generator(self) -> Generator:
        """Return the operations of the main phase. They never end; the run limits their time and rate."""
        ...

    def final_generator(self) -> Generator | None:
        """Return the operations after all faults have ended, such as final reads."""
        ...

    def checkers(self) -> Sequence[Checker]:
        """Return the checkers of the history."""
        ...


@runtime_checkable
class HasModes(Protocol):
    """A workload whose transactions can lock, commit and read in several ways.

    Attributes:
        has_transactions: False if its operations are no transactions after all.
        usual_locks: how its transactions lock, unless the run asks for another way.
        modes: a ``workloads.parts.modes.Modes``, which the harness sets before the run.
    """

    has_transactions: ClassVar[bool]
    usual_locks: ClassVar[str]
    modes: Any


@runtime_checkable
class ReadsBack(Protocol):
    """A workload that can read commits back, because tikv-client may apply them only partially."""

    def readback_generator(self, history: Any, share: float, anomalies: Sequence[Anomaly]) -> Generator:
        """Return the generator of the last phase, which reads acknowledged commits back.

        Args:
            history: the history so far, a ``harness.history.history.History``.
            share: the share of the acknowledged commits to read back, 0 to 1.
            anomalies: the anomalies so far. If there are any, all commits are read back, those in anomalies first.
        """
        ...


@runtime_checkable
class Inspects(Protocol):
    """A workload that examines the cluster after all faults have ended, with the help of the nemesis."""

    def inspection(self, work: Generator) -> Generator:
        """Return the generator that examines the healed cluster.

        Its client operations must be marked as final, and its nemesis operations must be among
        ``harness.core.op.REQUESTS``. ``work`` generates the operations of the main phase, at the rate of the run.
        """
        ...


class Streaming(Protocol):
    """A checker that follows a history while it is recorded. Its memory does not grow with the history.

    If it collects entries to check them together, it also needs a method ``settle()``, which checks them now.

    Attributes:
        violation: the first anomaly, or None.
    """

    violation: Anomaly | None

    @property
    def figures(self) -> dict[str, int]:
        """The sizes of the checker's data structures, by name."""
        ...

    def observe(self, op: Op) -> None:
        """Receive the next entry of the history.

        Raises:
            ValueError: the entry does not belong to this kind of history.
        """
        ...

    def finish(self) -> Verdict:
        """End the check, and return the verdict on all entries received; unknown if this checker cannot decide."""
        ...


@runtime_checkable
class StreamsChecks(Protocol):
    """A workload whose history can be checked while it is recorded (``--fail-fast``)."""

    def streaming(self) -> Streaming:
        """Return a new checker that checks the history while it is recorded. It must receive every entry."""
        ...


# Progress and reports.


class Watcher:
    """Receives the progress of a run. This one ignores it."""

    def say(self, sentence: str) -> None:
        """Show the user a sentence about the progress of the run."""

    def step(self, what: str) -> None:
        """Receive the next step before or after the operations, such as ``creating the containers``."""

    def observe(self, op: Op) -> None:
        """Receive each invocation and completion."""

    def tick(self) -> None:
        """Called about ten times a second of the cluster's time, even if no operation completes."""

    def begin_check(self) -> None:
        """Called when the recording has ended, and the checkers begin."""
        self.say("checking the history")

    def judged(self, operations: int) -> None:
        """Receive how many operations of a long run have been judged so far."""
