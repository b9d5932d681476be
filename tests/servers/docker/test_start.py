"""A cluster starts on the machines of users: behind a proxy, with rootless Docker, and on a nearly full disk."""

import asyncio
import contextlib
import http.server
import json
import shutil
import socket
import subprocess
import sys
import threading
from types import SimpleNamespace

import docker
import pytest

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.hosts.docker import locality
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.tikv.access_check import probe
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_py import install
from quorumquake.cluster.tikv.pd import readiness
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.cli.doctor.command import doctor, examine
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.nemesis.registry import NEMESES
from tests.support.docker.shell import QUICK, ROOT, SUBNET
from tests.support.needs import need_root
from tests.support.standin.processes import StandIn

OPTIONS = DockerOptions(pd=1, kv=3, pd_image="pd", kv_image="kv", version="1", subnet=SUBNET)
TINY = ("--pd", "1", "--kv", "1", *QUICK)
SHORT = ("--nemesis", "none", "--time-limit", "2", "--rate", "40", "--concurrency", "4")
GIB = 1 << 30
CONNECT = """
import asyncio, sys, quorumquake
async def main(url, *clients):
    for client in clients:
        await quorumquake.connect(url, client).current_timestamp()
asyncio.run(main(*sys.argv[1:]))
"""


async def nothing():
    pass


# A proxy.


def test_clients_do_not_use_the_proxy_of_the_shell(shell, use_refusing_proxy):
    """The servers are in Docker, because Go uses no proxy for the loopback interface."""
    build_program()
    up = shell.run("cluster", "up", "--name", "beside-proxy", *TINY, *shell.images)
    assert up.returncode == 0, up.stderr
    use_refusing_proxy()
    url = f"pd://{SUBNET.replace('0/24', '2')}:2379"
    done = shell.run_with_retries("run", "bank", "--cluster", url, *SHORT)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    clients = ["client-go", *["tikv-client"] * install.is_available()]
    subprocess.run([sys.executable, "-c", CONNECT, url, *clients], cwd=ROOT, check=True, timeout=120)


def test_a_user_whose_cluster_is_behind_the_proxy_learns_that_clients_do_not_use_it(use_refusing_proxy):
    async def current_timestamp():
        raise UnavailableBeforeCommit("timeout")

    use_refusing_proxy()
    with pytest.raises(EnvironmentFailure, match=r"no PD answers.* directly, not through https_proxy"):
        asyncio.run(probe(SimpleNamespace(current_timestamp=current_timestamp), ["pd1:2379"]))


def test_an_engine_at_an_address_is_reached_directly_if_the_proxy_refuses(use_refusing_proxy, monkeypatch):
    class Version(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"ApiVersion": "1.41", "Version": "20.10"}')

    use_refusing_proxy()
    with http.server.HTTPServer(("127.0.0.1", 0), Version) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{server.server_port}")
        try:
            with contextlib.closing(Engine()) as engine:
                assert (engine.version, engine.api.api_version) == ("20.10", "1.41")
        finally:
            server.shutdown()


# Rootless Docker.


@pytest.mark.parametrize("cgroups", ["systemd", "none"])
@pytest.mark.usefixtures("docker_engine")
def test_a_rootless_engine_is_remote_although_it_runs_in_our_network(monkeypatch, cgroups):
    """The local engine answers as a rootless one does. Since 29.5, that also runs beside the harness."""
    about, rootless = docker.APIClient.info, ["name=seccomp,profile=default", "name=rootless"]
    answers = {"SecurityOptions": rootless, "CgroupDriver": cgroups}
    monkeypatch.setattr(docker.APIClient, "info", lambda api: about(api) | answers)
    monkeypatch.setattr("quorumquake.cluster.hosts.docker.remote.try_commands", _no_helpers)
    cluster = DockerCluster.new(OPTIONS)
    try:
        assert not cluster.shares_machine
        assert cluster.capabilities()["pause"].available == (cgroups != "none")
    finally:
        asyncio.run(cluster.close())


def _no_helpers(*_):
    raise EnvironmentFailure("this test has no image for helpers")


