"""Servers that end by themselves in Docker, on the stand-in (tests/support/standin/README.md)."""

from __future__ import annotations

import asyncio
import time

import pytest

from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART
from quorumquake.cluster.tikv_in_docker import DockerCluster
from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALL, SMALLEST, SUBNET

pytestmark = pytest.mark.long


def server(engine, cluster, node):
    labels = [f"{CLUSTER}={cluster}", f"{PART}={SERVER_PART}", f"{NODE}={node}"]
    (found,) = engine.containers.list(filters={"label": labels})
    return found


def wait_for_operations(folder):
    """Wait until the run has recorded some operations; return its history file."""
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        for history in folder.glob("runs/*/*seed*/history.jsonl"):
            if history.read_bytes().count(b"\n") > 100:
                return history
        time.sleep(0.2)
    pytest.fail("the run records nothing")


@pytest.mark.parametrize(
    ("signal", "code", "verdict"),
    [
        ("SIGKILL", ExitCode.UNKNOWN, "kv2 ended, although no fault had stopped it, at"),
        ("SIGSEGV", ExitCode.ANOMALY, "Anomaly found on a cluster in Docker: server crashed"),
    ],
)
def test_a_server_that_ends_by_itself_is_no_valid_run(shell, docker_engine, signal, code, verdict):
    again = signal == "SIGSEGV"
    options = ("--cluster", "docker", "--nemesis", "none", "--time-limit", "20", "--client-anomalies", "ignore")
    run = shell.start("run", "set", *options, *SMALLEST, *shell.images)
    wait_for_operations(shell.folder)
    (cluster,) = shell.clusters()
    container = server(docker_engine, cluster, "kv2")
    container.kill(signal)
    if again:
        container.wait()
        container.start()  # before the harness looks
    out, err = run.communicate(timeout=300)
    assert run.returncode == code, out + err
    assert verdict in " ".join(out.split())
    assert ("down until the end" in " ".join(out.split())) != again
    assert "kv2 " in err  # reported during the run
    assert ("SIGSEGV" in err) == (signal == "SIGSEGV")  # with the reason in its log
    checked = shell.run("check", str(shell.newest().path))  # later, without the cluster
    assert checked.returncode == code
    assert verdict in " ".join(checked.stdout.split())


def test_a_run_whose_only_store_crashed_for_good_gives_up_its_final_reads(shell, docker_engine):
    (shell.folder / "kv.toml").write_text(f"[standin]\nfailed-starts = {list(range(2, 999))}\n")
    options = ("--cluster", "docker", "--kv", "1", "--kv-config", "kv.toml", "--nemesis", "none", "--time-limit", "10")
    run = shell.start("run", "bank", *options, *SMALLEST, *shell.images)
    wait_for_operations(shell.folder)
    server(docker_engine, *shell.clusters(), "kv1").kill("SIGSEGV")
    out, err = run.communicate(timeout=400)
    assert run.returncode == ExitCode.ANOMALY, out + err
    assert shell.results()["failure"].startswith("the run gave up its final reads")
    assert err.count("failed to get timestamp from PD") == 1
    assert shell.run("check", str(shell.newest().path)).returncode == ExitCode.ANOMALY
    assert shell.results()["failure"].startswith("the run gave up its final reads")


GATE = f"""
workloads = ["bank"]
nemesis = ["none"]
seeds = "1"
known = "known.toml"

[options]
cluster = "docker"
client = "client-go"
pd = 1
time-limit = "45s"
subnet = "{SUBNET}"
rate = 40
concurrency = 6
"""
KNOWN = """
[[known]]
anomaly = "server-crash"
text = "SIGSEGV: segmentation violation"
link = "https://github.com/tikv/tikv/issues/12345"
until = 2099-12-31
"""


@pytest.mark.parametrize(
    ("crashes", "code"),
    [({"kv2": "SIGSEGV"}, ExitCode.VALID), ({"kv2": "SIGSEGV", "kv1": "SIGABRT"}, ExitCode.ANOMALY)],
)
def test_a_gate_with_a_known_panic_is_green_and_with_another_one_red(shell, docker_engine, crashes, code):
    images = dict(zip(("pd-image", "kv-image", "version"), shell.images[1::2], strict=True))
    (shell.folder / "gate.toml").write_text(GATE + "".join(f'{name} = "{value}"\n' for name, value in images.items()))
    (shell.folder / "known.toml").write_text(KNOWN)
    gate = shell.start("gate", "gate.toml")
    wait_for_operations(shell.folder)
    (cluster,) = shell.clusters()
    for node, signal in crashes.items():
        server(docker_engine, cluster, node).kill(signal)
        time.sleep(5)  # the harness starts it again
    out, err = gate.communicate(timeout=300)
    assert gate.returncode == code, out + err
    assert "known: tikv#12345 (server-crash): 1 anomaly, accepted until 2099-12-31" in " ".join(out.split())
    assert ("SIGABRT" in out) == (code == ExitCode.ANOMALY)
    checked = shell.run("check", str(shell.newest().path))  # the run folder has the entries
    assert checked.returncode == code


def test_a_store_that_gives_up_while_it_starts_is_started_again(shell):
    config = shell.folder / "kv.toml"
    config.write_text("[standin]\nfailed-starts = [1, 3]\n")
    options = ("--name", "weak", "--pd", "1", "--kv", "1", "--kv-config", str(config))
    up = shell.run("cluster", "up", *options, *SMALL[:2], *shell.images)
    assert up.returncode == 0, up.stderr
    assert "kv1 gave up while it started (exit code 1): starting it again" in up.stderr
    cluster = DockerCluster.existing("weak")

    async def main():
        await cluster.find_networks()
        await cluster.faults.look()
        assert (await cluster.faults.kill("kv1")).verified
        assert await cluster.find_exits(0) == []  # the fault holds it down
        started = await cluster.faults.start("kv1")
        assert started.verified
        assert started.measured["answers"]
        (found,) = await cluster.find_exits(0)
        assert (found.node, found.failed_starts, found.recovered) == ("kv1", 1, True)
        assert "failed to get timestamp from PD" in found.lines[0]
        await cluster.close()

    asyncio.run(main())
    assert shell.run("cluster", "down", "weak").returncode == 0
