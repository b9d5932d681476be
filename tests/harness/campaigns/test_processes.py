"""Worker processes end after every signal, at whatever moment it comes and however often."""

import os
import signal
import subprocess
import sys
import time
from concurrent.futures import BrokenExecutor

import pytest

from quorumquake.harness.campaigns.processes import processes
from tests.harness.campaigns.tasks import double
from tests.support.processes import is_empty_within

HANGS_S = 120  # on a busy machine, too


PROGRAM = """
import signal, sys, time
from concurrent.futures import as_completed
from quorumquake.harness.campaigns.processes import processes

def simulate(number):
    print("works\\n", end="", flush=True)
    time.sleep(3600)

def use_cluster(number):  # a cluster must be removed
    stopped = []
    previous = {code: signal.signal(code, lambda *_: stopped.append(1)) for code in (signal.SIGINT, signal.SIGTERM)}
    print("works\\n", end="", flush=True)
    while not stopped:
        time.sleep(0.01)
    time.sleep(0.5)
    print("removed\\n", end="", flush=True)
    for code, handler in previous.items():
        signal.signal(code, handler)

if __name__ == "__main__":
    import program
    simulated = sys.argv[1] == "simulate"
    with processes(simulated=simulated, patience_s=0.2) as executor:
        print("begins", flush=True)
        tasks = [executor.submit(getattr(program, sys.argv[1]), number) for number in range(9)]
        assert all(future.exception() or not simulated for future in as_completed(tasks))
    print("ended", flush=True)
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("work", "stop", "moment"),
    [
        ("simulate", "ctrl-c", "start"),
        ("simulate", "SIGKILL", "work"),
        ("simulate", "ten of both", "work"),
        ("use_cluster", "SIGKILL", "soon"),
        ("use_cluster", "SIGTERM", "soon"),
        ("use_cluster", "SIGKILL", "work"),
        ("use_cluster", "ten of both", "work"),
    ],
)
def test_no_process_is_left(tmp_path, work, stop, moment):
    file = tmp_path / "program.py"
    file.write_text(PROGRAM)
    command = [sys.executable, str(file), work]
    # Without a buffer: ``communicate`` would miss the lines that ``readline`` has read ahead.
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(command, start_new_session=True, **pipes) as program:
        try:
            assert program.stdout.readline() == b"begins\n"
            if moment == "soon":
                time.sleep(0.1)
            elif moment == "work":
                assert program.stdout.readline() == b"works\n"
            for number in range(10 if stop == "ten of both" else 1):
                if stop in ("SIGTERM", "SIGKILL"):
                    program.send_signal(signal.Signals[stop])
                else:
                    os.killpg(program.pid, (signal.SIGINT, signal.SIGTERM)[number % 2])
                    time.sleep(0.01 * number)
            # Every process has the other end of the pipes, so this waits for all of them.
            output, errors = program.communicate(timeout=HANGS_S)
            assert is_empty_within(HANGS_S, program.pid)
        except BaseException:
            os.killpg(program.pid, signal.SIGKILL)
            raise
    assert errors.count(b"\n") == errors.count(b"stopping") == (work == "use_cluster" and stop != "SIGKILL"), errors
    assert output.endswith(b"ended\n") == (stop != "SIGKILL")
    if work == "use_cluster":
        assert (b"removed\n" in output) == (b"works\n" in output or moment == "work")


@pytest.mark.long
def test_a_worker_that_is_killed_costs_only_its_own_task(monkeypatch):
    monkeypatch.setattr("quorumquake.harness.campaigns.processes.usable_cores", lambda: 2)
    with processes(simulated=True) as executor:
        futures = [executor.submit(double, number) for number in range(9)]
        found = [future.exception() or future.result() for future in futures]
    assert isinstance(found[3], BrokenExecutor)
    assert isinstance(found[5], KeyError)
    assert "in double" in found[5].__notes__[0]
    assert [result for result in found if isinstance(result, int)] == [0, 2, 4, 8, 12, 14, 16]
