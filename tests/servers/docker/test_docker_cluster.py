"""Clusters in Docker are created, kept, healed and removed, with the images of the stand-in, not with TiKV."""

import asyncio
import contextlib
import json
import os
import random
import re
import signal
import time
from datetime import datetime
from pathlib import Path

import httpx
import pytest

from quorumquake.checkers.invariants import Suspected
from quorumquake.cluster.linux.sync_delay import SyncDelay
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system.aio import until
from quorumquake.workloads.placement import find_misplaced
from tests.support.docker.shell import (
    LOAD,
    OTHER_SUBNET,
    QUICK,
    SMALL,
    SMALLEST,
    SUBNET,
    TWO_NODES,
    cleaning,
    wait_until,
)

pytestmark = pytest.mark.long

LATE_S = 15  # on a busy machine, a reading of another process may be this old; the skew is 60 s


def misplaced(shell):
    """The operations that have seen a misplaced replica so far."""
    time.sleep(1)  # each look reads the whole history
    with contextlib.suppress(OSError, UsageError, Suspected):
        return [index for _, (index,), *_ in find_misplaced(History.load(shell.newest().path))]
    return []


def test_replicas_stay_in_their_zones_until_somebody_moves_them_by_hand(shell):
    # One write in 100 moves a replica. This seed has several such writes early.
    process = shell.start(
        "run", "placement", "--cluster", "docker", "--kv", "4", "--time-limit", "5m", "--nemesis", "none",
        "--seed", "18", "--bug", "application:move-by-hand", "--client-anomalies", "ignore", "--no-keep-data",
        *SMALLEST, *shell.images,
    )  # fmt: skip
    wait_until(lambda: misplaced(shell), process)
    process.send_signal(signal.SIGINT)
    out, err = process.communicate()
    assert process.returncode == ExitCode.ANOMALY, out + err
    assert "misplaced replica" in out
    first_move = next(op for op in History.load(shell.newest().path).ops() if op.f == "move-by-hand")
    assert min(misplaced(shell)) > first_move.index


def test_a_node_that_cannot_start_is_reported_with_the_cause(shell):
    broken = shell.folder / "pd.toml"
    broken.write_text("max-request-bytes = 'no number'\n")  # a key that only PD checks
    done = shell.run("run", "bank", "--cluster", "docker", "--pd-config", str(broken), *TWO_NODES, *shell.images)
    assert done.returncode == ExitCode.ENVIRONMENT
    assert re.search(r"pd\d refuses its configuration: .+", done.stderr)
    assert "Traceback" not in done.stderr
    assert shell.clusters() == []
    [run] = (shell.folder / "runs").glob("bank/2*")
    assert f"see {run.relative_to(shell.folder)}/logs" in done.stderr
    assert list(run.glob("logs/pd*.log"))


def test_missing_images_and_used_names_and_subnets_are_errors(shell):
    images = ("--pd-image", "127.0.0.1:1/pd", "--kv-image", "127.0.0.1:1/tikv", "--version", "no-such-tag")
    absent = shell.run("run", "bank", "--cluster", "docker", *SMALL, *images)
    assert absent.returncode == ExitCode.ENVIRONMENT
    assert "no-such-tag is missing and cannot be pulled" in absent.stderr
    first = shell.run("cluster", "up", "--name", "first", "--pd", "1", "--kv", "1", *QUICK, *shell.images)
    assert first.returncode == 0, first.stderr
    assert first.stdout == "docker:first\n"
    second = shell.run("cluster", "up", "--name", "second", *QUICK, *shell.images)
    assert second.returncode == ExitCode.ENVIRONMENT
    assert f"{SUBNET} is in use: choose another one" in second.stderr
    assert re.search(r"or remove an old cluster \([^)]*first", second.stderr)
    again = shell.run("cluster", "up", "--name", "first", "--subnet", OTHER_SUBNET, *shell.images)
    assert again.returncode == ExitCode.ENVIRONMENT
    assert "the cluster 'first' exists already" in again.stderr
    assert "kv1" in shell.run("cluster", "status", "first").stdout  # the refused attempt did not remove it
    assert shell.run("cluster", "logs", "first").returncode == 0
    assert {path.name for path in (shell.folder / "logs").iterdir() if path.stat().st_size} == {"pd1.log", "kv1.log"}
    assert shell.run("cluster", "down", "first").returncode == 0
    assert shell.clusters() == []
    assert shell.run("cluster", "down", "first").returncode == ExitCode.USAGE
    assert shell.run("cluster", "status", "first").returncode == ExitCode.USAGE


