"""Two clusters of the stand-in side by side. Each run lasts until the test ends it, so speed does not matter."""

import json
import os
import signal
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.crowding import MACHINE, OFF
from quorumquake.harness.stored.exits import read_exits
from quorumquake.harness.system.cores import allowed_cores
from tests.support.docker.shell import SMALLEST, SUBNET, cleaning, subnets, wait_until

pytestmark = pytest.mark.long

TWO = ("set", "--cluster", "docker", "--jobs", "2", "--kv", "1", *SMALLEST)
# The stand-in has no other ways to commit and to read.
FIXED = ("--commit", "two-phase", "--read-from", "leader", "--locks", "optimistic", "--nemesis", "client-kill")


def recorded(shell, name):
    return [each for each in shell.folder.rglob(f"set/*-seed*/{name}") if "latest" not in each.parts]


def wait_for_both(shell, process):
    wait_until(
        lambda: sum(each.read_bytes().count(b"\n") > 20 for each in recorded(shell, "history.jsonl")) == 2, process
    )


def cores_of(pid):
    return frozenset(allowed_cores(Path(f"/proc/{pid}/status").read_text()))


def test_two_rounds_have_their_own_cores_and_networks_and_ctrl_c_removes_both(shell, docker_engine):
    search = shell.start(
        "explore", *TWO, *FIXED, "--round-time", "10m", "--format", "json", "--no-keep-data", *shell.images
    )
    wait_for_both(shell, search)
    clusters = shell.clusters()
    assert {subnets()[name] for name in clusters} == set(map(str, IPv4Network(SUBNET).subnets()))
    first, second = (
        docker_engine.containers.list(filters={"label": f"{CLUSTER}={name}"}, ignore_removed=True) for name in clusters
    )
    (own,), (other,) = (
        {cores_of(it.attrs["State"]["Pid"]) for it in each if NODE in it.labels} for each in (first, second)
    )
    assert own.isdisjoint(other) or len(os.sched_getaffinity(0)) == 1

    next(each for each in first if (each.labels.get(PART), each.labels.get(NODE)) == (SERVER_PART, "kv1")).kill(
        "SIGSEGV"
    )
    wait_until(lambda: any(map(read_exits, recorded(shell, "exits.json"))), search)
    search.send_signal(signal.SIGINT)
    out, err = search.communicate()
    assert search.returncode == ExitCode.ANOMALY, out + err
    assert "2 jobs side by side" in err
    assert not shell.clusters()
    summary = json.loads(out)
    crash = next(each for each in summary["findings"] if each["name"] == "server-crash")
    assert (summary["interrupted"], len(crash["rounds"])) == (True, 1)
    assert "subnet" not in (shell.folder / crash["scenario"]).read_text().replace(f'subnet = "{SUBNET}"', "")


@cleaning
def test_clean_removes_the_clusters_of_killed_jobs_but_not_those_of_running_ones(shell, monkeypatch):
    monkeypatch.delenv(OFF)  # no verdict of this test depends on what is measured
    process = shell.start("run", *TWO, "--nemesis", "none", "--seeds", "1-2", "--time-limit", "10m", *shell.images)
    wait_for_both(shell, process)
    wait_until(lambda: sum(bool(each.stat().st_size) for each in recorded(shell, MACHINE.name)) == 2, process)
    samples = [next(iter(MACHINE.read(RunFolder(each.parent)))) for each in recorded(shell, MACHINE.name)]
    assert [each.jobs for each in samples] == [2, 2]
    assert shell.run("cluster", "clean").returncode == 0
    assert len(shell.clusters()) == 2
    for children in Path(f"/proc/{process.pid}/task").glob("*/children"):
        for job in children.read_text().split():
            os.kill(int(job), signal.SIGKILL)
    out, err = process.communicate()
    assert process.returncode == ExitCode.ENVIRONMENT, out + err
    assert shell.run("cluster", "clean").returncode == 0
    assert not shell.clusters()
