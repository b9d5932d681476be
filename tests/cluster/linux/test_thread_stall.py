"""One thread of a child process stands still, and the other goes on."""

import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumquake.cluster.linux import thread_stall
from quorumquake.cluster.linux.thread_stall import hold_threads, stall_thread, threads_of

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


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_hold_stops_all_threads_at_once_and_ends_with_their_process(monkeypatch, is_killed):
    monkeypatch.setattr(thread_stall, "_STOP_S", 60)
    enough, held = threading.Event(), threading.Event()
    code = CHILD.replace("threading.Thread", "for _ in range(3): threading.Thread")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", code], **pipes) as child, ThreadPoolExecutor() as pool:
        assert answers(child)
        tids = list(threads_of(child.pid))
        hold = pool.submit(hold_threads, child.pid, tids, enough, lambda _: held.set())
        try:
            assert held.wait(60)
            assert ["State:\tt" in Path(f"/proc/{tid}/status").read_text() for tid in tids] == [True] * 3
            if is_killed:
                child.kill()
                assert child.wait(60) == -9
        finally:
            enough.set()
        hold.result()
        assert is_killed or answers(child)
