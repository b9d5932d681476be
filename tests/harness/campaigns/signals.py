"""Commands that carry out many runs, under signals at random moments."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from tests.support import properties
from tests.support.processes import is_empty_within

HANGS_S: Final = 120  # on a busy machine, too
PROGRAM: Final = [sys.executable, "-m", "quorumquake"]
GATE: Final = """
workloads = ["register"]
nemesis = ["none"]
seeds = "1-4"
options = {cluster = "sim", time-limit = "1s"}
"""
COMMANDS: Final = (
    "run register --seeds 1-4 --time-limit 1s --nemesis none --junit junit.xml --format json --details",
    "run register --repeat 3 --time-limit 1s --nemesis none --details",
    "gate gate.toml --junit junit.xml --details",
    "guarantees --only transfers,timestamps --time-limit 2s",
    "explore append --runs 1 --nemesis none",
    *(("soak --runs 10", "selftest conflict-with-itself") if properties.SEEDS > 1 else ()),  # these take long
)


class Ended(NamedTuple):
    """A command that got ``sent`` signals of those that were planned; ``code`` is None if it hung."""

    command: str
    planned: str
    sent: int
    code: int | None
    took_s: float
    output: bytes
    errors: bytes


def start(folder: Path, command: Sequence[str], **environment: str) -> subprocess.Popen[bytes]:
    """Start a command in a session of its own, so that signals reach nothing else."""
    return subprocess.Popen(
        [*PROGRAM, *command],
        cwd=folder,
        bufsize=0,  # ``communicate`` would miss the lines that ``readline`` has read ahead
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env={**os.environ, **environment},
        start_new_session=True,
    )


def _handles_sigterm(pid: int) -> bool:
    """Whether the program itself has begun. Before that, Python decides what a signal does."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return True
    return bool(int(status.partition("SigCgt:")[2].split()[0], 16) >> (signal.SIGTERM - 1) & 1)


def interrupt(folder: Path, chance: Random) -> Ended:
    """Send signals to a command at a random moment, and wait until none of its processes is left.

    The moment follows a random line of its progress, which also reaches its last steps on a machine of any speed.
    """
    (folder / "gate.toml").write_text(GATE)
    command = chance.choice(COMMANDS)
    lines = chance.choice((0, 0, 0, 1, 2, 3, 4))
    wait_s = chance.uniform(0, 0.03 if lines and chance.random() < 0.5 else 2)
    numbers = [chance.choice((signal.SIGINT, signal.SIGTERM)) for _ in range(chance.choice((1, 2, 3, 10)))]
    to_all = chance.random() < 0.5
    gap_s = chance.choice((0, 0.001, 0.03, 0.3))
    names = " ".join(number.name for number in numbers)
    planned = f"after {lines} lines and {wait_s:.3f} s, {gap_s:g} s apart{', to all' * to_all}: {names}"
    program = start(folder, command.split())
    while not _handles_sigterm(program.pid):
        time.sleep(0.01)
    errors = b"".join(program.stderr.readline() for _ in range(lines)) if program.stderr else b""
    time.sleep(wait_s)
    sent = 0
    for number in numbers:
        if program.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                (os.killpg if to_all else os.kill)(program.pid, number)
                sent += 1
            time.sleep(gap_s)
    began = time.monotonic()
    try:
        output, rest = program.communicate(timeout=HANGS_S)
        code = program.returncode if is_empty_within(HANGS_S, program.pid) else None
    except subprocess.TimeoutExpired:
        output, rest, code = b"", b"", None
    return Ended(command, planned, sent, code, time.monotonic() - began, output, errors + rest)
