"""Servers that end by themselves in Docker, on the stand-in (tests/support/standin/README.md)."""

import asyncio
import signal

import pytest

from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.stored.exits import read_exits
from tests.support.docker.shell import QUICK, SMALLEST, wait_until

pytestmark = pytest.mark.long


def server(engine, cluster, node):
    labels = [f"{CLUSTER}={cluster}", f"{PART}={SERVER_PART}", f"{NODE}={node}"]
    (found,) = engine.containers.list(filters={"label": labels})
    return found


def known(*texts):
    """A known file that accepts the crashes with these texts."""
    entry = 'anomaly = "server-crash"\nlink = "https://github.com/tikv/tikv/issues/12345"\nuntil = 2099-12-31\n'
    return "".join(f'[[known]]\ntext = "{text}"\n{entry}' for text in texts)


def has_operations(shell):
    return any(file.read_bytes().count(b"\n") > 100 for file in shell.folder.glob("runs/*/*seed*/history.jsonl"))


def said(output):
    return " ".join(output.split())


def test_a_server_that_ends_by_itself_is_no_valid_run(shell, docker_engine):
    options = ("--cluster", "docker", "--nemesis", "none", "--time-limit", "10m", "--client-anomalies", "ignore")
    run = shell.start("run", "set", *options, "--no-keep-data", *SMALLEST, *shell.images)
    wait_until(lambda: has_operations(shell), run)
    (cluster,) = shell.clusters()
    crashing = server(docker_engine, cluster, "kv2")
    crashing.kill("SIGSEGV")
    crashing.wait()
    crashing.start()  # before the harness looks
    server(docker_engine, cluster, "kv3").kill("SIGKILL")
    wait_until(lambda: len(read_exits(shell.newest().exits)) == 2, run)
    run.send_signal(signal.SIGINT)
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
    assert killed.returncode == ExitCode.INTERRUPTED, killed.stdout
    assert killed.stdout.startswith("Unknown")
    assert "kv3 ended, although no fault had stopped it, at" in said(killed.stdout)
    assert "down until the end" in said(killed.stdout)


def test_a_store_that_gives_up_while_it_starts_is_started_again(shell):
    config = shell.folder / "kv.toml"
    config.write_text("[standin]\nfailed-starts = [1, 3]\n")
    options = ("--name", "weak", "--pd", "1", "--kv", "1", "--kv-config", str(config))
    up = shell.run("cluster", "up", *options, *QUICK, *shell.images)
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
