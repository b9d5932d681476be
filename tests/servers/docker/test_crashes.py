"""Servers that end by themselves in Docker, on the stand-in (tests/support/standin/README.md)."""

import asyncio
import time

import pytest

from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.server_exits import read_exits
from tests.support.docker.shell import SMALL, SMALLEST, SUBNET, wait_until

pytestmark = pytest.mark.long


def server(engine, cluster, node):
    labels = [f"{CLUSTER}={cluster}", f"{PART}={SERVER_PART}", f"{NODE}={node}"]
    (found,) = engine.containers.list(filters={"label": labels})
    return found


def crash_and_wait_for_restart(container, signal, harness):
    def started_at():
        container.reload()
        return container.attrs["State"]["StartedAt"]

    before = started_at()
    container.kill(signal)
    wait_until(lambda: started_at() != before, harness)


def known(*texts):
    """A known file that accepts the crashes with these texts."""
    entry = 'anomaly = "server-crash"\nlink = "https://github.com/tikv/tikv/issues/12345"\nuntil = 2099-12-31\n'
    return "".join(f'[[known]]\ntext = "{text}"\n{entry}' for text in texts)


def wait_for_operations(folder):
    """Wait until the run has recorded some operations; return its history file."""
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        for history in folder.glob("runs/*/*seed*/history.jsonl"):
            if history.read_bytes().count(b"\n") > 100:
                return history
        time.sleep(0.2)
    pytest.fail("the run records nothing")


def said(output):
    return " ".join(output.split())


def test_a_server_that_ends_by_itself_is_no_valid_run(shell, docker_engine):
    options = ("--cluster", "docker", "--nemesis", "none", "--time-limit", "20", "--client-anomalies", "ignore")
    run = shell.start("run", "set", *options, *SMALLEST, *shell.images)
    wait_for_operations(shell.folder)
    (cluster,) = shell.clusters()
    crashing = server(docker_engine, cluster, "kv2")
    crashing.kill("SIGSEGV")
    crashing.wait()
    crashing.start()  # before the harness looks
    server(docker_engine, cluster, "kv3").kill("SIGKILL")
    out, err = run.communicate(timeout=300)
    assert run.returncode == ExitCode.ANOMALY, out + err
    assert all(words in err for words in ("kv2 ", "kv3 ", "SIGSEGV"))  # reported during the run, with the reason
    exits = {each.node: (each.cause, each.restarted is None) for each in read_exits(shell.newest().exits)}
    assert exits == {"kv2": ("crash", False), "kv3": ("other", True)}

    checked = shell.run("check", str(shell.newest().path))  # later, without the cluster
    assert checked.returncode == ExitCode.ANOMALY
    for output in (out, checked.stdout):
        assert "Anomaly found on a cluster in Docker: the server kv2 crashed at" in said(output)

    (shell.folder / "known.toml").write_text(known("SIGSEGV: segmentation violation"))
    killed = shell.run("check", str(shell.newest().path), "--known", "known.toml")  # only the other exit remains
    assert killed.returncode == ExitCode.UNKNOWN, killed.stdout
    assert "kv3 ended, although no fault had stopped it, at" in said(killed.stdout)
    assert "down until the end" in said(killed.stdout)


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


def test_a_gate_with_a_known_panic_and_another_one_is_red_only_for_the_other(shell, docker_engine):
    images = dict(zip(("pd-image", "kv-image", "version"), shell.images[1::2], strict=True))
    (shell.folder / "gate.toml").write_text(GATE + "".join(f'{name} = "{value}"\n' for name, value in images.items()))
    (shell.folder / "known.toml").write_text(known("SIGSEGV: segmentation violation"))
    gate = shell.start("gate", "gate.toml", "--details")
    wait_for_operations(shell.folder)
    (cluster,) = shell.clusters()
    for node, signal in (("kv2", "SIGSEGV"), ("kv1", "SIGABRT")):
        crash_and_wait_for_restart(server(docker_engine, cluster, node), signal, gate)
    out, err = gate.communicate(timeout=300)
    assert gate.returncode == ExitCode.ANOMALY, out + err
    assert "known: tikv#12345 (server-crash): 1 anomaly, accepted until 2099-12-31" in said(out)
    assert "SIGABRT" in out
    checked = shell.run("check", str(shell.newest().path), "--details")  # the run folder has the entries
    assert checked.returncode == ExitCode.ANOMALY
    assert "known: tikv#12345 (server-crash): 1 anomaly" in said(checked.stdout)
    (shell.folder / "both.toml").write_text(known("SIGSEGV: segmentation violation", "SIGABRT"))
    accepted = shell.run("check", str(shell.newest().path), "--known", "both.toml")
    assert accepted.returncode == ExitCode.VALID, accepted.stdout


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
