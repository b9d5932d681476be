"""Commands that serve the live page, in processes of their own."""

import contextlib
import re
import subprocess
import sys
import time

import httpx
import pytest

from quorumquake.harness.records.orders import Address

PATIENCE_S = 300  # for each condition, on a busy machine
COMMAND = (sys.executable, "-m", "quorumquake")
# Elections take up to 6 s instead of 20 s. Most of a lab's work is for the payments that fail meanwhile.
QUICK_ELECTIONS = (
    "tikv.raftstore.raft-election-timeout-ticks=3",
    "tikv.raftstore.raft-store-max-leader-lease=2s",
    "pd.lease=2",
    "pd.election-interval=1s",
)
SMALL_LAB = (
    *("lab", "--seed", "1", "--nodes", "3", "--rate", "4"),
    *("--workload-opt", "accounts=40", "--workload-opt", "regions=2", "--workload-opt", "deadline=1"),
    *(word for setting in QUICK_ELECTIONS for word in ("--set", setting)),
)


@pytest.fixture
def own_labs(tmp_path, monkeypatch):
    """Let a test and its commands see only its own labs. Return the folder of their files."""
    (runtime := tmp_path / "runtime").mkdir(0o700)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(runtime))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    return runtime / "quorumquake-labs"


def until(condition):
    """Return the first true value of a function."""
    deadline = time.monotonic() + PATIENCE_S
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return value


@contextlib.contextmanager
def serving(*words):
    """Start a command, and give its process and the address that it prints."""
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*COMMAND, *words], text=True, **pipes) as process:
        try:
            line = process.stderr.readline()
            found = re.search(r"http://127\.0\.0\.1:(\d+)/#(\S+)", line)
            assert found, line + process.stderr.read()
            yield process, Address(int(found[1]), found[2])
        finally:
            process.kill()


def http_client(address, *, with_token=True):
    headers = {"Authorization": f"Bearer {address.token}"} if with_token else {}
    base_url = f"http://127.0.0.1:{address.port}"
    return httpx.Client(base_url=base_url, headers=headers, trust_env=False, verify=False, timeout=PATIENCE_S)
