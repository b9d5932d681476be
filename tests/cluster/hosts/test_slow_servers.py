"""Slow syncs and a starved CPU, on a real process that times itself."""

import asyncio
import contextlib
import secrets
import select
import signal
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
from tests.support.needs import GO_ENVIRONMENT, missing, need_go

pytestmark = pytest.mark.long

# It syncs all the time, under a hail of signals. For each line of input, it prints the ms of both kinds of sync, and
# the error of one that must fail. With "busy" it also uses half a core.
SERVER = """
import os, select, signal, socket, sys, tempfile, time
file = tempfile.TemporaryFile(dir="/dev/shm")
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
# The same in Go, on one processor. For a line "c", it collects garbage and answers without a sync.
GO_SERVER = """
package main

import ("fmt"; "io"; "net"; "os"; "runtime"; "runtime/pprof"; "syscall"; "time")

func main() {
    runtime.GOMAXPROCS(1)
    pprof.StartCPUProfile(io.Discard)
    file, _ := os.Create(os.Args[0] + ".data")
    timed := func(sync func(int) error) (least float64) {
        for try := range 3 {
            began := time.Now()
            sync(998)
            if ms := 1000 * time.Since(began).Seconds(); try == 0 || ms < least { least = ms }
        }
        return
    }
    listener, _ := net.Listen("tcp", "127.0.0.1:0")
    fmt.Println(listener.Addr().(*net.TCPAddr).Port)
    go func() { for { if file.Sync() != nil { os.Exit(1) }; time.Sleep(5 * time.Millisecond) } }()
    for line := []byte{0}; ; {
        if _, err := os.Stdin.Read(line); err != nil { listener.Close(); return }
        if line[0] == 'c' { runtime.GC(); fmt.Println("collected"); continue }
        fmt.Println(timed(syscall.Fsync), timed(syscall.Fdatasync), int(syscall.Fsync(999).(syscall.Errno)))
    }
}
"""
PYTHON = (sys.executable, "-IS", "-c", SERVER)
DELAY_MS = 40


class Store:
    """Implements ``Host`` as far as these faults need it."""

    address = "127.0.0.1"

    def __init__(self, name, *command):
        self.name = name
        self.role = "pd" if name.startswith("pd") else "tikv"
        self._command = command
        self.start()

    def start(self):
        self.process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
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


@pytest.fixture(scope="module")
def go_server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("go")
    (folder / "server.go").write_text(GO_SERVER)
    subprocess.run([need_go(), "build", "server.go"], cwd=folder, env=GO_ENVIRONMENT, check=True)
    return folder / "server"


@pytest.mark.parametrize("language", ["c", "go"])
def test_the_syncs_of_one_server_are_slow_until_the_fault_ends_even_after_a_restart(start, request, language):
    if reason := why_no_sync_delay():
        missing(reason)
    command = PYTHON if language == "c" else [request.getfixturevalue("go_server")]
    target, other = start("kv1", *command), start("kv2", *command)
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


def test_go_goes_on_while_a_sync_sleeps_and_another_process_wakes_that_sync(start, go_server):
    if reason := why_no_sync_delay():
        missing(reason)
    member = start("pd1", go_server)
    hour_ms = 3_600_000
    SyncDelay(member.process.pid).set(hour_ms)  # this harness dies
    heir = slow_servers(member)
    assert asyncio.run(heir.residue()) == [f"each sync of pd1 takes {hour_ms} ms longer"]
    member.process.stdin.write(b"c\n")
    assert member.process.stdout.readline() == b"collected\n"
    assert not select.select([member.process.stdout], [], [], 0.3)[0]

    member.process.send_signal(signal.SIGSTOP)
    assert asyncio.run(heir.clear()) == asyncio.run(heir.residue()) == []
    member.process.send_signal(signal.SIGCONT)
    assert select.select([member.process.stdout], [], [], 60)[0]
    assert float(member.process.stdout.readline().split()[1]) < DELAY_MS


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
    store = start("kv1", *PYTHON, "busy")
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