def is_locked(cluster):
    """Whether a process holds the socket of ``lock_cluster``. An attempt to take it could make that process fail."""
    return f" @quorumquake/{cluster}\n".encode() in Path("/proc/net/unix").read_bytes()


IN_FORCE = """
scenario = 1
workload = "bank"
time-limit = "10m"
faults = [
  { name = "a", at = "1s", kind = "clock-skew", on = "pd1", offsets_ms = -1000 },
  { name = "b", with = "a", kind = "stale-lease", on = "kv3" },
  { name = "c", with = "b", kind = "pause", on = "kv2" },
  { with = "c", kind = "kill", on = "kv1" },
]
"""


def kill_and_heal(shell, process):
    down = shell.run("cluster", "down", "kept")
    assert (down.returncode, "another run uses" in down.stderr) == (ExitCode.ENVIRONMENT, True)
    clients = descendants(process.pid)
    process.kill()
    _, err = process.communicate()
    assert process.returncode == -signal.SIGKILL, err  # not its own exit
    # Not ``latest``: that is an earlier run if this one was killed before its first operation.
    folder = RunFolder(max((shell.folder / "runs" / "bank").glob("*seed*")))
    begun = folder.history.exists() and folder.history.stat().st_size > 0
    assert not begun or (clients and History.load(folder.path).n > 0)
    healed = shell.run("cluster", "heal", str(folder.path))
    assert healed.returncode == 0, healed.stderr
    (status,) = json.loads(shell.run("cluster", "status", "kept", "--format", "json").stdout)
    assert status["in force"] == []
    assert all(words.endswith(" running") for words in status["nodes"].values()), status
    assert end_soon(clients)
    checked = shell.run("check", str(folder.path))
    expected = {ExitCode.VALID, ExitCode.UNKNOWN} if begun else {ExitCode.USAGE}
    assert checked.returncode in expected, (checked.stdout, checked.stderr)


@cleaning
def test_heal_undoes_everything_that_a_killed_harness_leaves(shell):
    """The first kill comes while four faults are in force, and each further one at a random moment."""
    up = shell.run("cluster", "up", "--name", "kept", "--pd", "1", *QUICK, *shell.images)
    assert up.returncode == 0, up.stderr
    (shell.folder / "faults.toml").write_text(IN_FORCE)
    process = shell.start("run", "--scenario", "faults.toml", "--cluster", "docker:kept", *LOAD)
    starts = {"start-clock-skew", "start-stale-lease", "start-pause", "start-kill"}
    wait_until(lambda: shell.verified_faults().keys() >= starts, process)
    kill_and_heal(shell, process)

    chance = random.Random(11)
    for _ in range(1, int(os.environ.get("QUORUMQUAKE_KILLS", "1"))):
        process = shell.start(
            "run", "bank", "--cluster", "docker:kept", "--nemesis", "partition,kill,pause,clock,network",
            "--nemesis-interval", "2", "--time-limit", "120", *LOAD,
        )  # fmt: skip
        time.sleep(chance.uniform(6, 15))
        wait_until(lambda: is_locked("kept"), process)  # otherwise `cluster down` would remove the cluster
        kill_and_heal(shell, process)

    sound = shell.run_with_retries(
        "run", "bank", "--cluster", "docker:kept", "--nemesis", "none", "--time-limit", "2", *LOAD
    )
    assert sound.returncode == 0, sound.stdout + sound.stderr
    assert shell.run("cluster", "clean").returncode == 0
    assert shell.clusters() != []  # a kept cluster stays
    assert shell.run("cluster", "down", "kept").returncode == 0
    assert shell.clusters() == []


@cleaning
def test_clean_removes_an_incomplete_cluster_only_if_its_creator_has_ended(shell):
    process = shell.start("cluster", "up", "--name", "half", "--pd", "1", *QUICK, *shell.images)
    wait_until(shell.clusters, process)
    process.send_signal(signal.SIGSTOP)
    assert shell.run("cluster", "clean").returncode == 0
    assert shell.clusters() == ["half"]  # it is being created
    process.kill()
    process.communicate()
    assert "half: never finished" in shell.run("cluster", "status", "half").stdout
    assert shell.run("cluster", "clean").returncode == 0
    assert shell.clusters() == []


def descendants(root: int) -> list[Path]:
    """All processes below ``root``."""
    parents: dict[int, int] = {}
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            parents[int(path.name)] = int((path / "stat").read_text().rpartition(")")[2].split()[1])
    found = {root}
    while more := {pid for pid, parent in parents.items() if parent in found} - found:
        found |= more
    return [Path("/proc") / str(pid) for pid in found - {root}]


