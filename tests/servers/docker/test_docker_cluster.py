"""Whole runs on a cluster in Docker, with the images of the stand-in, not with TiKV."""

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

from quorumquake.cluster.linux.sync_delay import SyncDelay
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import HEAL_ALL
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system.aio import until
from quorumquake.reports.servers.series import read_series
from tests.support.docker.shell import OTHER_SUBNET, SMALL, SMALLEST, SUBNET, cleaning, wait_until

pytestmark = pytest.mark.long

LATE_S = 15  # on a busy machine, a reading of another process may be this old; the skew is 60 s


@pytest.mark.figures
def test_the_bank_survives_partitions_kills_pauses_and_skewed_clocks(shell):
    # Without --time-limit, the run ends as soon as it has shown enough, after a minute at the earliest.
    # tikv-client could drop a part of a commit of unknown outcome. Such commits are not read back.
    done = shell.run_with_retries(
        "run", "bank", "--cluster", "docker", "--client", "client-go", "--nemesis", "partition,kill,pause,clock",
        "--seed", "4", *SMALL, *shell.images,
    )  # fmt: skip
    results = shell.results()
    assert done.returncode == 0, done.stdout + done.stderr
    folder = shell.newest()
    history = History.load(folder.path)
    coverage = next(verdict for verdict in results["verdicts"] if verdict["checker"] == "coverage")
    assert coverage["details"]["faults"].keys() == {"partition", "kill", "pause", "clock"}
    assert all(counts["verified"] for counts in coverage["details"]["faults"].values())
    healing = [op for op in history.nemesis_ops() if op.f == HEAL_ALL][-1]  # repeats removals that were not verified
    assert healing.value["evidence"]["verified"]
    assert "this release is too old for the check for stalls" in results["warnings"]
    series = read_series(folder)
    assert series.views.keys() == {"kv1", "kv2", "kv3"}
    assert series.measures["cpu"].keys() == series.measures["memory"].keys() == {*series.views, "pd1", "pd2", "pd3"}
    assert series.busy
    assert series.pd_leaders
    logs = {path.name for path in (folder.path / "logs").glob("*.log")}
    assert logs == {"pd1.log", "pd2.log", "pd3.log", "kv1.log", "kv2.log", "kv3.log"}
    assert all(
        re.match(rb"\d{4}-\d\d-\d\dT[\d:.]+Z ", path.read_bytes()) for path in (folder.path / "logs").glob("*.log")
    )
    assert shell.clusters() == []


