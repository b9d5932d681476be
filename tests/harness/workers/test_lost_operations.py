"""However the operations of client processes end, the history has each one that started, exactly once."""

import asyncio
import contextlib
import os
import random
import signal
import time
from collections import Counter
from pathlib import Path

import pytest

from quorumquake.harness.core import generators as gen
from quorumquake.harness.core.interfaces import PENDING
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.workers import pool as worker_pool
from quorumquake.harness.workers.pool import WorkerPool
from tests.harness.workers import test_worker_pool
from tests.harness.workers.badly_behaved import Logging

CONCURRENCY = 5


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(worker_pool, "MARGIN_S", 0.4)


class Ready:
    """Always has an operation for every thread: a random one of ``kinds`` with a unique number."""

    def __init__(self, path: Path, kinds: dict[str, int], seed: int = 0) -> None:
        self._path = str(path)
        self._kinds = kinds
        self._random = random.Random(seed)
        self._given = 0

    def next(self, ctx):
        free = [thread for thread in ctx.free if thread != NEMESIS]
        if not free:
            return PENDING
        self._given += 1
        [f] = self._random.choices(list(self._kinds), list(self._kinds.values()))
        value = {"number": self._given, "path": self._path, "ms": self._random.choice((0, 0, 1, 5, 30))}
        return Op(-1, ctx.time, ctx.processes[free[0]], INVOKE, f, value)

    def update(self, op):
        pass


def run(
    folder: Path,
    kinds: dict[str, int],
    seconds: float,
    *,
    kill_every_s: float = 0.0,
    deadline_ns: int = 300 * MILLISECOND,
    stop_after_s: float = 60.0,
) -> list[Op]:
    """Run for some seconds and kill client processes at random. Return the history."""
    began = time.monotonic()

    async def kill(pool: WorkerPool) -> None:
        drawn = random.Random(1)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            await asyncio.sleep(drawn.uniform(0, 2 * kill_every_s))
            if victims := test_worker_pool.pids(pool):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(drawn.choice(victims), signal.SIGKILL)

    _, ops = test_worker_pool.run(
        folder,
        gen.time_limit(Ready(folder / "begun", kinds), round(seconds * SECOND)),
        CONCURRENCY,
        workload=Logging,
        deadline_ns=deadline_ns,
        during=kill if kill_every_s else None,
        should_stop=lambda: time.monotonic() > began + stop_after_s,
    )
    assert_the_truth(ops, (folder / "begun").read_text().split())
    return ops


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
@pytest.mark.parametrize("f", ["log_and_leave", "log_and_block", "log_and_hold", "log_and_refuse", "log_and_too_much"])
def test_other_operations_go_on_however_one_ends(tmp_path, f):
    ops = run(tmp_path, {"log": 60, f: 1}, 3)
    assert any(op.f == f and op.type in {INFO, FAIL} for op in ops)
    assert any(op.f == "log" and op.type == OK for op in ops)


@pytest.mark.long
def test_all_operations_of_a_killed_client_process_are_recorded(tmp_path):
    ops = run(tmp_path, {"log": 60, "log_and_leave": 1, "log_and_refuse": 5}, 5, kill_every_s=0.08)
    ends = Counter(str(op.error_word) for op in ops if op.type == INFO)
    assert ends["worker-died"] > 20, ends


@pytest.mark.long
def test_a_completion_that_cannot_be_recorded_retires_the_process(tmp_path):
    # With this seed, one of the first operations is too long. These always begin, and have 30 s to end.
    ops = run(tmp_path, {"log": 1, "log_and_far_too_long": 1}, 1, deadline_ns=30 * SECOND)
    assert any(op.error_word == "unrecordable" for op in ops)


@pytest.mark.long
def test_cancelled_operations_are_not_confused_with_the_next_ones(tmp_path):
    ops = run(tmp_path, {"log_and_hold": 1}, 60, deadline_ns=30 * SECOND, stop_after_s=0.5)
    ends = [op for op in ops if op.type != INVOKE and op.value["number"] in begun_numbers(tmp_path)]
    assert len(ends) >= CONCURRENCY
    assert {(op.type, op.error_word) for op in ends} == {(INFO, "cancelled")}


def begun_numbers(folder: Path) -> set[int]:
    return set(map(int, (folder / "begun").read_text().split()))
