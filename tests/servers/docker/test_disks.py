"""Faults of disks in Docker, with a real PD and the stand-in's store (tests/support/standin/README.md)."""

import asyncio
import os
import signal
from pathlib import Path
from unittest import mock

import httpx
import pytest

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.objects import ROOT
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.config.given_options import docker_options
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.kept_data import read_kept_data
from quorumquake.harness.stored.spec import read_description
from quorumquake.nemesis.registry import select
from tests.support.docker.shell import LOAD, QUICK, SUBNET, TWO_NODES, cleaning, wait_until
from tests.support.needs import need_disks

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def _disks():
    need_disks()


def scenario(shell, workload, limit_s, *faults):
    """Write a scenario; return the words that run it. Without a time limit, ordered faults decide when it ends."""
    timing = f"time-limit = {limit_s}\nwaits = true\n" if limit_s else ""
    text = f'scenario = 1\nworkload = "{workload}"\ncluster = "docker"\n{timing}faults = [\n'
    (shell.folder / "faults.toml").write_text(text + "".join(f"  {{ {fault} }},\n" for fault in faults) + "]\n")
    return "run", "--scenario", "faults.toml", "--client", "client-go", *shell.images


def traces_of(cluster):
    """The folders, mounts and loop devices of a cluster."""
    texts = Path("/proc/self/mounts").read_text().splitlines()
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        try:
            texts.append(file.read_text())
        except OSError:  # that of another test
            continue
    return [*ROOT.glob(f"*/{cluster}"), *(text for text in texts if str(ROOT) in text and f"/{cluster}/" in text)]


def control_groups_of(containers):
    return [folder for folder, _, _ in os.walk("/sys/fs/cgroup") if any(each in folder for each in containers)]


async def verified(fault):
    evidence = await fault
    assert evidence.verified, evidence
    return evidence.measured


async def cut_power_under_a_stall(cluster):
    """The server must get SIGKILL before the first thaw. Afterwards it runs again, on a stalled disk."""
    files = cluster.hosts["kv1"].disk.files
    calls = mock.Mock(kill=mock.Mock(wraps=os.kill), thaw=mock.Mock(wraps=files.thaw))
    pid = (await cluster.hosts["kv1"].state()).pid
    with mock.patch("os.kill", calls.kill), mock.patch.object(files, "thaw", calls.thaw):
        await verified(cluster.faults.cut_power("kv1"))
    assert calls.mock_calls[:2] == [mock.call.kill(pid, signal.SIGKILL), mock.call.thaw()]
    await verified(cluster.faults.stall_disk("kv1", False))
    await verified(cluster.faults.start("kv1"))
    await verified(cluster.faults.stall_disk("kv1", True))


async def inject_all_at_once(cluster):
    faults = cluster.faults
    await cluster.find_networks()
    await verified(faults.slow_disk("kv1", 20))
    filled = await verified(faults.fill_disk("kv1", True, 100))
    assert filled["reserve_mb"] > filled["free_mb"][0] > filled["reserve_mb"] / 2 > filled["free_mb"][1] > 0
    await verified(faults.fill_disk("kv1", False))
    assert (await verified(faults.stall_disk_and_log("kv1")))["log_waits"]
    await cut_power_under_a_stall(cluster)
    # Each of these would wait for ever for a thread that waits for its disk.
    if cluster.capabilities()["skew"].available:
        await verified(faults.skew("kv1", SECOND))
    await verified(faults.pause("kv1"))
    await verified(faults.cut_power("kv1"))
    await cluster.servers["kv1"].order("start")  # it cannot answer while its disk is stalled
    await verified(faults.fill_disk("pd1", True))
    assert [each for each in await cluster.find_exits(0) if each.cause == "full"] == []
    await cluster.close()


