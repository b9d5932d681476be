"""Measures how long waits take in a process with skewed clocks; prints the table of README.md.

Run it as root from the top of the repository: ``.venv/bin/python -m tests.support.clockprobe.measure``.
It takes half a minute.
With ``-v`` it prints the true time, the processor time and the time in the run queue of each wait to standard error.

A measurement counts only if it kept its schedule: the step came on time, and the machine did not stall. Otherwise it
is made again with all times doubled, so that the same delay matters half as much. The waits have no say in that.
"""

import asyncio
import contextlib
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.harness.core.time import SECOND
from tests.support.clockprobe.programs import Program, built, can_build

WAIT_MS = 1000
STEP_NS = 2 * SECOND
CASES = {  # the steps before the waits, and the one during them
    "2 s behind": ((-STEP_NS,), None),
    "2 s ahead": ((STEP_NS,), None),
    "true again": ((STEP_NS, -STEP_NS), None),
    "goes 2 s back meanwhile": ((), -STEP_NS),
    "goes 2 s ahead meanwhile": ((), STEP_NS),
}
WALL_FACTOR = 2  # before the waits, the wall clock steps by another amount, so that a mix-up of the two shows
LANGUAGES = {"Go": "go", "C (glibc)": "c", "Rust": "rust"}
STEP_AT = 0.3  # of the wait
# Of the wait. A late step, a stall and a tick of Go's ticker together still end a wait below the 0.65 in ``words``.
TOLERANCE = 0.1
SCALES = (1, 2, 4, 8, 16)
SPINS = 0.05  # of a core; a normal wait uses almost nothing
STARVES = 0.5  # of the wait; only a thread that spins on a busy machine is in the run queue for so long
BEAT_S = 0.01


class Wait(NamedTuple):
    """The times of a wait, in units of the time that it was asked to take."""

    took: float
    used: float
    queued: float = 0  # a goroutine has no such time


def one_case(program, earlier_ns, step_ns):
    """Return each kind of wait, from the first measurement that kept its schedule."""
    delays = []
    for scale in SCALES:
        with ThreadPoolExecutor(1, initializer=_raise_priority) as thread:
            waits, delay_s = thread.submit(asyncio.run, _measure(program, earlier_ns, step_ns, scale)).result()
        if delay_s <= TOLERANCE * scale * WAIT_MS / 1000:
            return waits
        delays.append(f"{delay_s:.2f} s")
    raise TimeoutError(f"no measurement kept its schedule: the step or the machine was late by {', '.join(delays)}")


def _raise_priority():
    """Put this thread ahead of other work. The probe and the thread that steps its clock inherit that."""
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, -20)


async def _measure(program, earlier_ns, step_ns, scale):
    """Return the waits with all times multiplied by ``scale``, and the longest delay (s) of the step or the machine."""
    clocks, running, wait_ms = ProcessClocks(), Program(program, "waits"), scale * WAIT_MS

    async def step(due):
        await asyncio.sleep(due - time.monotonic())
        assert (await clocks.step_monotonic(running.pid, scale * step_ns)).verified
        return time.monotonic() - due

    def read():
        rows = (line.split("\t") for line in iter(running.line, "done"))
        return {name: Wait(int(took) / wait_ms, *(int(ms) / wait_ms for ms in rest)) for name, took, *rest in rows}

    try:
        assert running.line() == "ready"
        for by_ns, offset_ns in zip(earlier_ns, accumulate(earlier_ns), strict=True):
            assert (await clocks.step_monotonic(running.pid, scale * by_ns)).verified
            assert (await clocks.skew(running.pid, WALL_FACTOR * scale * offset_ns)).verified
        began = time.monotonic()
        running.send(wait_ms)
        reading = asyncio.ensure_future(asyncio.to_thread(read))
        steps = [] if step_ns is None else [step(began + STEP_AT * wait_ms / 1000)]
        delays = await asyncio.gather(_longest_stall(began, reading), *steps)
        return reading.result(), max(delays)
    finally:
        running.end()


async def _longest_stall(since, task):
    """Return the longest time (s) in which a thread with the priority of the probe stood still, until a task ends."""
    longest = 0
    while not task.done():
        await asyncio.sleep(BEAT_S)
        now = time.monotonic()
        longest, since = max(longest, now - since - BEAT_S), now
    return longest


def words(wait):
    """Describe a wait as one of 1 s, roughly."""
    limits = (("at once", 0.2), ("0.3 s", 0.65), ("1 s", 2), ("3 s", float("inf")))
    said = next(said for said, limit in limits if wait.took < limit)
    return f"{said}, spins" if wait.used > SPINS * max(wait.took, 1) or wait.queued > STARVES else said


def table(folder, verbose):
    rows = {}
    for language, compiler in LANGUAGES.items():
        if not can_build(compiler):
            continue
        program = built(compiler, folder)
        for case, (earlier_ns, step_ns) in CASES.items():
            for name, wait in one_case(program, earlier_ns, step_ns).items():
                rows.setdefault((language, name), {})[case] = words(wait)
                if verbose:
                    sys.stderr.write(f"{language}, {name}, {case}: {wait}\n")
    return rows


def main():
    with tempfile.TemporaryDirectory() as folder:
        rows = table(Path(folder), verbose="-v" in sys.argv)
    lines = [["", "a wait of 1 s", *CASES], ["---"] * (2 + len(CASES))]
    lines += [[language, name, *(cells[case] for case in CASES)] for (language, name), cells in rows.items()]
    sys.stdout.writelines(f"| {' | '.join(line)} |\n" for line in lines)


if __name__ == "__main__":
    main()
