"""The cores of a process, and the load of others on a made-up ``/proc``."""

import math
import os
import shutil

import pytest

from quorumquake.harness.system import machine_load
from quorumquake.harness.system.cores import allowed_cores, as_ranges, cpu_quota, siblings_together
from quorumquake.harness.system.machine_load import LoadMeter

OURS, THEIRS = "a" * 64, "b" * 64
HARNESS = os.getpid()
ENGINE, SERVER, CLIENT, NEIGHBOUR, COMPILER = (HARNESS + more for more in range(1, 6))


def write(file, text):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def test_lists_of_cores():
    cores = allowed_cores("Name:\tcat\nCpus_allowed_list:\t0-2,5,8-9\n")
    assert (cores, as_ranges(cores)) == ({0, 1, 2, 5, 8, 9}, "0-2,5,8-9")
    assert not allowed_cores("")


def test_hyperthreads_follow_each_other(tmp_path):
    for core in range(4):
        write(
            tmp_path / f"sys/devices/system/cpu/cpu{core}/topology/thread_siblings_list", f"{core % 2},{core % 2 + 2}"
        )
    assert siblings_together(range(5), tmp_path) == (0, 2, 1, 3, 4)


@pytest.mark.parametrize(
    ("line", "files", "quota"),
    [
        ("0::/ci/job", {"ci/job/cpu.max": "max 100000", "ci/cpu.max": "250000 100000"}, 2.5),
        ("0::/ci", {"ci/cpu.max": "max 100000"}, math.inf),
        ("1:cpu,cpuacct:/ci", {"cpu/ci/cpu.cfs_quota_us": "300\n", "cpu/ci/cpu.cfs_period_us": "100\n"}, 3),
        ("1:cpu:/", {"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100\n"}, math.inf),
    ],
)
def test_the_tightest_quota_counts(tmp_path, line, files, quota):
    write(tmp_path / "proc/self/cgroup", line)
    for name, text in files.items():
        write(tmp_path / "sys/fs/cgroup" / name, text)
    assert cpu_quota(root=tmp_path) == quota


class Machine:
    """Two cores, of which the run has the first. A second has 100 ticks."""

    def __init__(self, root):
        self.proc, self.user, self.total = root / "proc", [0, 0], 0
        self.processes = {
            HARNESS: ["python", 1, "", 0, 0],
            ENGINE: ["dockerd", 1, "", 0, 0],
            SERVER: ["tikv (a) b", 1, OURS, 0, 0],
            CLIENT: ["client", HARNESS, "", 0, 0],
            NEIGHBOUR: ["tikv-server", 1, THEIRS, 0, 0],
            COMPILER: ["rustc", 1, "", 0, 0],
        }
        self.meter = LoadMeter([0], None, root)
        assert self.second({}) is None

    def second(self, ticks, ending=None, other_core=0):
        """Let processes work on the first core; return the ticks that the meter finds foreign."""
        for pid, used in ticks.items():
            self.processes[pid][3] += used
        if ending:
            _, parent, _, used, _ = self.processes.pop(ending)
            self.processes.get(parent, [0] * 5)[4] += used
        self.user, self.total = [self.user[0] + sum(ticks.values()), self.user[1] + other_core], self.total + 100
        shutil.rmtree(self.proc, ignore_errors=True)
        rows = (f"cpu{core} {user} 0 0 {self.total - user} 0 0 0 0 0 0\n" for core, user in enumerate(self.user))
        write(self.proc / "stat", "".join(rows))
        for pid, (name, parent, container, used, of_children) in self.processes.items():
            write(self.proc / f"{pid}/stat", f"{pid} ({name}) S {parent} {'0 ' * 9}{used} 0 {of_children} 0")
            write(self.proc / f"{pid}/cgroup", f"0::/docker/{container}")
        counted = self.meter.read()
        return counted and counted.foreign


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(machine_load, "own_containers", {OURS})
    return Machine(tmp_path)


def test_a_run_that_saturates_its_cores_has_no_foreign_load(machine):
    assert machine.second({SERVER: 60, CLIENT: 20, HARNESS: 15, ENGINE: 5}) == 0
    assert machine.second({CLIENT: 100}, ending=CLIENT) == 0


def test_other_programs_and_other_clusters_count_only_on_the_cores_of_the_run(machine):
    assert machine.second({SERVER: 30, NEIGHBOUR: 50, COMPILER: 20}) == 70
    assert machine.second({SERVER: 30}, other_core=100) == 0


def test_a_killed_server_is_not_taken_for_another_program(machine):
    assert machine.second({SERVER: 100}, ending=SERVER) is None


def test_nothing_is_measured_if_the_containers_are_elsewhere(tmp_path):
    assert Machine(tmp_path).second({SERVER: 100}) is None