def test_the_bank_survives_restarts_new_stores_loss_and_killed_clients(shell):
    done = shell.run_with_retries(
        "run", "bank", "--cluster", "docker", "--nemesis", "membership,client-kill,network,stop,pd",
        "--seed", "5", "--client-anomalies", "ignore", *SMALL, *shell.images,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    coverage = next(verdict for verdict in shell.results()["verdicts"] if verdict["checker"] == "coverage")
    verified = {name for name, counts in coverage["details"]["faults"].items() if counts["verified"]}
    assert verified == {"membership", "client-kill", "network", "stop", "pd"}
    assert shell.clusters() == []


@pytest.mark.parametrize(("bug", "limit"), [("none", "10"), ("application:move-by-hand", "25")])
def test_replicas_stay_in_their_zones_unless_somebody_moves_them_by_hand(shell, bug, limit):
    # One write in 100 moves a replica. This seed has several such writes early, so even a slow run reaches them.
    done = shell.run_with_retries(
        "run", "placement", "--cluster", "docker", "--kv", "4", "--time-limit", limit, "--nemesis", "none",
        "--seed", "18", *(() if bug == "none" else ("--bug", bug)), "--client-anomalies", "ignore",
        *SMALLEST, *shell.images,
    )  # fmt: skip
    assert done.returncode == (ExitCode.VALID if bug == "none" else ExitCode.ANOMALY), done.stdout + done.stderr
    assert ("misplaced replica" in done.stdout) is (bug != "none")


def test_a_node_that_cannot_start_is_reported_with_the_cause(shell):
    broken = shell.folder / "pd.toml"
    broken.write_text("max-request-bytes = 'no number'\n")  # a key that only PD checks
    done = shell.run("run", "bank", "--cluster", "docker", "--pd-config", str(broken), *SMALL, *shell.images)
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
    first = shell.run("cluster", "up", "--name", "first", "--pd", "1", "--kv", "1", *SMALL[:2], *shell.images)
    assert first.returncode == 0, first.stderr
    assert first.stdout == "docker:first\n"
    second = shell.run("cluster", "up", "--name", "second", *SMALL[:2], *shell.images)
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


def wait_for_a_fault(shell, process):
    wait_until(lambda: any(file.stat().st_size for file in shell.folder.glob("runs/bank/*/journal.jsonl")), process)


def is_locked(cluster):
    """Whether a process holds the socket of ``lock_cluster``. An attempt to take it could make that process fail."""
    return f" @quorumquake/{cluster}\n".encode() in Path("/proc/net/unix").read_bytes()


def kills() -> int:
    return int(os.environ.get("QUORUMQUAKE_KILLS", "2"))


@cleaning
def test_heal_undoes_everything_that_a_killed_harness_leaves(shell):
    up = shell.run("cluster", "up", "--name", "kept", *SMALL[:2], *shell.images)
    assert up.returncode == 0, up.stderr
    chance = random.Random(11)
    for number in range(kills()):
        process = shell.start(
            "run", "bank", "--cluster", "docker:kept", "--nemesis", "partition,kill,pause,clock,network",
            "--nemesis-interval", "2", "--time-limit", "120", *SMALL[2:],
        )  # fmt: skip
        if number == 0:  # at least this one is killed among its faults
            wait_for_a_fault(shell, process)
        time.sleep(chance.uniform(6, 15))
        wait_until(lambda: is_locked("kept"), process)  # otherwise the next command would remove the cluster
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
        status = json.loads(shell.run("cluster", "status", "kept", "--format", "json").stdout)
        assert [cluster["in force"] for cluster in status] == [[]]
        assert all(words.endswith(" running") for words in status[0]["nodes"].values()), status
        assert end_soon(clients)
        checked = shell.run("check", str(folder.path))
        expected = {ExitCode.VALID, ExitCode.UNKNOWN} if begun else {ExitCode.USAGE}
        assert checked.returncode in expected, (checked.stdout, checked.stderr)
    sound = shell.run_with_retries(
        "run", "bank", "--cluster", "docker:kept", "--nemesis", "none", "--time-limit", "2", *SMALL[2:]
    )
    assert sound.returncode == 0, sound.stdout + sound.stderr
    assert shell.run("cluster", "clean").returncode == 0
    assert shell.clusters() != []  # a kept cluster stays
    assert shell.run("cluster", "down", "kept").returncode == 0
    assert shell.clusters() == []


@cleaning
def test_clean_removes_an_incomplete_cluster_only_if_its_creator_has_ended(shell):
    process = shell.start("cluster", "up", "--name", "half", "--pd", "1", *SMALL[:2], *shell.images)
    while not shell.clusters():
        time.sleep(0.05)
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
    """Whether all of them end within 5 s."""
    deadline = time.monotonic() + 5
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
    up = shell.run("cluster", "up", "--name", "minute", "--kv", "1", *SMALL[:2], *shell.images)
    assert up.returncode == 0, up.stderr
    cluster = DockerCluster.existing("minute")

    async def main() -> None:
        await cluster.find_networks()
        await cluster.faults.look()
        leader = cluster.faults.pd_leader()
        assert leader is not None
        address = next(node.host_port for node in cluster.layout.nodes if node.name == leader)
        assert await tso_off_by_s(cluster.pd_addresses, address) == pytest.approx(0, abs=LATE_S)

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
        assert await tso_off_by_s(cluster.pd_addresses, address) == pytest.approx(60, abs=LATE_S)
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