async def fill_without_a_fault(cluster):
    await cluster.find_networks()
    files = cluster.hosts["kv1"].disk.files
    files.fill(files.reserve() // 2)
    (files.mount_point / "filler").rename(files.data / "large")
    assert [each.node for each in await cluster.find_exits(0) if each.cause == "full"] == ["kv1"]
    await cluster.close()


def test_faults_outlast_a_restart_and_another_process_heals_them(shell):
    name = "with-disks"
    up = shell.run("cluster", "up", "--name", name, "--disks", "--pd", "1", "--kv", "1", *QUICK, *shell.images)
    assert up.returncode == 0, up.stderr

    def in_force():
        return {words for words in shell.in_force(name) if words.startswith("the disk")}

    asyncio.run(inject_all_at_once(DockerCluster.existing(name)))
    assert in_force() == {"the disk of kv1 is stalled", "the disk of kv1 is slow", "the disk of pd1 is full"}
    healed = shell.run("cluster", "heal", name)
    assert healed.returncode == 0, healed.stderr
    assert in_force() == set()
    asyncio.run(fill_without_a_fault(DockerCluster.existing(name)))
    assert shell.run("cluster", "down", name).returncode == 0
    assert traces_of(name) == []


@pytest.mark.parametrize(
    ("disks", "shares_machine", "user", "sentence"),
    [
        (True, False, 0, "need a Docker engine that shares this machine"),
        (True, True, 1000, "need root"),
        (False, True, 0, "create the cluster with --disks"),
    ],
)
@pytest.mark.usefixtures("docker_engine")
def test_what_the_faults_lack_is_said_in_one_sentence(monkeypatch, disks, shares_machine, user, sentence):
    layout = ClusterLayout.of("unused", docker_options({"disks": disks}))
    cluster = DockerCluster(Engine(), layout, "existing", shares_machine=shares_machine)
    monkeypatch.setattr(cluster.networks, "capabilities", dict)
    monkeypatch.setattr("os.geteuid", lambda: user)
    with pytest.raises(EnvironmentFailure, match=f"^nemesis 'power-loss' is not available here: [^.]*{sentence}[^.]*$"):
        select(["power-loss"], cluster.capabilities())
    asyncio.run(cluster.close())


@cleaning
def test_clean_removes_the_disks_of_a_harness_that_was_killed_among_its_faults(shell, docker_engine):
    faults = ('kind = "disk-slow", on = "pd1"', 'kind = "disk-full", on = "pd1"', 'kind = "disk-stall", on = "kv1"')
    run = shell.start(*scenario(shell, "set", 600, *(f'at = "1s", {fault}' for fault in faults)), *TWO_NODES)
    wait_until(lambda: len(shell.verified_faults()) >= 3, run)
    (name,) = shell.clusters()
    # By the containers, not by their processes: a server may end on its full disk.
    containers = [each.id for each in docker_engine.containers.list(all=True, filters={"name": name}, sparse=True)]
    assert control_groups_of(containers)
    run.kill()
    run.communicate()
    assert len(traces_of(name)) == 5  # a folder, two mounts and two loop devices
    cleaned = shell.run("cluster", "clean")
    assert cleaned.returncode == 0, cleaned.stderr
    assert traces_of(name) == shell.clusters() == []
    assert control_groups_of(containers) == []


def until_anomaly(shell, *words):
    """The kernel may write back by itself before the power is cut, so a run may miss the loss."""
    for _ in range(8):
        done = shell.run(*words, limit_s=600)
        if done.returncode not in (ExitCode.VALID, ExitCode.UNKNOWN):
            break
    assert done.returncode == ExitCode.ANOMALY, done.stdout + done.stderr


def test_a_store_that_does_not_sync_loses_acknowledged_writes_in_a_power_loss(shell):
    (shell.folder / "kv.toml").write_text("[standin]\nsync-writes = false\n")
    fault = 'at = "3s", for = "1s", kind = "power-loss", on = "stores"'
    # With a faster tick, the final reads after the loss got no answer, so no checker could call an element lost.
    nodes = ("--pd", "1", "--kv", "1", "--subnet", SUBNET, *LOAD)
    until_anomaly(shell, *scenario(shell, "set", 12, fault), "--kv-config", "kv.toml", *nodes)
    assert any("lost" in name for verdict in shell.results()["verdicts"] for name in verdict.get("counts", ()))

    # The data on the disks was kept, and a cluster starts from it.
    assert shell.clusters() == []
    described = read_description(shell.newest())
    assert "standin.sync-writes = false" in described["settings"]["tikv"]
    assert described["machine"]["kernel"]
    assert "cluster restore" in shell.newest().report.read_text()
    command = read_kept_data(shell.newest()).restore_command("runs/latest")
    restored = shell.run(*command.split()[1:])
    assert restored.returncode == ExitCode.VALID, restored.stderr
    assert "warning" not in restored.stderr
    answer = httpx.get(f"http://{described['nodes']['pd1']}/pd/api/v1/cluster", trust_env=False, timeout=60)
    assert answer.json()["id"] == described["cluster_id"]
