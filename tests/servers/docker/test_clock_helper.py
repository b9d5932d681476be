"""Clock faults by a user who may only use Docker. The tests switch to such a user, and check the result as root."""

import asyncio
import os
import subprocess
import sys

import pytest

from quorumquake.cluster.hosts.docker.clock_helper import HelpedTracer
from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE
from quorumquake.cluster.linux.clock.change import Update
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.support.docker.shell import ROOT, TWO_NODES, cleaning
from tests.support.docker.without_root import NAME, as_user, engine, helpers, helpers_after_a_while, nodes, other_user

__all__ = ["engine", "nodes"]  # fixtures

pytestmark = [pytest.mark.long, cleaning]

STORE = f"qq-{NAME}-kv1"
SCENARIO = """
scenario = 1
workload = "bank"
cluster = "docker"
faults = [
  { name = "a", at = "1s", for = "6s", kind = "clock-skew", on = "kv1", offsets_ms = -60000 },
  { name = "b", with = "a", for = "1s", kind = "kill", on = "kv1" },
  { after = "b", for = "1s", kind = "partition", on = "kv1" },
]
"""


def with_cluster(use):
    """Await ``use`` with the cluster, as the other user."""

    async def main():
        cluster = DockerCluster.existing(NAME)
        try:
            return await use(cluster)
        finally:
            await cluster.close()

    return as_user(lambda: asyncio.run(main()))


def pid_of_store(engine):
    return engine.api.inspect_container(STORE)["State"]["Pid"]


@pytest.mark.usefixtures("nodes")
def test_all_clock_faults_are_verified_also_on_a_frozen_and_on_a_restarted_server(engine):
    async def use(cluster):
        faults, store = cluster.faults, cluster.servers["kv1"]
        found = [await faults.skew("kv1", -60 * SECOND), await faults.drift("kv1", 20_000)]
        found.append(await faults.step_monotonic("kv1", -SECOND))
        await store.order("kill")
        await store.order("start")
        await store.order("pause")
        found.append(await faults.skew("kv1", 5 * SECOND))
        return found, (await store.state()).status, (await store.order("resume")).status

    (skew, drift, step, after_restart), *states = with_cluster(use)
    assert [each.verified for each in (skew, drift, step, after_restart)] == [True] * 4
    assert skew.measured["wall_ms"] == pytest.approx(-60_000, abs=100)
    assert drift.measured["monotonic_ppm"] == pytest.approx(20_000, rel=0.25)
    assert step.measured["monotonic_ms"] - step.measured["monotonic_before_ms"] == pytest.approx(-1000, abs=200)
    assert after_restart.measured["wall_before_ms"] == pytest.approx(0, abs=100)
    assert states == ["paused", "running"]
    assert helpers(engine) == []  # the skew stays without them
    assert asyncio.run(ProcessClocks().look(pid_of_store(engine))).measured["wall_ms"] == pytest.approx(5000, abs=100)


@pytest.mark.usefixtures("nodes")
def test_a_helper_shares_only_the_processes_of_its_server_and_is_replaced_if_it_is_gone(engine):
    tracer, pid = HelpedTracer(engine), pid_of_store(engine)
    try:
        assert [tracer.reach(STORE, pid) for _ in range(2)] == [True, False]
        (found,) = helpers(engine)
        assert (found["Labels"][CLUSTER], found["Labels"][NODE]) == (NAME, "kv1")
        helper = engine.api.inspect_container(found["Id"])
        own = f"/proc/{helper['State']['Pid']}"
        for namespace in ("pid", "net", "mnt", "ipc", "uts"):
            its, servers, ours = (os.stat(f"{each}/ns/{namespace}") for each in (own, f"/proc/{pid}", "/proc/self"))  # noqa: PTH116
            assert (os.path.samestat(its, servers), os.path.samestat(its, ours)) == (namespace == "pid", False)
        with open(f"{own}/status") as file:  # noqa: PTH123
            fields = {name: value.strip() for name, _, value in (line.partition(":") for line in file)}
        assert int(fields["CapBnd"], 16) == 1 << 1 | 1 << 19  # DAC_OVERRIDE, SYS_PTRACE
        assert (fields["Seccomp"], fields["NoNewPrivs"], helper["HostConfig"]["Privileged"]) == ("2", "1", False)
        assert not any(mount["RW"] for mount in helper["Mounts"])

        engine.api.remove_container(found["Id"], force=True)
        assert tracer.reach(STORE, pid)
        assert tracer.change(pid, Update("wall", SECOND)).after.consistent
        engine.api.kill(STORE)
        engine.api.wait(STORE)
        with pytest.raises(ProcessEnded):
            tracer.change(pid, Update("wall"))
        assert helpers_after_a_while(engine, 0) == []
    finally:
        tracer.close()


def test_a_run_without_root_has_a_verified_partition_kill_and_skew(shell):
    """The kill comes while the skew is in force, so the restarted store needs a new helper."""
    (shell.folder / "faults.toml").write_text(SCENARIO)
    run = ["run", "--scenario", "faults.toml", *TWO_NODES, *shell.images]
    done = subprocess.run(
        [*other_user(), sys.executable, "-m", "quorumquake", *run],
        cwd=shell.folder, env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, text=True, timeout=600,
        check=False,
    )  # fmt: skip
    assert done.returncode in (ExitCode.VALID, ExitCode.UNKNOWN), done.stdout + done.stderr  # by the machine's speed
    faults = faults_of(History.load(shell.newest().path))
    assert [(each.verified, each.removal_verified) for each in faults] == [(True, True)] * 3, done.stderr
    assert shell.clusters() == []
