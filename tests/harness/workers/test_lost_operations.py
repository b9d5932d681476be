"""However the operations of client processes end, the history has each one that started, exactly once."""

import asyncio
import contextlib
import os
import random
import signal
from collections import Counter

import pytest

from quorumquake.harness.core.interfaces import PENDING
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.workers.pool import WorkerPool
from tests.harness.workers import test_worker_pool
from tests.harness.workers.badly_behaved import Logging

CONCURRENCY = 5
MOST = 20_000  # operations; then a test stops waiting for its event


pytestmark = pytest.mark.usefixtures("patient")


class Ready:
    """Has an operation for every thread until it is enough: a random one of ``kinds`` with a unique number."""

    def __init__(self, path, kinds, is_enough):
        self._path = str(path)
        self._kinds = kinds
        self._is_enough = is_enough
        self._random = random.Random(0)
        self._given = 0
        self.ended = Counter()  # by name and type, and by the word of the error

    def is_over(self):
        return self._is_enough(self.ended) or self._given > MOST

    def next(self, ctx):
        if self.is_over():
            return None
        free = [thread for thread in ctx.free if thread != NEMESIS]
        if not free:
            return PENDING
        self._given += 1
        [f] = self._random.choices(list(self._kinds), list(self._kinds.values()))
        value = {"number": self._given, "path": self._path, "ms": self._random.choice((0, 0, 1, 5, 30))}
        return Op(-1, ctx.time, ctx.processes[free[0]], INVOKE, f, value)

    def update(self, op):
        if op.type != INVOKE:
            self.ended.update([(op.f, op.type), op.error_word])


def run(folder, kinds, is_enough, *, kill_every_s=0.0, deadline_ns=30 * SECOND, should_stop=lambda: False):
    """Run until ``is_enough`` holds for those that ended, and kill client processes at random. Return the history."""
    generator = Ready(folder / "begun", kinds, is_enough)

    async def kill(pool: WorkerPool) -> None:
        drawn, served = random.Random(1), 0
        while not generator.is_over():
            await asyncio.sleep(drawn.uniform(0, 2 * kill_every_s))
            if generator.ended["log", OK] > served and (victims := test_worker_pool.pids(pool)):
                served = generator.ended["log", OK]  # a slow machine gets work done between two kills
                with contextlib.suppress(ProcessLookupError):
                    os.kill(drawn.choice(victims), signal.SIGKILL)

    _, ops = test_worker_pool.run(
        folder,
        generator,
        CONCURRENCY,
        workload=Logging,
        deadline_ns=deadline_ns,
        during=kill if kill_every_s else None,
        should_stop=should_stop,
    )
    assert_the_truth(ops, begun_in(folder))
    return ops


def begun_in(folder):
    return (folder / "begun").read_text().split() if (folder / "begun").exists() else []


def assert_the_truth(ops: list[Op], begun: list[str]) -> None:
    invoked = Counter(op.value["number"] for op in ops if op.type == INVOKE)
    assert max(invoked.values()) == 1
    assert max(Counter(begun).values()) == 1
    assert set(map(int, begun)) <= set(invoked), "something was done of which the history says nothing"
    numbers = {op.index: op.value["number"] for op in ops}
    not_begun = set(numbers.values()) - set(map(int, begun))
    for op in ops:
        if numbers[op.index] in not_begun and op.type != INVOKE:
            assert op.type in {FAIL, INFO}
    open_: dict[int | str, Op] = {}
    retired = set()
    for op in ops:
        assert op.process not in retired
        if op.type == INVOKE:
            assert op.process not in open_
            open_[op.process] = op
        else:
            assert open_.pop(op.process).value["number"] == op.value["number"]
            if op.type == INFO:
                retired.add(op.process)


@pytest.mark.long
@pytest.mark.parametrize("f", ["log_and_block", "log_and_hold"])
def test_other_operations_go_on_however_one_ends(tmp_path, f):
    def is_enough(ended):
        return ended[f, INFO] + ended[f, FAIL] >= 2 and ended["log", OK] > 90

    ops = run(tmp_path, {"log": 30, f: 1}, is_enough, deadline_ns=300 * MILLISECOND)
    assert any(op.f == f and op.type in {INFO, FAIL} for op in ops)
    assert any(op.f == "log" and op.type == OK for op in ops)


@pytest.mark.long
def test_all_operations_of_a_killed_client_process_are_recorded(tmp_path):
    kinds = {"log": 60, "log_and_leave": 1, "log_and_refuse": 5}
    ops = run(tmp_path, kinds, lambda ended: ended["worker-died"] > 20 and ended["log", OK] > 20, kill_every_s=0.08)
    ends = Counter(str(op.error_word) for op in ops if op.type == INFO)
    assert ends["worker-died"] > 20, ends


@pytest.mark.long
def test_a_completion_that_cannot_be_recorded_retires_the_process(tmp_path):
    kinds = {"log": 1, "log_and_far_too_long": 1}
    ops = run(tmp_path, kinds, lambda ended: ended["unrecordable"])
    assert any(op.error_word == "unrecordable" for op in ops)


@pytest.mark.long
def test_cancelled_operations_are_not_confused_with_the_next_ones(tmp_path):
    def all_hold():
        return len(begun_in(tmp_path)) >= CONCURRENCY

    ops = run(tmp_path, {"log_and_hold": 1}, lambda _: False, should_stop=all_hold)
    ends = [op for op in ops if op.type != INVOKE and str(op.value["number"]) in begun_in(tmp_path)]
    assert len(ends) >= CONCURRENCY
    assert {(op.type, op.error_word) for op in ends} == {(INFO, "cancelled")}
