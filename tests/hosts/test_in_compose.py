"""Faults in containers that Compose has started."""

import asyncio
import contextlib
import json
import shutil
import subprocess
import tomllib

import pytest

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.helper import HOST_PATHS
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, ensure_pause_image
from quorumquake.cluster.hosts.listed.container import JOB
from quorumquake.harness.core.errors import ExitCode
from tests.cluster.docker.shell import LANE, Shell
from tests.hosts import contract
from tests.hosts.bed import wait_for
from tests.hosts.fixtures import OWN, SERVER, verified_kinds
from tests.needs import need_program
from tests.standin.certificates import Authority, security_table

pytestmark = pytest.mark.xdist_group("compose")
NETWORK = f"198.19.{100 + LANE}"


@contextlib.contextmanager
def project(folder, name, services):
    compose = (
        [shutil.which("docker-compose")] if shutil.which("docker-compose") else [need_program("docker"), "compose"]
    )
    networks = {"default": {"ipam": {"config": [{"subnet": f"{NETWORK}.0/24"}]}}}
    (folder / "compose.json").write_text(json.dumps({"version": "2.4", "services": services, "networks": networks}))
    command = [*compose, "--project-name", name, "--file", folder / "compose.json"]
    try:
        done = subprocess.run([*command, "up", "--detach"], capture_output=True, text=True, check=False)
        assert not done.returncode, done.stderr
        yield
    finally:
        subprocess.run([*command, "down", "--volumes", "--timeout", "0"], capture_output=True, check=False)


@pytest.fixture
def small(docker_engine, standin_images, tmp_path):
    """Three containers with the programs of this machine and a restart policy; the drafted file for them."""
    with contextlib.closing(Engine()) as engine:
        ensure_pause_image(engine)
    server = SERVER.replace("/tmp/it's a log", "/dev/stdout") + "BEGIN { $SIG{TERM} = sub { exit } }"
    (tmp_path / "server.pl").write_text(server)
    paths = [path for path in HOST_PATHS if tmp_path.joinpath(path).exists()]
    volumes = [*(f"{path}:{path}:ro" for path in paths), f"{tmp_path}/server.pl:/server.pl:ro"]
    service = {"image": PAUSE_IMAGE, "entrypoint": ["/usr/bin/perl", "/server.pl"], "expose": [7000]}
    service |= {"volumes": volumes, "tmpfs": ["/run"], "restart": "always"}
    with project(tmp_path, f"small{LANE}", dict.fromkeys(("db1", "db2", "db3"), service)):
        drafted = Shell(tmp_path, standin_images).run("hosts", "--compose", f"small{LANE}")
        assert drafted.returncode == 0, drafted.stderr
        (tmp_path / "hosts.toml").write_text(drafted.stdout + OWN)
        nodes = tomllib.loads(drafted.stdout)["nodes"]
        yield tmp_path / "hosts.toml", {name: docker_engine.containers.get(n["container"]) for name, n in nodes.items()}


def state_of(engine, containers):
    found = []
    for container in containers.values():
        container.reload()
        helpers = engine.api.containers(all=True, filters={"label": f"{JOB}={container.name}"})
        found += [container.status, len(helpers)]
        if container.status == "running":
            rules = ["nsenter", "--net", "--target", str(container.attrs["State"]["Pid"]), "iptables", "-S"]
            found += [subprocess.run(rules, capture_output=True, check=False).stdout]
            found += [container.exec_run(["test", "-e", "/run/flag"]).exit_code]
    return found


def test_each_fault_is_verified_and_undoes_itself_if_the_harness_is_killed(small, docker_engine):
    file, containers = small
    before = state_of(docker_engine, containers)

    def crash():  # a signal by the engine would turn off the restart policy
        containers["db2"].exec_run(["sh", "-c", "kill -USR2 1"])

    asyncio.run(asyncio.wait_for(contract.each_fault_is_verified_and_undone(file, crash), 400))
    wait_for(lambda: state_of(docker_engine, containers) == before)
    contract.kill_the_harness_under_faults(file, "kill")
    wait_for(lambda: state_of(docker_engine, containers) == before)


def test_the_bank_is_valid_over_tls_on_servers_with_names_of_their_own_network(standin_images, tmp_path):
    pd_image, kv_image, tag = standin_images
    authority, pd = Authority(tmp_path / "tls"), f"{NETWORK}.200"
    servers, client = authority.issue("server", pd, "pd", "tikv1", "tikv2", "tikv3"), authority.issue("client")
    (tmp_path / "pd.toml").write_text(security_table("pd", servers))
    (tmp_path / "tikv.toml").write_text(security_table("tikv", servers))
    common = {"volumes": [f"{tmp_path}:{tmp_path}:ro"], "restart": "unless-stopped"}
    urls = ["--client-urls=https://0.0.0.0:2379", "--advertise-client-urls=https://pd:2379"]
    urls += ["--peer-urls=https://0.0.0.0:2380", "--advertise-peer-urls=https://pd:2380"]
    command = ["--data-dir=/data", f"--config={tmp_path}/pd.toml", *urls]
    services = {"pd": {"image": f"{pd_image}:{tag}", "command": command, "networks": {"default": {"ipv4_address": pd}}}}
    for name in ("tikv1", "tikv2", "tikv3"):
        command = ["--data-dir=/data", f"--config={tmp_path}/tikv.toml", "--pd-endpoints=pd:2379", "--raft-tick=300ms"]
        command += ["--addr=0.0.0.0:20160", f"--advertise-addr={name}:20160"]
        services[name] = {"image": f"{kv_image}:{tag}", "command": command}
    shell, url = Shell(tmp_path, standin_images), f"pd://{pd}:2379"
    tls = ("--cacert", client.cacert, "--cert", client.cert, "--key", client.key)
    with project(tmp_path, f"tikv{LANE}", {name: service | common for name, service in services.items()}):

        def draft():
            text = shell.run("hosts", url, "--compose", f"tikv{LANE}", *tls).stdout
            return "[nodes.kv3]" in text and text

        (tmp_path / "hosts.toml").write_text(wait_for(draft))
        options = ("--nemesis", "partition,kill,pause", "--time-limit", "60", "--rate", "40", "--concurrency", "6")
        done = shell.run_until_known(
            "run", "bank", "--cluster", url, *tls, "--hosts", "hosts.toml", *options, "--seed", "1"
        )
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert verified_kinds(shell.newest()) == {"partition", "kill", "pause"}
