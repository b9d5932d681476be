"""The history of client processes is in the order of time, however late their reports are."""

import asyncio
import itertools
import socket
import tempfile
from pathlib import Path

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core import generators as gen
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import PENDING
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, NEMESIS, OK, Op, TimedOp
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND, RealClock
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.system.children import frame
from quorumquake.harness.workers import connection as connection_module
from quorumquake.harness.workers.connection import WorkerConnection
from quorumquake.harness.workers.messages import ClientClosed, Close, Do, OpDone, Report, encode
from quorumquake.harness.workers.pool import PER_WORKER, WorkerPool
from quorumquake.harness.workers.sequencer import Sequencer
from tests.harness.workers.badly_behaved import BadlyBehaved
from tests.support.properties import examples

PLACES = 2  # client processes at a time


@pytest.fixture(autouse=True, scope="module")
def _impatient():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(connection_module, "CANCEL_S", 0)
        patch.setattr(connection_module, "CLOSE_S", 0)
        yield


class Clock(RealClock):
    def __init__(self) -> None:
        self.time = 1000

    def now(self) -> int:
        return self.time

    def of_monotonic(self, reading: int) -> int:
        return reading


class Truth(msgspec.Struct):
    """What really happened to an operation."""

    started: int
    ended: int | None = None
    is_reported: bool = False


class ClientProcess:
    """Does what harness.workers.process does, one step at a time, in the order that hypothesis draws."""

    def __init__(self, world: World, connection: WorkerConnection) -> None:
        self.world = world
        self.connection = connection
        self.given: dict[int, Op | None] = {}  # what each logical process will start
        self.running: dict[int, Op] = {}
        self.done: list[OpDone] = []  # not in a report yet
        self.sent: list[bytes] = []  # written to the socket, not read by the harness

    def receive(self) -> None:
        """Take the commands of the harness."""
        commands, self.connection.outbox = self.connection.outbox, []
        for command in commands:
            if isinstance(command, Do):
                self.given[command.process] = command.op
            elif isinstance(command, Close):
                self.given.pop(command.process, None)
                self.sent.append(frame(encode([ClientClosed(command.process)])))

    def work(self, steps: list[tuple[int, str]]) -> None:
        self.receive()
        for at, end in steps:
            self.step(at, end)

    def step(self, at: int, end: str) -> None:
        """Start or finish an operation of a logical process."""
        processes = sorted(self.given)
        if not processes:
            return
        process = processes[at % len(processes)]
        now = self.world.clock.time
        if process in self.running:
            op = self.running.pop(process)
            self.world.truth[op.value].ended = now
            self.finish(process, op, self.world.truth[op.value].started, end)
        elif (op := self.given[process]) is not None:
            self.given[process] = None
            assert op.value not in self.world.truth
            self.world.truth[op.value] = Truth(now)
            self.running[process] = op

    def finish(self, process: int, op: Op, started: int, end: str) -> None:
        self.done.append(
            OpDone(process, started, TimedOp(0, self.world.clock.time, op.process, end, "f", op.value, op.error))
        )
        self.world.clock.time += 1  # no two readings of the clock are the same

    def report(self) -> None:
        running = {process: self.world.truth[op.value].started for process, op in self.running.items()}
        self.sent.append(frame(encode([Report(self.world.clock.time, self.done, running)])))
        for done in self.done:
            self.world.truth[done.completion.value].is_reported = True
        self.done = []
        self.world.clock.time += 1

    def deliver(self, count: int) -> None:
        for data in self.sent[:count]:
            self.connection.data_received(data)
        del self.sent[:count]

    def die(self) -> None:
        """What it had written to the socket is still read."""
        self.deliver(len(self.sent))
        self.connection.lose()


