"""Client processes that exit, hang, freeze or are killed: the run continues, and no process is left behind."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from quorumquake.harness.core import generators as gen
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interpreter import Outcome, interpret
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.system.aio import until_true
from quorumquake.harness.workers import pool as worker_pool
from quorumquake.harness.workers.connection import WorkerConnection
from quorumquake.harness.workers.pool import WorkerPool
from quorumquake.harness.workers.sequencer import sequenced
from tests.harness.history.histories import assert_complete
from tests.harness.workers.badly_behaved import BadlyBehaved, Refusing, Unprepared
from tests.support.ports import free_port

DEADLINE_NS = 30 * SECOND
SHORT_NS = 100 * MILLISECOND  # for tests that wait for it; it cannot end an operation that awaits nothing


@contextlib.asynccontextmanager
async def pool_of(
    concurrency: int, workload=BadlyBehaved, deadline_ns: int = DEADLINE_NS, **options
) -> AsyncIterator[WorkerPool]:
    pool = WorkerPool(workload({}, "run"), "run", concurrency, deadline_ns, **options)
    try:
        await pool.start((f"127.0.0.1:{free_port()}",))
        yield pool
    finally:
        await pool.close()


def pids(pool: WorkerPool) -> list[int]:
    return [connection.pid for connection in pool._alive() if connection.pid]  # without those that are not ready


def is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def assert_gone(processes: list[int]) -> None:
    deadline = time.monotonic() + 60
    while any(map(is_alive, processes)):
        assert time.monotonic() < deadline, [pid for pid in processes if is_alive(pid)]
        time.sleep(0.01)


def run(
    folder: Path,
    generator,
    concurrency: int = 3,
    *,
    workload=BadlyBehaved,
    deadline_ns: int = DEADLINE_NS,
    during=None,
    **options,
) -> tuple[Outcome, list[Op]]:
    """Run a generator on client processes. Return the outcome and the history."""

    async def main() -> Outcome:
        async with pool_of(concurrency, workload, deadline_ns) as pool:
            known.extend(pids(pool))
            helper = asyncio.create_task(during(pool)) if during else None
            async with sequenced(recorder, pool.complete_until) as record:
                outcome = await interpret(
                    clock=pool.start_clock(),
                    generator=gen.clients(generator),
                    open_client=pool.open_client,
                    nemesis=None,
                    concurrency=concurrency,
                    record=record,
                    streams=Streams(1),
                    deadline_ns=pool.patience_ns,
                    **options,
                )
            known.extend(pids(pool))
            if helper is not None:
                await helper
            return outcome

    known: list[int] = []
    with Recorder(folder / "history.jsonl") as recorder:
        outcome = asyncio.run(main())
    assert_gone(known)
    ops = list(History.load(folder / "history.jsonl").ops())
    assert_complete(ops)
    assert [op.time for op in ops] == sorted(op.time for op in ops)
    return outcome, ops


def script(*steps):
    """Run these operations one after the other."""
    return gen.phases(*(gen.limit(gen.repeat(f, value), 1) for f, value in steps))


def count_in(file: Path) -> int:
    return file.stat().st_size if file.exists() else 0


def ends(ops: list[Op]) -> list[tuple]:
    return [(op.f, op.type, op.error_word) for op in ops if op.type != INVOKE]


@pytest.mark.long
def test_an_operation_has_the_times_of_its_call(tmp_path):
    _, ops = run(tmp_path, gen.limit(gen.repeat("nap", 0.02), 20))
    assert {op.type for op in ops} == {INVOKE, OK}
    assert len({op.process for op in ops}) == 3
    invoked: dict[int, int] = {}
    earliest, latest = [], []  # the origin of the history on the machine's clock, as each call bounds it
    for op in ops:
        if op.type == INVOKE:
            invoked[op.process] = op.time
        else:
            began, ended = op.value
            earliest.append(ended - op.time)
            latest.append(began - invoked[op.process])
    assert max(earliest) <= min(latest)  # with one origin for all processes, each operation spans its call


@pytest.mark.long
def test_errors_have_the_same_outcomes_as_in_the_harness(tmp_path):
    steps = [("conflict", 1), ("panic", 2), ("too_much", 4), ("echo", [None, {"a": "\u2028"}])]
    outcome, ops = run(tmp_path, script(*steps))
    assert ends(ops) == [
        ("conflict", FAIL, "write-conflict"),
        ("panic", INFO, "Panic"),
        ("too_much", INFO, "unrecordable"),
        ("echo", OK, None),
    ]
    assert [op.value for op in ops if op.type != INVOKE] == [1, 2, 4, [None, {"a": "\u2028"}]]
    assert (outcome.ok, outcome.fail, outcome.info) == (1, 1, 2)


@pytest.mark.long
@pytest.mark.usefixtures("patient")
def test_an_operation_that_times_out_keeps_its_partial_result(tmp_path):
    _, ops = run(tmp_path, script(("hold", 3)), deadline_ns=SHORT_NS)
    assert (ends(ops), ops[-1].value) == ([("hold", INFO, "timeout")], {"seen": 3})


@pytest.mark.long
@pytest.mark.parametrize(("f", "word"), [("leave", "worker-died"), ("block", "worker-hung"), ("freeze", "worker-hung")])
@pytest.mark.usefixtures("patient")
def test_a_dead_client_process_is_replaced(tmp_path, f, word):
    steps = [("pid", None), (f, None), ("pid", None), ("pid", None)]
    _, ops = run(tmp_path, script(*steps), concurrency=1, deadline_ns=SHORT_NS)
    assert ends(ops) == [("pid", OK, None), (f, INFO, word), ("pid", OK, None), ("pid", OK, None)]
    before, after, again = (op.value for op in ops if op.f == "pid" and op.type == OK)
    assert before != after == again
    assert [op.process for op in ops] == [0, 0, 0, 0, 1, 1, 1, 1]


@pytest.mark.long
def test_a_dead_client_process_ends_only_its_own_operations(tmp_path):
    async def kill_one(pool: WorkerPool) -> None:
        await until_true(lambda: count_in(tmp_path / "begun") == 6, 60, 0.01)
        os.kill(victim := pids(pool)[0], signal.SIGKILL)
        await until_true(lambda: victim not in pids(pool), 60, 0.01)
        (tmp_path / "go").touch()

    _, ops = run(tmp_path, gen.limit(gen.repeat("wait", str(tmp_path)), 6), concurrency=6, during=kill_one)
    assert {op.process: op.error for op in ops if op.type == INFO} == dict.fromkeys((0, 2, 4), "worker-died")
    assert {op.process for op in ops if op.type == OK} == {1, 3, 5}


@pytest.mark.long
@pytest.mark.usefixtures("patient")
def test_a_stopped_run_keeps_partial_results(tmp_path):
    holding = tmp_path / "holding"
    _, ops = run(tmp_path, gen.repeat("hold", str(holding)), should_stop=holding.exists)
    assert any(op.value == {"seen": str(holding)} for op in ops if op.type == INFO)


@pytest.mark.long
def test_a_client_process_is_killed_in_the_middle_of_a_commit(tmp_path, monkeypatch):
    monkeypatch.setattr(worker_pool, "COMMIT_S", 30)
    monkeypatch.setattr(worker_pool, "GONE_S", 30)
    evidence, began = [], time.monotonic()

    async def kill(pool: WorkerPool) -> None:
        evidence.append(await pool.kill())
        evidence.append(list(pids(pool)))
        (tmp_path / "go").touch()

    _, ops = run(tmp_path, gen.limit(gen.repeat("commit", str(tmp_path)), 12), concurrency=6, during=kill)
    shown, processes = evidence
    assert shown.verified
    killed = [op for op in ops if op.error == "client-killed"]
    assert {op.process for op in killed} == set(shown.measured["open"])
    assert shown.measured["process"] in shown.measured["open"]
    assert 0 <= shown.measured["into_commit_us"] < (time.monotonic() - began) * 1e6
    assert shown.measured["gone"]
    assert shown.measured["pid"] not in processes
    assert {op.type for op in ops if op not in killed} <= {INVOKE, OK}


@pytest.mark.long
def test_a_logical_process_that_outlives_its_client_process_writes_under_new_names(tmp_path):
    steps = [gen.limit(gen.repeat(f, None), count) for f, count in (("suffix", 20), ("leave", 1), ("suffix", 20))]
    _, ops = run(tmp_path, gen.phases(*steps), concurrency=2)
    left = next(op for op in ops if op.f == "leave")
    before, after = ({op.value for op in part if op.type == OK} for part in (ops[: left.index], ops[left.index :]))
    assert len(before) == len(after) == 1
    assert before != after


@pytest.mark.long
def test_without_a_commit_no_process_is_killed(monkeypatch):
    async def main() -> None:
        async with pool_of(3) as pool:
            before = pids(pool)
            evidence = await pool.kill()
            assert not evidence.verified
            assert pids(pool) == before

    monkeypatch.setattr(worker_pool, "COMMIT_S", 0.05)
    asyncio.run(main())


@pytest.mark.long
def test_client_processes_that_do_not_start_are_an_environment_failure(tmp_path):
    async def main() -> None:
        async with pool_of(3, Refusing, log=tmp_path / "clients.log"):
            pass

    with pytest.raises(EnvironmentFailure, match=r"client processes exit .*clients\.log"):
        asyncio.run(main())
    assert "RuntimeError: not here" in (tmp_path / "clients.log").read_text()


@pytest.mark.long
def test_a_mistake_in_the_setup_of_a_workload_names_its_line():
    async def main() -> None:
        async with pool_of(1, Unprepared) as pool:
            await pool.call("setup")

    with pytest.raises(UsageError, match=r"badly_behaved\.py, line \d+, in setup: KeyError: 'accounts'$"):
        asyncio.run(main())


@pytest.mark.long
@pytest.mark.parametrize("f", ["block", "freeze"])
def test_client_processes_end_with_a_killed_harness(f):
    program = f"""
        import asyncio, os, signal
        from quorumquake.harness.core.op import INVOKE, Op
        from tests.harness.workers.test_worker_pool import pids, pool_of

        async def main():
            async with pool_of(4) as pool:
                client = await pool.open_client(0)
                asyncio.create_task(client.invoke(Op(0, 0, 0, INVOKE, {f!r}, 60)))
                await asyncio.sleep(0.1)
                print(*pids(pool), pool._forker._process.pid, flush=True)
                os.kill(os.getpid(), signal.SIGKILL)

        asyncio.run(main())
    """
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(program)], capture_output=True, text=True, check=False, timeout=300
    )
    processes = [int(word) for word in done.stdout.split()]
    assert len(processes) == 3, done.stderr
    assert_gone(processes)


def test_losing_a_connection_does_not_wait_for_the_process():
    async def main() -> list[WorkerConnection]:
        lost: list[WorkerConnection] = []
        owner = SimpleNamespace(on_lost=lost.append)
        ours, theirs = socket.socketpair()
        hung_up = threading.Timer(30, theirs.close)  # else the test would wait for ever, too
        hung_up.start()
        WorkerConnection(cast("Any", owner), ours, {}).lose()
        assert theirs.fileno() >= 0, "it waited for the other end"
        hung_up.cancel()
        theirs.close()
        return lost

    assert [connection.is_lost for connection in asyncio.run(main())] == [True]


@pytest.mark.long
@pytest.mark.usefixtures("patient")
def test_a_paused_harness_does_not_report_timeouts(tmp_path):
    async def stall(_pool: WorkerPool) -> None:
        await until_true(lambda: count_in(tmp_path / "begun") == 3, 60, 0.01)
        (tmp_path / "go").touch()
        deadline = time.monotonic() + 60
        while count_in(tmp_path / "ended") < 3 and time.monotonic() < deadline:
            time.sleep(0.01)  # noqa: ASYNC251 (as a harness that was suspended)
        asyncio.get_running_loop().time = lambda: time.monotonic() + 3600  # it wakes up an hour later

    _, ops = run(tmp_path, gen.limit(gen.repeat("wait", str(tmp_path)), 6), during=stall)
    assert ends(ops) == [("wait", OK, None)] * 6
