"""Clusters on an engine that shares neither network nor processes nor files with the harness."""

import asyncio
import contextlib
import json
import os
import re
import subprocess
import sys

import docker.errors
import pytest

from quorumquake.cluster.connections import tunnels
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.hosts.docker import images, locality, remote
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.objects import create_network, find_clusters, remove_cluster
from quorumquake.cluster.hosts.docker.ownership import LOCK_HOLDER
from quorumquake.cluster.hosts.docker.remote import Tunnel
from quorumquake.cluster.hosts.exits import ServerEvent
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.cluster.tikv_in_docker.existing import is_orphaned
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from tests.support.docker.local_image import IMAGE, ensure_local_image
from tests.support.docker.remote_engine import remote_engine
from tests.support.docker.shell import SMALLEST, SUBNET, Shell, wait_until
from tests.support.needs import need_root

one_engine = pytest.mark.xdist_group("remote-engine")
SCENARIO = """
scenario = 1
workload = "bank"
time-limit = "36s"
faults = [  # late, so that enough operations succeed before them
  { at = "12s", for = "2s", kind = "partition", on = "kv1" },
  { at = "15s", for = "2s", kind = "pause", on = "kv2" },
  { at = "18s", for = "2s", kind = "kill", on = "kv3" },
]
"""
HOLD_LOCK = """
import sys
from quorumquake.cluster.hosts.docker import engine
from quorumquake.cluster.hosts.docker import remote
lock = remote.RemoteLock(engine.Engine(), "held")
print("locked", flush=True)
sys.stdin.read()
"""
ECHO = """
import socket
with socket.create_server(("", 7)) as server:
    while True:
        with server.accept()[0] as connection:
            while data := connection.recv(65536):
                connection.sendall(data)
"""


@pytest.fixture(scope="module")
def docker_host(docker_engine, standin_images):
    need_root()
    pd, kv, tag = standin_images
    with contextlib.closing(Engine()) as local:
        ensure_local_image(local)
    with remote_engine([IMAGE, f"{pd}:{tag}", f"{kv}:{tag}"]) as host:
        yield host