def test_the_helper_of_a_hosts_file_gets_the_socket_of_a_rootless_engine(docker_engine, tmp_path, monkeypatch):
    api = docker_engine.api
    (link := tmp_path / "s").symlink_to(api.get_adapter(api.base_url).socket_path)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{link}")
    monkeypatch.setattr(docker.APIClient, "info", lambda _: {"SecurityOptions": ["name=rootless"]})
    with contextlib.closing(Engine()) as engine:
        assert locality.own_socket(engine) == str(link)


@pytest.mark.parametrize(("listens", "cause"), [(True, "PD elected no leader"), (False, "could not connect to 127")])
def test_a_pd_that_cannot_be_reached_is_not_said_to_have_no_leader(monkeypatch, listens, cause):
    monkeypatch.setattr(readiness, "READY_S", 0)
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if listens:
            server.listen()
        addresses = [f"127.0.0.1:{server.getsockname()[1]}"]
        with pytest.raises(EnvironmentFailure, match=cause):
            asyncio.run(readiness.wait_for_leader(SimpleNamespace(leader=nothing), addresses, nothing))


# A nearly full disk.


@pytest.fixture
def on_full_disk(standin_binaries, tmp_path):
    """A real PD and three stores, not started yet, which will report that 1 of 20 GiB is free."""
    need_root()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={20 * GIB}", "tmpfs", tmp_path], check=True)
    standin = StandIn(standin_binaries, tmp_path, 3)
    try:
        for store in standin.stores:
            (snapshots := tmp_path / store.name / "snap").mkdir(parents=True)
            with (snapshots / "filler.sst").open("wb") as sparse:  # the stand-in counts only its own files as used
                sparse.truncate(19 * GIB)
        yield standin
    finally:
        standin.stop()
        subprocess.run(["umount", "--lazy", tmp_path], check=True)


def get_ready(standin):
    async def wait():
        api = PdApi([standin.pd_address])
        try:
            await readiness.wait_until_ready(api, 3, nothing)
        finally:
            await api.close()

    for server in (standin.pd, *standin.stores):
        server.start()
    asyncio.run(wait())


def test_our_configuration_of_pd_places_replicas_on_a_nearly_full_disk(on_full_disk):
    (on_full_disk.folder / "pd.toml").write_bytes(config_of(OPTIONS, "pd"))
    get_ready(on_full_disk)


def test_with_another_configuration_the_message_names_the_disk(on_full_disk, monkeypatch):
    monkeypatch.setattr(readiness, "STUCK_S", 1, raising=False)
    with pytest.raises(EnvironmentFailure, match=r"nearly full \(1\.\d of 21\.5 GB free\).*low-space-ratio"):
        get_ready(on_full_disk)


# doctor.


@pytest.mark.parametrize(
    ("free_gib", "state", "end"),
    [(1, "missing", "free some space"), (5, "ok", "low-space-ratio = 0.999"), (9, "ok", "GB free")],
)
def test_doctor_measures_the_disk_of_the_engine(docker_engine, monkeypatch, free_gib, state, end):
    folder, usage = docker_engine.info()["DockerRootDir"], shutil.disk_usage
    full = SimpleNamespace(free=free_gib * GIB, total=100 * GIB)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: full if path == folder else usage(path))
    (found,) = (each for each in examine() if folder in each.text)
    assert found.state == state
    assert found.text.endswith(end)


@pytest.mark.usefixtures("docker_engine")
def test_doctor_names_faults_as_nemesis_does_and_keeps_the_means_in_json(capsys):
    doctor({"format": "json"})
    found = {each["subject"]: each["state"] for each in json.loads(capsys.readouterr().out)}
    assert {"fault: degrade", "fault: queued_delay", "fault: delay", "fault: kill, stop, pause"} <= found.keys()
    doctor({})
    lines = [line.split() for line in capsys.readouterr().out.splitlines()]
    shown = {words[2]: words[0] for words in lines if words[1:2] in (["fault:"], ["nemesis:"])}
    assert {"partition", "kill", "clock", "network", "delay", "disk-full"} <= shown.keys() <= NEMESES.keys()
    assert (shown["delay"] == "ok") == ("ok" in (found["fault: delay"], found["fault: queued_delay"]))
