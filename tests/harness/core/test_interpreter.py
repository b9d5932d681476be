"""The interpreter in virtual and real time, with badly behaved clients."""

import asyncio
import gc
import tracemalloc
from collections.abc import Callable

import pytest

from quorumquake.harness.core import generators as gen
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import PENDING
from quorumquake.harness.core.interpreter import Outcome, interpret
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND, RealClock
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.history import History
from tests.harness.history.histories import assert_complete


class Definite(Exception):
    definite = True
    word = "write-conflict"


class Panic(BaseException):
    """As the Rust client's panics: no Exception."""


class Bench:
    """A run whose clients do what a function says."""

    def __init__(self, behave, *, nemesis=None, loop: VirtualLoop | None = None) -> None:
        self.behave = behave
        self.nemesis = nemesis
        self.loop = loop
        self.clock = loop or RealClock()
        self.history: list[Op] = []
        self.opened: list[int] = []
        self.closed: list[int] = []
        self.refuse_to_open = lambda process: False

    def record(self, op: Op) -> Op:
        op.index = len(self.history)
        self.history.append(op.replace())
        return op

    async def open_client(self, process: int):
        if self.refuse_to_open(process):
            raise ConnectionError("no route")
        self.opened.append(process)
        return Scripted(self, process)

    async def interpret(self, generator, **changes) -> Outcome:
        arguments = {
            "clock": self.clock,
            "generator": generator,
            "open_client": self.open_client,
            "nemesis": self.nemesis and Scripted(self, NEMESIS),
            "concurrency": 3,
            "record": self.record,
            "streams": Streams(1),
            "deadline_ns": 10 * SECOND,
        }
        return await interpret(**{**arguments, **changes})

    def run(self, generator, **changes) -> Outcome:
        if self.loop is not None:
            return self.loop.run_until_complete(self.interpret(generator, **changes))
        return asyncio.run(self.interpret(generator, **changes))

    def completions(self) -> list[Op]:
        return [op for op in self.history if op.type != INVOKE and op.process != NEMESIS]

    def assert_complete(self) -> None:
        assert_complete(self.history)


class Scripted:
    def __init__(self, bench: Bench, process: int | str) -> None:
        self.bench = bench
        self.process = process

    async def invoke(self, op: Op) -> Op:
        behave = self.bench.nemesis if self.process == NEMESIS else self.bench.behave
        return await behave(self.bench, op)

    async def close(self) -> None:
        self.bench.closed.append(self.process)


def virtual(behave, **changes) -> Bench:
    return Bench(behave, loop=VirtualLoop(), **changes)


def takes(ns: int, kind: str = OK):
    async def behave(bench: Bench, op: Op) -> Op:
        await bench.clock.sleep_until(bench.clock.now() + ns)
        return op.replace(type=kind)

    return behave


def reads(count: int):
    return gen.clients(gen.limit(gen.repeat("read"), count))


@pytest.fixture(params=["virtual", "real"])
def make(request) -> Callable[..., Bench]:
    return virtual if request.param == "virtual" else Bench


def test_operations_are_recorded_in_order_and_clients_closed(make):
    bench = make(takes(MILLISECOND), nemesis=takes(2 * MILLISECOND, INFO))
    outcome = bench.run(gen.any_of(reads(50), gen.on_nemesis(gen.limit(gen.repeat("kill"), 3))))
    bench.assert_complete()
    assert (outcome.operations, outcome.ok, outcome.nemesis, outcome.interrupted) == (50, 50, 3, False)
    assert sorted(bench.opened) == sorted(bench.closed) == [0, 1, 2]
    assert outcome.ended >= bench.history[-1].time
    assert max(sum(op.type == INVOKE or -1 for op in bench.history[:n] if op.f == "read") for n in range(100)) == 3


def test_the_invocation_is_recorded_before_the_client_is_called():
    async def behave(bench: Bench, op: Op) -> Op:
        assert bench.history[op.index] == op
        return op.replace(type=OK)

    assert virtual(behave).run(reads(5)).ok == 5


@pytest.mark.parametrize(
    ("error", "kind", "recorded"),
    [
        (Definite("key 3"), FAIL, ["write-conflict", "key 3"]),
        (ValueError("odd"), INFO, ["ValueError", "odd"]),
        (ValueError(), INFO, ["ValueError"]),
        (TimeoutError("its own"), INFO, "timeout"),
        (Panic("unwrap on None"), INFO, ["Panic", "unwrap on None"]),
        (asyncio.CancelledError(), INFO, "cancelled"),
    ],
)
def test_only_definite_errors_are_fail(make, error, kind, recorded):
    async def behave(bench: Bench, op: Op) -> Op:
        await asyncio.sleep(0)
        raise error

    bench = make(behave)
    bench.run(reads(4))
    bench.assert_complete()
    assert [(op.type, op.error) for op in bench.completions()] == [(kind, recorded)] * 4