class World(WorkerPool):
    """The real interpreter, clients, connections and sequencer, with simulated client processes and time."""

    def __init__(self, folder: Path, concurrency: int) -> None:
        super().__init__(BadlyBehaved({}, "run"), "run", concurrency, SECOND)
        self.clock = Clock()
        self.written: list[Op] = []
        self.recorder = Recorder(folder / "history.jsonl", observe=lambda op: self.written.append(op.replace()))
        self.sequencer = Sequencer(self.recorder, self.complete_until)
        self.truth: dict[int, Truth] = {}
        self.numbers = itertools.count(1)
        self.unsent: set[int] = set()
        self.faults = 0
        self.is_over = False
        self.client_processes: list[ClientProcess] = []
        self._connections = [self._connect({}, 0) for _ in range(PLACES)]

    def _connect(self, clients, failed_starts) -> WorkerConnection:
        ours, theirs = socket.socketpair()
        theirs.close()
        connection = WorkerConnection(self, ours, clients, failed_starts)
        connection.pid = 1
        self.client_processes.append(ClientProcess(self, connection))
        return connection

    def at(self, place: int) -> ClientProcess:
        connection = self._connections[place]
        return next(process for process in self.client_processes if process.connection is connection)

    # The generator.

    def next(self, ctx):
        if self.is_over:
            return None
        if not ctx.free:
            return PENDING
        return Op(0, ctx.time, ctx.processes[ctx.free[0]], INVOKE, "f", next(self.numbers))

    def update(self, op):
        pass

    async def run(self, steps) -> None:
        task = asyncio.create_task(
            interpret(
                clock=self.clock,
                generator=gen.clients(self),
                open_client=self.open_client,
                nemesis=None,
                concurrency=self._concurrency,
                record=self.sequencer.record,
                streams=Streams(1),
                deadline_ns=60 * SECOND,
            )
        )
        for passed, place, what, *arguments in steps:
            self.clock.time += passed
            if what == "loop":
                for _ in range(*arguments):
                    await asyncio.sleep(0)
            elif what == "write":
                self.write()
            elif what == "inject":
                self.faults += 1
                self.sequencer.record(Op(0, self.clock.time, NEMESIS, INFO, "kill"))
            else:
                getattr(self.at(place), what)(*arguments)
            self.assert_nothing_is_missing_before_the_last()
        self.is_over = True
        while not task.done():
            for place in range(PLACES):
                process = self.at(place)
                process.receive()
                for number in range(PER_WORKER):
                    process.step(number, OK)
                process.report()
                process.deliver(9)
            await asyncio.sleep(0)
        await task
        self.sequencer.finish()
        self.recorder.close()
        for connection in self._connections:
            connection._sock.close()

    def write(self) -> None:
        """A beginning may be recorded too early if the worker has not passed the operation to its client yet."""
        clients = [client for connection in self._connections for client in connection.clients.values()]
        sent = {client._open.op.value for client in clients if client._open}
        self.unsent |= {prepared.op.value for prepared in self.sequencer._open.values()} - sent
        self.sequencer.write()

    def assert_nothing_is_missing_before_the_last(self) -> None:
        """If the harness died now: nothing in the history can depend on an operation that is not in it."""
        assert self.sequencer._failure is None
        invoked = {op.value for op in self.written if op.type == INVOKE}
        last = self.written[-1].time if self.written else 0
        assert all(number in invoked or truth.started >= last for number, truth in self.truth.items())

    def assert_is_the_truth(self) -> None:
        assert [op.time for op in self.written] == sorted(op.time for op in self.written)
        ops = [op for op in self.written if op.process != NEMESIS]
        assert len(self.written) == len(ops) + self.faults
        invocations = {op.value: op for op in ops if op.type == INVOKE}
        completions = {op.value: op for op in ops if op.type != INVOKE}
        assert len(ops) == len(invocations) + len(completions)
        assert set(invocations) == set(completions) >= set(self.truth)
        for number, truth in self.truth.items():
            assert invocations[number].time <= truth.started
            if truth.is_reported:
                assert completions[number].time == truth.ended
                assert invocations[number].time == truth.started or number in self.unsent
            else:
                assert completions[number].time >= (truth.ended or truth.started)
                assert completions[number].type == INFO
        open_: dict[int | str, int] = {}
        for op in ops:  # a process has one operation at a time
            assert (op.process in open_) == (op.type != INVOKE)
            open_[op.process] = op.value
            if op.type != INVOKE:
                assert open_.pop(op.process) == op.value