@pytest.fixture
def engine(docker_host, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", docker_host)
    monkeypatch.setenv(images.VARIABLE, IMAGE)
    with contextlib.closing(Engine()) as engine:
        yield engine
        for found in find_clusters(engine):
            remove_cluster(engine, found.name)


@pytest.fixture
def shell(engine, standin_images, tmp_path):
    return Shell(tmp_path, standin_images)


@one_engine
def test_the_engine_is_remote_and_the_local_one_is_not(engine, monkeypatch):
    assert not locality.shares_machine(engine)
    monkeypatch.delenv("DOCKER_HOST")
    with contextlib.closing(Engine()) as local:
        assert locality.shares_machine(local)


@one_engine
@pytest.mark.usefixtures("refusing_proxy")
def test_the_bank_is_valid_under_verified_faults(engine, shell):
    (shell.folder / "faults.toml").write_text(SCENARIO)
    done = shell.run_with_retries("run", "--scenario", "faults.toml", "--cluster", "docker", *SMALLEST, *shell.images)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert "faults: 3 verified" in " ".join(done.stdout.split())
    logs = list((shell.folder / "runs" / "latest").glob("*/kv?.log"))
    assert len(logs) == 3
    assert all(log.stat().st_size for log in logs)
    assert engine.api.containers(all=True, filters={"label": "quorumquake.cluster"}) == []
    assert find_clusters(engine) == []


@one_engine
def test_two_jobs_each_reach_their_own_cluster(engine, shell):
    two = ("--seeds", "1-2", "--jobs", "2", "--nemesis", "none", "--kv", "1", "--time-limit", "10m")
    process = shell.start("run", "set", "--cluster", "docker", *two, *SMALLEST, *shell.images)

    def are_both_served():
        histories = shell.folder.glob("runs/set/*-seed*/history.jsonl")
        return sum(each.read_bytes().count(b'"ok"') > 20 for each in histories) == 2

    try:
        wait_until(are_both_served, process)
        servers = engine.api.containers(filters={"label": "quorumquake.part=server"})
        cores = {engine.api.inspect_container(each)["HostConfig"]["CpusetCpus"] for each in servers}
    finally:
        process.terminate()
        out, err = process.communicate()
    assert process.returncode == ExitCode.INTERRUPTED, out + err
    assert len(cores) == min(2, len(os.sched_getaffinity(0)))
    assert find_clusters(engine) == []


@one_engine
def test_a_kept_cluster_is_healed_and_no_process_here_is_signalled(engine, shell, monkeypatch):
    up = shell.run("cluster", "up", "--pd", "1", "--kv", "1", "--subnet", SUBNET, *shell.images)
    assert up.returncode == 0, up.stderr

    async def kill_a_frozen_store():
        cluster = DockerCluster.existing("default")
        try:
            await cluster.find_networks()
            assert (await cluster.faults.pause("kv1")).verified
            assert (await cluster.faults.kill("kv1")).verified
        finally:
            await cluster.close()

    with monkeypatch.context() as patch:
        patch.setattr(os, "kill", lambda *given: pytest.fail(f"os.kill{given}"))
        asyncio.run(kill_a_frozen_store())
    assert "in force: kv1 is dead" in shell.run("cluster", "status").stdout
    healed = shell.run("cluster", "heal")
    assert healed.returncode == 0, healed.stderr
    assert engine.api.inspect_container("qq-default-kv1")["State"]["Running"]
    assert shell.run("cluster", "down").returncode == 0
    assert find_clusters(engine) == []


@one_engine
def test_the_lock_protects_a_cluster_until_its_holder_is_killed(engine):
    create_network(engine, "held", SUBNET, b"{}", LOCK_HOLDER)
    with subprocess.Popen([sys.executable, "-c", HOLD_LOCK], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout.readline() == b"locked\n"
            with pytest.raises(EnvironmentFailure, match="another run uses the cluster 'held'"):
                remote.RemoteLock(engine, "held")
            assert not is_orphaned(*find_clusters(engine))
        finally:
            holder.kill()
    with contextlib.suppress(docker.errors.NotFound):  # it may be gone already
        engine.api.wait("qq.held.lock", condition="removed")
    assert is_orphaned(*find_clusters(engine))
    remote.RemoteLock(engine, "held").close()


@one_engine
def test_the_tunnel_carries_much_data_and_comes_back(engine):
    api, address = engine.api, SUBNET.replace("0/24", "2")
    create_network(engine, "echo", SUBNET, b"{}", LOCK_HOLDER)
    network = api.create_host_config(network_mode="qq-echo")
    labels = {"quorumquake.cluster": "echo"}
    api.start(api.create_container(IMAGE, ["python3", "-c", ECHO], name="echo", host_config=network, labels=labels))

    async def answer_to(target, data=b""):
        proxy = tunnels.go_environment(f"{address}:7")["HTTPS_PROXY"].removeprefix("http://").split(":")
        reader, writer = await asyncio.open_connection(*proxy)
        with contextlib.closing(writer):
            writer.write(f"CONNECT {target} HTTP/1.1\r\n\r\n".encode() + data)
            head = await reader.readline() + await reader.readline()
            return head and await reader.readexactly(len(data))

    async def use():
        with contextlib.closing(Tunnel(engine, "echo", SUBNET)) as tunnel:
            await tunnel.open()
            async with asyncio.timeout(300):
                while not await tunnels.knock(address, 7):  # noqa: ASYNC110
                    await asyncio.sleep(0.1)
                assert not await tunnels.knock(address, 8)
                assert await answer_to(f"{address}:7", data := os.urandom(5_000_000)) == data
                proxy = Proxy()  # that of connection-cut
                reader, writer = await asyncio.open_connection(*await proxy.route((address, 7)))
                with contextlib.closing(writer):
                    writer.write(b"hello")
                    assert await reader.readexactly(5) == b"hello"
                await proxy.close()
                assert await answer_to("echo:7", b"x") == b""  # only addresses of the subnet, no names
                api.remove_container("qq.echo.tunnel", force=True)
                while not await tunnels.knock(address, 7):  # noqa: ASYNC110
                    await asyncio.sleep(0.1)

    asyncio.run(use())
    assert "HTTPS_PROXY" not in tunnels.go_environment(f"{address}:7")


@one_engine
def test_the_engine_builds_the_image_of_the_helpers_or_says_why_not(engine, tmp_path, monkeypatch):
    monkeypatch.delenv(images.VARIABLE)
    monkeypatch.setattr(images, "DOCKERFILE", recipe := tmp_path / "Dockerfile")
    recipe.write_text(f"FROM {IMAGE}\nRUN exit 7\n")
    with pytest.raises(EnvironmentFailure, match=f"cannot build .*code: 7.*{images.VARIABLE}"):
        images.ensure_helper_image(engine)
    recipe.write_text(f"FROM {IMAGE}\nLABEL built=yes\n")
    assert engine.api.inspect_image(images.ensure_helper_image(engine))["Config"]["Labels"] == {"built": "yes"}


@one_engine
@pytest.mark.usefixtures("refusing_proxy")
def test_a_build_uses_the_proxy_of_the_user(engine, tmp_path, monkeypatch):
    monkeypatch.delenv(images.VARIABLE)
    monkeypatch.setattr(images, "DOCKERFILE", recipe := tmp_path / "Dockerfile")
    recipe.write_text(f'FROM {IMAGE}\nRUN test -n "$https_proxy"\n')
    with contextlib.closing(Engine()) as behind_proxy:
        assert engine.api.inspect_image(images.ensure_helper_image(behind_proxy))


@one_engine
def test_doctor_and_run_name_what_works_there(shell):
    found = {each["subject"]: each for each in json.loads(shell.run("doctor", "--format", "json").stdout)}
    assert "through a tunnel" in found["docker"]["text"]
    assert [found[f"fault: {name}"]["state"] for name in ("partition", "clock", "delay")] == ["ok", *["missing"] * 2]
    assert [found[f"nemesis: {name}"]["state"] for name in ("pause", "clock", "delay")] == ["ok", *["missing"] * 2]
    assert re.match(r"/run/data, [\d.]+ of [\d.]+ GB free", found["docker's disk"]["text"])
    for fault in ("clock", "network", "power-loss"):
        refused = shell.run("run", "bank", "--cluster", "docker", "--nemesis", fault, *SMALLEST, *shell.images)
        assert refused.returncode == ExitCode.ENVIRONMENT
        assert re.search("Docker engine (does not share|that shares) this machine", " ".join(refused.stderr.split()))


@pytest.mark.parametrize("ahead_ns", [-(10**12), 10**12])
def test_an_exit_has_our_time_if_the_clock_of_the_engine_differs(ahead_ns, monkeypatch):
    def within(since, until):
        return since <= ahead_ns + 15 <= until

    def find_events(_engine, _cluster, since, until):
        event = ServerEvent(ahead_ns + 15, "kv1", 137, lambda since, until, _: b"panic" * within(since, until))
        return [event] * within(since, until)

    monkeypatch.setattr(remote, "find_events", find_events)
    access = remote.RemoteAccess(None, "test", SUBNET)
    access.ahead_ns = ahead_ns
    (event,) = access.find_events(10, 20)
    assert (event.at, event.read_log(10, 20, 1)) == (15, b"panic")