def test_after_info_a_new_process_gets_a_new_client():
    bench = virtual(takes(SECOND, INFO))
    bench.run(gen.clients(gen.limit(gen.repeat("read"), 7)), concurrency=2)
    bench.assert_complete()
    assert bench.opened == [0, 1, 2, 3, 4, 5, 6]
    assert bench.closed == bench.opened


def test_an_operation_past_its_deadline_is_a_timeout(make):
    bench = make(takes(3600 * SECOND))
    outcome = bench.run(reads(3), deadline_ns=50 * MILLISECOND)
    bench.assert_complete()
    assert [(op.type, op.error) for op in bench.completions()] == [(INFO, "timeout")] * 3
    assert outcome.info == 3
    if bench.loop is not None:
        assert bench.history[-1].time == 50 * MILLISECOND


def test_the_nemesis_has_no_deadline_and_is_never_retired():
    bench = virtual(takes(SECOND), nemesis=takes(100 * SECOND, OK))
    bench.run(gen.on_nemesis(gen.limit(gen.repeat("kill"), 2)))
    assert [(op.process, op.type, op.time) for op in bench.history] == [
        (NEMESIS, INFO, time * SECOND) for time in (0, 100, 100, 200)
    ]


def test_the_nemesis_can_carry_out_several_operations_at_a_time():
    """A slow operation does not delay the others. The history shows which completion belongs to which invocation."""

    async def nemesis(bench: Bench, op: Op) -> Op:
        await bench.clock.sleep_until(bench.clock.now() + (100 if op.f == "slow" else 1) * SECOND)
        return op

    def fault(f: str) -> Op:
        return Op(0, 0, NEMESIS, INFO, f)

    bench = virtual(takes(SECOND), nemesis=nemesis)
    schedule = [(SECOND, fault("slow")), (2 * SECOND, fault("a")), (2 * SECOND, fault("b")), (4 * SECOND, fault("a"))]
    bench.run(gen.phases(gen.on_nemesis(gen.at_times(schedule)), reads(1)), nemesis_threads=3)
    assert [(op.time // SECOND, op.process, op.f) for op in bench.history] == [
        (1, NEMESIS, "slow"),
        *((2, NEMESIS, f) for f in "ab"),
        *((3, NEMESIS, f) for f in "ab"),
        (4, NEMESIS, "a"),
        (5, NEMESIS, "a"),
        (101, NEMESIS, "slow"),
        (101, 0, "read"),
        (102, 0, "read"),
    ]
    assert History.from_ops(bench.history).pair.tolist() == [7, 3, 4, 1, 2, 6, 5, 0, 9, 8]


def test_an_error_of_the_nemesis_is_in_its_completion():
    async def fails(bench: Bench, op: Op) -> Op:
        raise Definite("docker is gone")

    bench = virtual(takes(SECOND), nemesis=fails)
    bench.run(gen.on_nemesis(gen.limit(gen.repeat("kill", {"id": 1}), 1)))
    assert bench.history[1].error == ["write-conflict", "docker is gone"]
    assert (bench.history[1].type, bench.history[1].value) == (INFO, {"id": 1})


def test_an_operation_without_a_client_is_fail():
    bench = virtual(takes(MILLISECOND))
    bench.refuse_to_open = lambda process: bench.clock.now() < SECOND
    bench.run(gen.clients(gen.time_limit(gen.repeat("read"), 2 * SECOND)))
    bench.assert_complete()
    early = [op for op in bench.completions() if op.time <= SECOND]
    assert {(op.type, str(op.error)) for op in early} == {(FAIL, "['no-client', 'ConnectionError', 'no route']")}
    assert 10 <= len(early) <= 40
    assert bench.opened == [0, 1, 2]


def test_partial_results_of_a_client_are_kept():
    class Keeper(Scripted):
        def partial(self, op: Op):
            return {**op.value, "read": [7]}

    bench = virtual(takes(60 * SECOND))

    async def open_keeper(process: int) -> Keeper:
        return Keeper(bench, process)

    bench.run(gen.clients(gen.limit(gen.repeat("read", {"id": 1}), 1)), open_client=open_keeper)
    assert bench.history[1].value == {"id": 1, "read": [7]}
    assert bench.history[0].value == {"id": 1}


@pytest.mark.parametrize(
    "answer",
    [
        lambda op: None,
        lambda op: op.replace(type=INVOKE),
        lambda op: op.replace(type=OK, process=op.process + 1),
        lambda op: op.replace(type=OK, f="other"),
    ],
)
def test_a_wrong_completion_is_info(answer):
    async def behave(bench: Bench, op: Op) -> Op:
        return answer(op)

    bench = virtual(behave)
    bench.run(reads(2))
    bench.assert_complete()
    assert [op.type for op in bench.completions()] == [INFO, INFO]


def test_a_completion_that_cannot_be_recorded_is_info():
    bench = virtual(takes(MILLISECOND))

    def record(op: Op) -> Op:
        if op.type == OK and op.process == 1:
            raise ValueError("a number is beyond 64 bits")
        return bench.record(op)

    bench.run(reads(9), record=record)
    bench.assert_complete()
    refused = [op for op in bench.completions() if op.type == INFO]
    assert [(op.process, op.error) for op in refused] == [
        (1, ["unrecordable", "ValueError", "a number is beyond 64 bits"])
    ]
    assert 4 in {op.process for op in bench.history}


def test_stopping_waits_briefly_and_then_cancels_operations():
    async def behave(bench: Bench, op: Op) -> Op:
        await asyncio.sleep(0.3 if op.process == 0 else 3600)
        return op.replace(type=OK)

    bench = virtual(behave)
    outcome = bench.run(reads(100), should_stop=lambda: bench.clock.now() >= 100 * MILLISECOND)
    bench.assert_complete()
    assert outcome.interrupted
    ends = [(op.type, op.error, op.time // SECOND) for op in bench.completions()]
    assert ends == [(OK, None, 0), (INFO, "cancelled", 1), (INFO, "cancelled", 1)]
    assert sorted(bench.closed) == [0, 1, 2]


def test_a_client_that_ignores_cancellation_is_abandoned():
    async def behave(bench: Bench, op: Op) -> Op:
        until = bench.clock.now() + 500 * SECOND
        while bench.clock.now() < until:
            try:
                await bench.clock.sleep_until(until)
            except asyncio.CancelledError:
                continue
        return op.replace(type=OK)

    bench = virtual(behave)
    outcome = bench.run(reads(9), should_stop=lambda: bench.clock.now() >= SECOND)
    bench.assert_complete()
    assert {(op.type, op.error) for op in bench.completions()} == {(INFO, "cancelled")}
    assert outcome.ended < 10 * SECOND
    assert len(bench.history) == 6


def test_an_error_of_the_generator_ends_the_run_after_open_operations(make):
    def broken(ctx):
        if len(bench.history) >= 9:
            raise ZeroDivisionError("planted")
        return gen.fill(ctx, "read")

    bench = make(takes(7 * MILLISECOND))
    with pytest.raises(ZeroDivisionError, match="planted"):
        bench.run(gen.clients(gen.each(broken)))
    bench.assert_complete()
    assert len(bench.history) >= 9
    assert sorted(bench.closed) == [0, 1, 2]


def test_an_error_of_an_observer_or_update_ends_the_run():
    def observe(op: Op) -> None:
        if op.index == 10:
            raise ZeroDivisionError

    bench = virtual(takes(MILLISECOND))
    with pytest.raises(ZeroDivisionError):
        bench.run(reads(100), observe=observe)
    bench.assert_complete()
    assert 10 < len(bench.history) < 20


def test_the_run_ends_when_the_history_cannot_be_written():
    bench = virtual(takes(MILLISECOND))

    def record(op: Op) -> Op:
        if len(bench.history) == 9:
            raise EnvironmentFailure("the disk is full")
        return bench.record(op)

    with pytest.raises(EnvironmentFailure, match="the disk is full"):
        bench.run(reads(100), record=record)
    assert len(bench.history) == 9
    assert bench.clock.now() < SECOND


def test_a_cancelled_run_completes_open_operations(make):
    bench = make(takes(3600 * SECOND))

    async def main() -> None:
        task = asyncio.ensure_future(bench.interpret(reads(9)))
        while len(bench.history) < 3:  # noqa: ASYNC110 (the history has no event)
            await asyncio.sleep(0.001)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    (bench.loop.run_until_complete if bench.loop else asyncio.run)(main())
    bench.assert_complete()
    assert {(op.type, op.error) for op in bench.completions()} == {(INFO, "cancelled")}


def test_a_generator_that_waits_for_nothing_is_found_out():
    with pytest.raises(RuntimeError, match="it would wait forever"):
        virtual(takes(SECOND)).run(gen.each(lambda ctx: PENDING))
    with pytest.raises(RuntimeError, match="not free"):
        virtual(takes(SECOND)).run(gen.each(lambda ctx: Op(0, ctx.time, 7, INVOKE, "read")))
    with pytest.raises(RuntimeError, match="not free"):
        virtual(takes(SECOND)).run(gen.on_nemesis(gen.each(lambda ctx: Op(0, ctx.time, NEMESIS, INFO, "kill"))))


def test_the_generator_is_asked_at_the_time_it_named():
    asked: list[int] = []

    def make(ctx):
        asked.append(ctx.time)
        return None if ctx.time >= 5 * SECOND else gen.later(ctx, ctx.time + SECOND)

    bench = virtual(takes(SECOND))
    outcome = bench.run(gen.each(make))
    assert asked == [second * SECOND for second in range(6)]
    assert outcome.ended == 5 * SECOND


@pytest.mark.long
def test_memory_does_not_grow_with_the_history():
    count = 0

    def record(op: Op) -> Op:
        nonlocal count
        op.index = count
        count += 1
        return op

    def grown(operations: int) -> int:
        bench = virtual(takes(MILLISECOND))
        gc.collect()
        tracemalloc.start()
        try:
            bench.run(gen.clients(gen.limit(gen.repeat("read"), operations)), record=record, deadline_ns=SECOND)
            gc.collect()
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    grown(100)
    assert grown(12_000) < 1.5 * grown(3_000)