actions = st.one_of(
    st.tuples(st.just("loop"), st.integers(1, 4)),
    st.tuples(
        st.just("work"),
        st.lists(st.tuples(st.integers(0, 2), st.sampled_from((OK, OK, OK, FAIL, INFO))), min_size=4),
    ),
    st.tuples(st.just("report")),
    st.tuples(st.just("deliver"), st.integers(1, 9)),
    st.tuples(st.just("die")),
    st.tuples(st.just("write")),
    st.tuples(st.just("inject")),
)
steps = st.lists(st.tuples(st.integers(0, 3), st.integers(0, PLACES - 1), actions), min_size=20, max_size=60)


@settings(max_examples=examples(100), deadline=None)
@given(st.sampled_from((1, PLACES * PER_WORKER)), steps)
def test_the_history_is_sorted_by_time(concurrency, happenings):
    async def main() -> None:
        world = World(Path(folder), concurrency)
        await world.run([(passed, place, *action) for passed, place, action in happenings])
        world.assert_is_the_truth()

    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(main())


class Bench:
    """A sequencer whose mark the test sets."""

    def __init__(self, folder: Path) -> None:
        self.until = 0
        self.written: list[tuple[int, str, int | str]] = []
        self.recorder = Recorder(folder / "history.jsonl", observe=self.note)
        self.sequencer = Sequencer(self.recorder, lambda: self.until)

    def note(self, op: Op) -> None:
        self.written.append((op.time, op.type, op.process))

    def record(self, time: int, kind: str, process: int | str, value=None) -> Op:
        return self.sequencer.record(Op(0, time, process, kind, "f", value))

    def write(self, until: int) -> list[tuple[int, str, int | str]]:
        self.until = until
        self.sequencer.write()
        return self.written


@pytest.fixture
def bench(tmp_path) -> Bench:
    return Bench(tmp_path)


def test_operations_that_start_and_end_at_the_same_time_are_concurrent(bench):
    bench.record(1, INVOKE, 0)
    bench.record(5, OK, 0)
    bench.record(5, INVOKE, 1)
    assert bench.write(6) == [(1, INVOKE, 0), (5, INVOKE, 1), (5, OK, 0)]


def test_the_time_of_an_invocation_may_change_until_it_is_written(bench):
    op = bench.record(1, INVOKE, 0)
    bench.record(2, INFO, NEMESIS)
    op.time = 3
    assert bench.write(3) == [(2, INFO, NEMESIS)]
    assert bench.write(4) == [(2, INFO, NEMESIS), (3, INVOKE, 0)]


def test_a_completion_that_cannot_be_recorded_can_be_replaced(bench):
    bench.record(1, INVOKE, 0)
    with pytest.raises((ValueError, TypeError, OverflowError)):
        bench.record(2, OK, 0, 1j)
    bench.record(2, INFO, 0)
    assert bench.write(3) == [(1, INVOKE, 0), (2, INFO, 0)]


def test_a_full_disk_is_reported_with_the_next_operation_and_at_the_end(bench):
    bench.record(1, INFO, NEMESIS)
    bench.recorder._history.close()
    bench.write(2)
    with pytest.raises(EnvironmentFailure, match="cannot record"):
        bench.record(3, INFO, NEMESIS)
    with pytest.raises(EnvironmentFailure, match="cannot record"):
        bench.sequencer.finish()


def test_an_operation_that_is_reported_too_late_ends_the_run(bench):
    bench.record(5, INFO, NEMESIS)
    bench.write(6)
    bench.record(3, INFO, NEMESIS)
    bench.write(7)
    with pytest.raises(RuntimeError, match="2 ns too late"):
        bench.record(8, INFO, NEMESIS)
    assert bench.written == [(5, INFO, NEMESIS)]
