"""One thread of a child process stands still, and the other goes on."""

import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumquake.cluster.linux import thread_stall
from quorumquake.cluster.linux.thread_stall import stall_thread, threads_of

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="it needs ptrace")]
CHILD = """
import sys, threading, time
threading.Thread(target=time.sleep, args=[3600], daemon=True).start()
for line in sys.stdin:
    print(line, end="", flush=True)
"""


def answers(child):
    print("hello", file=child.stdin, flush=True)
    return child.stdout.readline() == "hello\n"


def await_status(child, tid, text):
    deadline = time.monotonic() + 60
    while text not in Path(f"/proc/{child.pid}/task/{tid}/status").read_text():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_stall_stops_one_thread_and_lets_it_go(monkeypatch, is_killed):
    monkeypatch.setattr(thread_stall, "_STOP_S", 60)
    enough = threading.Event()
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", CHILD], **pipes) as child, ThreadPoolExecutor() as pool:
        assert answers(child)
        [tid] = threads_of(child.pid)
        await_status(child, tid, "State:\tS")
        stood = pool.submit(stall_thread, child.pid, tid, 120, enough)
        await_status(child, tid, "State:\tt")
        assert answers(child)
        if is_killed:
            child.kill()
        enough.set()
        assert stood.result() != is_killed
        if is_killed:
            assert child.wait(60) == -9
        else:
            await_status(child, tid, "State:\tS")
            await_status(child, tid, "TracerPid:\t0")
