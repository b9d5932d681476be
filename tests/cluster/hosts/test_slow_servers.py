"""Slow syncs and a starved CPU, on a real process that times itself."""

import asyncio
import contextlib
import secrets
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.host import ServerProfile, ServerState
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.hosts.slow_servers import SlowServers
from quorumquake.cluster.linux.cpu_limit import CpuLimit, why_no_cpu_limit
from quorumquake.cluster.linux.sync_delay import SyncDelay, why_no_sync_delay
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until
from tests.support.needs import missing

pytestmark = pytest.mark.long

# It syncs all the time, under a hail of signals. For each line of input, it prints the ms of both kinds of sync, and
# the error of one that must fail. With "busy" it also uses half a core.
SERVER = """
import os, select, signal, socket, sys, time
file = os.memfd_create("data")
def timed(sync):
    began = time.monotonic()
    sync(file)
    return 1000 * (time.monotonic() - began)
timed(os.fsync), timed(os.fdatasync)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
listener = socket.create_server(("127.0.0.1", 0), backlog=1000)
print(listener.getsockname()[1], flush=True)
while True:
    timed(os.fsync)
    began = time.process_time()
    while "busy" in sys.argv and time.process_time() < began + 0.005:
        pass
    if select.select([0], [], [], 0.005)[0]:
        if not os.read(0, 1):
            break
        try:
            os.fsync(999)
        except OSError as error:
            print(*(min(timed(sync) for _ in range(3)) for sync in (os.fsync, os.fdatasync)), error.errno, flush=True)
"""
DELAY_MS = 40


class Store:
    """Implements ``Host`` as far as these faults need it."""

    role, address = "tikv", "127.0.0.1"

    def __init__(self, name, *arguments):
        self.name = name
        self._arguments = arguments
        self.start()

    def start(self):
        command = [sys.executable, "-IS", "-c", SERVER, *self._arguments]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.port = int(self.process.stdout.readline())

    def kill(self):
        self.process.kill()
        self.process.communicate()

    async def state(self):
        return ServerState("running", self.process.pid) if self.process.poll() is None else ServerState("dead")

    def delayed_syncs(self):
        """Return how many of the two kinds of sync are slow, by the process's own clock."""
        self.process.stdin.write(b"\n")
        *times, error = self.process.stdout.readline().split()
        assert error == b"9"
        return sum(float(each) >= DELAY_MS for each in times)


@pytest.fixture
def start():
    with contextlib.ExitStack() as stack:

        def start(*arguments):
            store = Store(*arguments)
            stack.callback(lambda: store.process.returncode is not None or store.kill())
            return store

        yield start


def slow_servers(*stores):
    return SlowServers(Servers(stores, ServerProfile(), None))


def test_the_syncs_of_one_store_are_slow_until_the_fault_ends_even_after_a_restart(start):
    if reason := why_no_sync_delay():
        missing(reason)
    target, other = start("kv1"), start("kv2")
    slow = slow_servers(target, other)

    async def main():
        begun = await slow.delay_syncs("kv1", DELAY_MS)
        assert begun.verified
        assert begun.measured["added_ms"] >= DELAY_MS
        assert (target.delayed_syncs(), other.delayed_syncs()) == (2, 0)

        target.kill()
        target.start()
        assert await until(slow.residue, bool, 30) == [f"each sync of kv1 takes {DELAY_MS} ms longer"]
        assert await until(lambda: asyncio.to_thread(target.delayed_syncs), lambda found: found == 2, 30) == 2

        ended = await slow.delay_syncs("kv1", 0)
        assert (ended.verified, ended.measured["restarts"], target.delayed_syncs()) == (True, 1, 0)

        assert (await slow.delay_syncs("kv1", DELAY_MS)).verified
        target.kill()
        assert (await slow.delay_syncs("kv1", 0)).verified

    asyncio.run(main())


@pytest.fixture
def group():
    """A new control group that can limit the CPU."""
    if reason := why_no_cpu_limit():
        missing(reason)
    root = next(each for each in (Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup")) if each.exists())
    folder = root / f"quorumquake-test-{secrets.token_hex(4)}"
    folder.mkdir()
    yield folder
    folder.rmdir()


def test_a_store_gets_its_share_and_another_process_undoes_both_faults(group, start):
    if reason := why_no_sync_delay():
        missing(reason)
    store = start("kv1", "busy")
    pid = store.process.pid
    with pytest.raises(EnvironmentFailure, match="no control group of its own"):
        CpuLimit(pid)  # it is still in ours
    (group / "cgroup.procs").write_text(str(pid))

    begun = asyncio.run(slow_servers(store).limit_cpu("kv1", 3))  # this harness dies
    assert begun.verified, begun
    assert begun.measured["used_percent"] < 7
    SyncDelay(pid).set(DELAY_MS)

    heir = slow_servers(store)
    assert len(asyncio.run(heir.residue())) == 2
    assert asyncio.run(heir.clear()) == asyncio.run(heir.residue()) == []
    assert store.delayed_syncs() == 0
    quota = next(each for each in (group / "cpu.cfs_quota_us", group / "cpu.max") if each.exists())
    assert quota.read_text().split()[0] in ("-1", "max")

    quota.write_text("50000")  # a limit of the user is no fault, and stays
    assert asyncio.run(heir.residue()) == []
    with pytest.raises(EnvironmentFailure, match="already"):
        asyncio.run(heir.limit_cpu("kv1", 3))
    CpuLimit(pid).set(0)
    assert quota.read_text().split()[0] == "50000"
