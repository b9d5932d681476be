"""Waits for a wall time, while the wall clock is minutes off. test_clock_programs.py measures the lengths of waits."""

import asyncio
import select
import subprocess
import time
from pathlib import Path

import pytest

from quorumquake.cluster.linux.clock import deadlines
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.clock.deadline_code import CODE, CODE_AT, LISTING
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.support.clockprobe.programs import Program
from tests.support.needs import need_program

OFFSET = 300 * SECOND
WAIT = 200 * MILLISECOND
WAITING_CALLS = ("202", "219", "230")  # futex, restart_syscall, clock_nanosleep


@pytest.fixture(params=["condition", "futex", "sleep"])
def waiter(programs, request):
    program = Program(programs("c"), "until", request.param)
    yield program
    program.end()


def skew(program, offset_ns):
    assert asyncio.run(ProcessClocks().skew(program.pid, offset_ns)).verified


def begin_to_wait(program, until_ns):
    assert next_line(program) == "ready"
    program.send(until_ns)
    assert next_line(program) == "waiting"


def next_line(program):
    """Read a line without a buffer; a wait that is longer by the offset gives none."""
    line = b""
    while not line.endswith(b"\n") and select.select([program.process.stdout], [], [], 60)[0]:
        line += program.process.stdout.buffer.raw.read(1) or b"\n"
    return line.decode().strip()


def await_the_kernel(program):
    """Return whether the program has begun its wait in the kernel; False if it has answered before that was seen."""
    while Path(f"/proc/{program.pid}/syscall").read_text().split()[0] not in WAITING_CALLS:
        if select.select([program.process.stdout], [], [], 0.01)[0]:
            return False
    return True


@pytest.mark.long
@pytest.mark.parametrize("offsets", [[OFFSET], [-OFFSET], [OFFSET, 0], [-OFFSET, 0]])
def test_a_wait_ends_when_the_clock_of_its_process_shows_the_deadline(waiter, offsets):
    for offset in offsets:
        skew(waiter, offset)  # the first one may meet the loader, as after a restart
    due = time.time_ns() + WAIT
    begin_to_wait(waiter, due + offsets[-1])
    assert next_line(waiter) == "done"
    assert time.time_ns() >= due


@pytest.mark.long
def test_the_end_of_a_skew_does_not_prolong_a_wait(waiter):
    skew(waiter, OFFSET)
    due = time.time_ns() + SECOND
    begin_to_wait(waiter, due + OFFSET)
    await_the_kernel(waiter)
    skew(waiter, 0)
    assert next_line(waiter) == "done"
    assert time.time_ns() >= due


@pytest.mark.long
def test_a_step_ahead_ends_a_wait_whose_deadline_it_passes(waiter):
    skew(waiter, -OFFSET)
    begin_to_wait(waiter, time.time_ns() - OFFSET // 3)
    assert await_the_kernel(waiter)
    skew(waiter, 0)
    assert next_line(waiter) == "done"


@pytest.mark.servers
@pytest.mark.xdist_group("clock-programs")
@pytest.mark.parametrize(
    ("waiter", "before", "after"), [("condition", OFFSET, 0), ("futex", 0, -OFFSET)], indirect=["waiter"]
)
def test_a_deadline_from_just_before_a_step_back_does_not_last_the_whole_step(waiter, monkeypatch, before, after):
    monkeypatch.setattr(deadlines, "DOUBT_NS", 3 * SECOND)  # the test itself may be late
    skew(waiter, before)
    deadline = time.time_ns() + before + WAIT
    skew(waiter, after)
    begin_to_wait(waiter, deadline)
    assert next_line(waiter) == "done"


def test_the_code_agrees_with_its_assembly(tmp_path):
    need_program("objcopy", "binutils")  # and its assembler
    head = [f"{name}: .zero 8" for name in ("mark", "clock_gettime", "patch", "doubt_from", "doubt_until")]
    code = [line.partition(";")[2] for line in LISTING.splitlines()]
    (tmp_path / "code.s").write_text("\n".join([".intel_syntax noprefix", *head, f".org {CODE_AT}", *code, ""]))
    subprocess.run(["as", "--64", "-o", tmp_path / "code.o", tmp_path / "code.s"], check=True)
    subprocess.run(["objcopy", "-O", "binary", "-j", ".text", tmp_path / "code.o", tmp_path / "code.bin"], check=True)
    assert (tmp_path / "code.bin").read_bytes()[CODE_AT:] == CODE