def end_soon(processes: list[Path]) -> bool:
    """Whether all of them end within a minute."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        if not any((path / "exe").exists() for path in processes):  # a zombie has none
            return True
        time.sleep(0.1)
    return False


def off_by_s(log: Path) -> list[float]:
    """For each line of PD's log, the difference between its own time and the engine's."""
    found = re.findall(r"^(\S{26})\S*Z \[(\S+ \S+) \+00:00\]", log.read_text(), flags=re.MULTILINE)
    pairs = ((datetime.fromisoformat(true), datetime.strptime(own, "%Y/%m/%d %H:%M:%S.%f")) for true, own in found)  # noqa: DTZ007
    return [(own - true).total_seconds() for true, own in pairs]


async def tso_off_by_s(addresses: tuple[str, ...], leader: str) -> float:
    api = PdApi(addresses)
    try:
        return (await api.tso_physical_ms(leader) or 0) / 1000 - time.time()
    finally:
        await api.close()


async def wal_sync_seconds(address: str) -> float:
    """Return how long a member of PD has waited for the syncs of its log, by etcd's own histogram."""
    async with httpx.AsyncClient(trust_env=False, timeout=30) as client:
        page = await client.get(f"http://{address}/metrics")
    return float(re.findall(r"^etcd_disk_wal_fsync_duration_seconds_sum (.+)", page.text, re.MULTILINE)[0])


def test_a_skew_of_pds_leader_shows_in_the_tso_and_in_its_log(shell, tmp_path):
    up = shell.run("cluster", "up", "--name", "minute", "--kv", "1", *QUICK, *shell.images)
    assert up.returncode == 0, up.stderr
    cluster = DockerCluster.existing("minute")

    async def main() -> None:
        await cluster.find_networks()
        await cluster.faults.look()
        leader = cluster.faults.pd_leader()
        assert leader is not None
        address = next(node.host_port for node in cluster.layout.nodes if node.name == leader)
        assert await tso_off_by_s(cluster.pd_addresses, address) == pytest.approx(0, abs=LATE_S)

        skewed_at = time.time()
        there = await cluster.faults.skew(leader, 60 * SECOND)
        assert there.verified
        assert there.measured["wall_before_ms"] == pytest.approx(0, abs=1)
        assert there.measured["wall_ms"] == pytest.approx(60_000, abs=1)
        assert there.measured["tso_offset_ms"] == pytest.approx(60_000, abs=1000 * LATE_S)
        assert await cluster.residue() == [f"the wall clock of {leader} is off by 60000 ms"]

        gone = await cluster.faults.skew(leader, 0)
        assert gone.verified
        assert gone.measured["wall_before_ms"] == pytest.approx(60_000, abs=1)
        assert gone.measured["wall_ms"] == pytest.approx(0, abs=1)
        # The TSO never falls back: it stands still until true time has caught up.
        assert await tso_off_by_s(cluster.pd_addresses, address) + time.time() >= skewed_at + 60 - LATE_S
        await cluster.faults.transfer_pd_leader()  # so that the old leader logs something
        await cluster.save_logs(tmp_path)
        offs = off_by_s(tmp_path / f"{leader}.log")
        assert max(offs) == pytest.approx(60, abs=LATE_S)
        assert offs[-1] == pytest.approx(0, abs=LATE_S)

        await cluster.faults.skew(leader, -60 * SECOND)
        refused = shell.run("run", "bank", "--cluster", "docker:minute", "--nemesis", "none")
        assert refused.returncode == ExitCode.ENVIRONMENT
        assert f"the wall clock of {leader} is off by -60000 ms; heal the cluster first" in refused.stderr
        before_s = await wal_sync_seconds(address)
        SyncDelay((await cluster.servers[leader].state()).pid).set(300)
        assert (await cluster.faults.evict_leaders("kv1", on=True)).verified  # PD writes that to its log
        assert await cluster.leader_moves.residue() == ["PD evicts the leaders of kv1"]
        assert (
            await until(lambda: wal_sync_seconds(address), lambda found: found >= before_s + 0.3, 60) >= before_s + 0.3
        )
        assert f"each sync of {leader} takes 300 ms longer" in await cluster.residue()
        assert shell.run("cluster", "heal", "minute").returncode == 0  # by another process
        assert await cluster.residue() == []
        assert await cluster.api.evicted_stores() == []
        await cluster.close()

    asyncio.run(main())
    assert shell.run("cluster", "down", "minute").returncode == 0
    assert shell.clusters() == []
