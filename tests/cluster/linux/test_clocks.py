"""Clocks of real processes, skewed from outside."""

import asyncio
import contextlib
import itertools
import os
import platform
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.linux.clock import change as changing
from quorumquake.cluster.linux.clock import clocks as module
from quorumquake.cluster.linux.clock import ptrace, ptrace_stop, tracer
from quorumquake.cluster.linux.clock.change import Observation, Sample, change_clocks, has_true_clocks
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.clock.ptrace_stop import StoppedProcess
from quorumquake.cluster.linux.clock.vdso import (
    CLOCKS,
    MONOTONIC_CLOCKS,
    TRUE,
    WALL_CLOCKS,
    ClockRow,
    ClockSettings,
    our_vdso,
    vdso_address,
)
from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.linux.clock_child import CPU_CLOCKS, Child
from tests.support.needs import in_time_namespace
from tests.support.properties import examples

HOUR = 3600 * SECOND
NO_PROCESS = 2**22 + 1  # larger than any pid


def change(pid, update):
    """Change clocks in a thread that ends afterwards."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(change_clocks, pid, update).result()


def change_forever(pid):
    for offset_ns in itertools.count():
        change(pid, lambda *_, offset_ns=offset_ns: TRUE.with_wall(offset_ns))


def image_of(pid):
    with Path(f"/proc/{pid}/mem").open("rb") as memory:
        memory.seek(vdso_address(pid))
        return memory.read(len(our_vdso().image))


def about(ms, evidence):
    """The process reads its clocks once while it stands still, and may lose the processor during that reading."""
    return pytest.approx(ms, abs=0.001 + evidence.measured["stood_still_ms"])


def expected(wall_ms=0.0, monotonic_ms=0.0):
    return {**dict.fromkeys(WALL_CLOCKS, wall_ms), **dict.fromkeys(MONOTONIC_CLOCKS, monotonic_ms)}


@pytest.mark.parametrize("offset_ns", [60 * SECOND, -100 * MILLISECOND, -HOUR - 1])
def test_a_wall_clock_is_skewed_and_corrected(child, offset_ns):
    there = asyncio.run(ProcessClocks().skew(child.pid, offset_ns))
    assert child.offsets_ms() == expected(wall_ms=round(offset_ns / 1e6, 1))
    assert {clock: abs(off) < 1 for clock, off in child.offsets_ms(CPU_CLOCKS).items()} == dict.fromkeys(
        CPU_CLOCKS, True
    )
    before, said, after = child.ask("gettimeofday()")
    assert before + offset_ns - 1000 < said <= after + offset_ns
    low, said, stored, high = child.ask("seconds()")
    assert said == stored
    assert low + offset_ns // SECOND <= said <= high + offset_ns // SECOND + 1
    assert there.verified
    assert there.measured["stood_still_ms"] > 0
    asked = round(offset_ns / 1e6, 3)
    assert there.measured == {
        "asked_ms": asked,
        "wall_before_ms": about(0, there),
        "wall_ms": about(asked, there),
        "monotonic_before_ms": about(0, there),
        "monotonic_ms": about(0, there),
        "stood_still_ms": there.measured["stood_still_ms"],
    }
    assert image_of(child.pid) != our_vdso().image

    gone = asyncio.run(ProcessClocks().skew(child.pid, 0))  # another object needs no memory of the skew
    assert gone.verified
    assert gone.measured["wall_before_ms"] == about(asked, gone)
    assert child.offsets_ms() == expected()
    assert image_of(child.pid) == our_vdso().image


def test_steps_of_monotonic_clocks_add_up(child):
    async def main():
        some = ProcessClocks()
        await some.skew(child.pid, HOUR)
        for step, total in ((-5, -5), (7, 2), (-1, 1), (-1, 0)):
            evidence = await some.step_monotonic(child.pid, step * SECOND)
            assert evidence.verified
            assert evidence.measured["monotonic_ms"] == about(total * 1000, evidence)
            assert child.offsets_ms() == expected(3_600_000, total * 1000)
            assert some.needs_restart(child.pid) == (total > 0)
        await some.step_monotonic(child.pid, SECOND)
        assert some.needs_restart(child.pid)
        some.forget(child.pid)
        assert not some.needs_restart(child.pid)

    asyncio.run(main())


@pytest.mark.servers
def test_a_drift_is_verified_and_ends_without_a_step(child):
    ppm = -20_000

    async def main():
        some = ProcessClocks()
        drifting = await some.drift(child.pid, ppm)
        assert drifting.verified, drifting
        assert drifting.measured["wall_ppm"] == pytest.approx(ppm, abs=abs(ppm) / 4)
        await asyncio.sleep(1.5)  # so that the return takes longer than the measurement, even if that is repeated
        ended = await some.drift(child.pid, 0)
        assert ended.verified, ended
        assert ended.measured["wall_ms"] == about(0, ended)
        remaining = ended.measured["monotonic_ms"]
        assert remaining < -1
        assert remaining == about(ended.measured["monotonic_before_ms"], ended)
        assert not some.needs_restart(child.pid)
        assert image_of(child.pid) != our_vdso().image
        await asyncio.sleep(ended.measured["monotonic_true_in_s"] + 0.2)
        assert child.offsets_ms() == expected()  # without another change
        assert (await some.look(child.pid)).verified
        assert image_of(child.pid) == our_vdso().image

    asyncio.run(main())


ROWS = st.builds(
    ClockRow,
    offset_ns=st.integers(-100 * 365 * 24 * HOUR, 100 * 365 * 24 * HOUR),
    since_ns=st.integers(0, 2 * 10**18),
    ppm=st.integers(-500_000, 500_000),
    limit_ns=st.integers(0, 2**63 - 1) | st.sampled_from([0, 1, SECOND]),
)


@pytest.fixture(scope="module")
def shared_child(_clocks_work):
    started = Child()
    yield started
    started.end()


@given(st.lists(ROWS, min_size=3, max_size=3))
@settings(max_examples=examples(150), deadline=None)
def test_the_code_computes_the_same_readings_as_python(shared_child, rows):
    """Only wall clocks may show negative times. A coarse clock stands still, so its reading is known exactly."""
    wanted = list(TRUE.rows)
    for clock, row in zip(WALL_CLOCKS, rows, strict=True):
        wanted[clock] = row
    clocks = ClockSettings(tuple(wanted), wall_ns=1)
    done = change(shared_child.pid, lambda *_: clocks)
    assert done.after.consistent
    sample = done.after.samples[5]
    if sample.before_ns == sample.after_ns:
        assert sample.reading_ns == wanted[5].reading(sample.before_ns)


@pytest.mark.parametrize("wrong", [-1, 1])
@pytest.mark.parametrize("clock", CLOCKS)
def test_an_error_of_one_nanosecond_is_detected(clock, wrong):
    clocks = TRUE.with_wall(HOUR).with_step(SECOND)
    samples = {number: Sample(10**18, clocks.rows[number].reading(10**18), 10**18) for number in CLOCKS}
    assert Observation(clocks, samples).consistent
    off = msgspec.structs.replace(samples[clock], reading_ns=samples[clock].reading_ns + wrong)
    assert not Observation(clocks, {**samples, clock: off}).consistent


def test_a_wrong_patch_is_detected(child, monkeypatch):
    original = changing.patch
    monkeypatch.setattr(changing, "patch", lambda wanted: original(wanted.with_wall(wanted.wall_ns + 1000)))
    assert not asyncio.run(ProcessClocks().skew(child.pid, HOUR)).verified


def test_a_missing_drift_is_detected(child, monkeypatch):
    monkeypatch.setattr(ClockSettings, "with_rate", lambda clocks, ppm, _: clocks.with_wall(ppm))
    assert not asyncio.run(ProcessClocks().drift(child.pid, 20_000)).verified


def test_impossible_changes_are_errors(child):
    some = ProcessClocks()
    for asked, error, words in (
        (some.drift(child.pid, 500_001), UsageError, "limited to 500000 ppm"),
        (some.skew(child.pid, 11 * 365 * 24 * HOUR), UsageError, "limited to ten years"),
        (some.step_monotonic(child.pid, -5 * 365 * 24 * HOUR), EnvironmentFailure, "this machine is up for"),
        (some.skew(NO_PROCESS, 0), ProcessEnded, f"process {NO_PROCESS} has ended"),
        (some.skew(2, 0), EnvironmentFailure, "process 2 "),  # a thread of the kernel, or another user's process
    ):
        with pytest.raises(error, match=words):
            asyncio.run(asked)
    assert image_of(child.pid) == our_vdso().image
    assert child.offsets_ms() == expected()


def test_a_zombie_has_ended(child):
    os.kill(child.pid, signal.SIGKILL)
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)  # still a zombie
    with pytest.raises(ProcessEnded, match=f"process {child.pid} has ended"):
        asyncio.run(ProcessClocks().skew(child.pid, SECOND))


def test_a_process_under_a_debugger_is_refused(child):
    held, done = threading.Event(), threading.Event()

    def debug():
        with StoppedProcess(child.pid, 0, 0):
            held.set()
            done.wait()

    debugger = threading.Thread(target=debug)
    debugger.start()
    held.wait()
    try:
        with pytest.raises(EnvironmentFailure, match=rf"process {child.pid} cannot be stopped: process \d+ traces it"):
            change(child.pid, lambda *_: TRUE.with_wall(SECOND))
    finally:
        done.set()
        debugger.join()
    assert child.offsets_ms() == expected()


def test_a_vdso_that_others_have_changed_is_refused(child):
    at = vdso_address(child.pid) + our_vdso().free
    with Path(f"/proc/{child.pid}/mem").open("r+b", buffering=0) as memory:
        memory.seek(at)
        memory.write(b"mine")
    theirs = image_of(child.pid)
    with pytest.raises(EnvironmentFailure, match="is not the kernel's"):
        asyncio.run(ProcessClocks().skew(child.pid, SECOND))
    assert image_of(child.pid) == theirs
    assert child.offsets_ms() == expected()


def test_the_capability_gives_the_reason(monkeypatch):
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    assert "only on Linux on x86-64" in ProcessClocks().capability().reason
    monkeypatch.undo()
    small = msgspec.structs.replace(our_vdso(), free=len(our_vdso().image) - 16)
    monkeypatch.setattr(module, "our_vdso", lambda: small)
    assert "has 16 unused bytes" in ProcessClocks().capability().reason


@pytest.mark.usefixtures("_clocks_work")
@pytest.mark.parametrize("level", [0, 1, 2, 3])
def test_only_the_highest_level_of_yama_rules_clock_faults_out(level, tmp_path, monkeypatch):
    (tmp_path / "ptrace_scope").write_text(f"{level}\n")
    monkeypatch.setattr(module, "_YAMA", tmp_path / "ptrace_scope")
    assert ("yama.ptrace_scope" in module.why_no_clocks()) == (level == 3)


@pytest.mark.servers
@pytest.mark.usefixtures("_clocks_work")
def test_a_process_in_a_time_namespace_with_our_offsets_has_all_clock_faults():
    """Since Docker 29.5, each container has such a namespace."""

    async def main():
        some = ProcessClocks()
        assert (await some.skew(child.pid, HOUR)).verified
        assert (await some.step_monotonic(child.pid, SECOND)).verified
        assert child.offsets_ms() == expected(wall_ms=3_600_000, monotonic_ms=1000)
        assert child.ask("asleep(0.05)") >= 0.05  # a wrong deadline would end it at once, or after an hour
        assert (await some.step_monotonic(child.pid, -SECOND)).verified
        assert (await some.skew(child.pid, 0)).verified
        assert has_true_clocks(child.pid)
        for ppm in (20_000, 0):
            assert (await some.drift(child.pid, ppm)).verified

    with Child(*in_time_namespace()) as child:
        assert Path(f"/proc/{child.pid}/ns/time").readlink() != Path("/proc/self/ns/time").readlink()
        asyncio.run(main())


@pytest.mark.long
@pytest.mark.usefixtures("_clocks_work")
@pytest.mark.parametrize("offset", ["--monotonic=5", "--boottime=5"])
def test_a_time_namespace_with_other_offsets_is_refused(offset):
    with Child(*in_time_namespace(offset)) as child:
        with pytest.raises(EnvironmentFailure, match="time namespace"):
            asyncio.run(ProcessClocks().skew(child.pid, HOUR))
        assert has_true_clocks(child.pid)


def test_a_failed_change_is_undone(child, monkeypatch):
    change(child.pid, lambda *_: TRUE.with_wall(HOUR))
    image = image_of(child.pid)
    real = StoppedProcess.call
    calls = []

    def second_fails(stopped, *arguments):
        calls.append(arguments)
        if len(calls) == 2:
            raise EnvironmentFailure("planted")
        return real(stopped, *arguments)

    monkeypatch.setattr(StoppedProcess, "call", second_fails)
    with pytest.raises(EnvironmentFailure, match="planted"):
        change(child.pid, lambda clocks, _: clocks.with_wall(-HOUR).with_step(SECOND))
    assert image_of(child.pid) == image
    assert child.offsets_ms() == expected(wall_ms=3_600_000)


def test_changes_do_not_shorten_a_sleep(child):
    child.send("asleep(0.5)")
    for k in range(20):
        change(child.pid, lambda *_, k=k: TRUE.with_wall(k * SECOND))
        time.sleep(0.01)
    assert child.answer() >= 0.5


def test_a_stopped_process_stays_stopped(child):
    os.kill(child.pid, signal.SIGSTOP)
    while not child.status("State").startswith("T"):
        time.sleep(0.01)
    evidence = asyncio.run(ProcessClocks().skew(child.pid, HOUR))
    assert evidence.verified
    deadline = time.monotonic() + 10  # after ptrace has left, it needs the processor once to stop again
    while child.status("State").startswith("R") and time.monotonic() < deadline:
        time.sleep(0.01)
    assert child.status("State") == "T (stopped)"
    os.kill(child.pid, signal.SIGCONT)
    assert child.offsets_ms() == expected(wall_ms=3_600_000)


def test_a_cancelled_change_leaves_the_process_running(child):
    chance = random.Random(4)

    async def main():
        some = ProcessClocks()
        for k in range(20):
            task = asyncio.create_task(some.skew(child.pid, k * SECOND))
            await asyncio.sleep(chance.random() * 0.004)
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            assert child.status("TracerPid") == "0"
            assert child.status("State")[0] not in "tT"
        await some.skew(child.pid, 0)

    asyncio.run(main())
    assert child.offsets_ms() == expected()
    assert image_of(child.pid) == our_vdso().image


def test_the_memory_of_a_killed_process_is_gone(child):
    low = vdso_address(child.pid)
    memory = os.open(f"/proc/{child.pid}/mem", os.O_RDWR)
    try:
        child.end()
        with pytest.raises(ProcessLookupError):
            ptrace.write_at(memory, b"x", low)
    finally:
        os.close(memory)


@pytest.mark.usefixtures("_clocks_work")
@pytest.mark.long
def test_the_process_may_be_killed_during_a_change():
    chance = random.Random(5)
    for _ in range(6):
        child = Child()
        killer = threading.Timer(chance.random() * 0.02, os.kill, (child.pid, signal.SIGKILL))
        killer.start()
        try:
            with pytest.raises(ProcessEnded):
                change_forever(child.pid)
        finally:
            killer.join()
            child.end()


def test_a_change_does_not_block_the_event_loop(child, monkeypatch):
    async def main():
        loop = asyncio.get_running_loop()

        def change_after_a_turn_of_the_loop(pid, update):
            asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result(60)
            return change_clocks(pid, update)

        monkeypatch.setattr(tracer, "change_clocks", change_after_a_turn_of_the_loop)
        return await ProcessClocks().skew(child.pid, SECOND)

    assert asyncio.run(main()).verified


FREEZER = Path("/sys/fs/cgroup/freezer")


@pytest.fixture
def frozen(child):
    if not (FREEZER / "cgroup.procs").exists():
        pytest.skip("needs the freezer of version 1 of control groups at /sys/fs/cgroup/freezer")
    group = FREEZER / f"quorumquake-test-{child.pid}"
    group.mkdir()
    (group / "cgroup.procs").write_text(str(child.pid))
    (group / "freezer.state").write_text("FROZEN")
    while (group / "freezer.state").read_text().strip() != "FROZEN":
        time.sleep(0.01)
    yield group / "freezer.state"
    (group / "freezer.state").write_text("THAWED")
    child.end()
    group.rmdir()


@pytest.mark.parametrize("noticed", [True, False])
def test_a_frozen_process_is_refused_and_continues_later(child, frozen, noticed, monkeypatch):
    if not noticed:  # it may be frozen just after the check
        monkeypatch.setattr(module, "is_frozen", lambda _: False)
        monkeypatch.setattr(ptrace_stop, "STOP_S", 0.1)
    with pytest.raises(EnvironmentFailure, match="is frozen: its clocks" if noticed else "did not stop within 0.1 s"):
        asyncio.run(ProcessClocks().skew(child.pid, SECOND))
    monkeypatch.undo()
    while child.status("TracerPid") != "0":  # until the kernel has released it
        time.sleep(0.001)
    frozen.write_text("THAWED")
    assert child.offsets_ms() == expected()
    assert asyncio.run(ProcessClocks().skew(child.pid, SECOND)).verified


@pytest.mark.servers
def test_a_thread_that_takes_seconds_to_stop_is_awaited(child, frozen, monkeypatch):
    monkeypatch.setattr(module, "is_frozen", lambda _: False)
    thaw = threading.Timer(2.0, lambda: frozen.write_text("THAWED"))
    thaw.start()
    assert asyncio.run(ProcessClocks().skew(child.pid, SECOND)).verified
    thaw.join()


def test_true_clocks_are_recognised_without_stopping_the_process(child, frozen):
    assert has_true_clocks(child.pid)  # while no thread of it can be stopped
    frozen.write_text("THAWED")
    clocks = ProcessClocks()
    assert asyncio.run(clocks.skew(child.pid, SECOND)).verified
    assert not has_true_clocks(child.pid)
    assert asyncio.run(clocks.skew(child.pid, 0)).verified
    assert has_true_clocks(child.pid)
    child.end()
    with pytest.raises(ProcessEnded):
        has_true_clocks(child.pid)
