"""Faults in containers that Compose has started."""

import asyncio
import contextlib
import subprocess
import tomllib

import pytest

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.helper import HOST_PATHS
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, ensure_pause_image
from quorumquake.cluster.hosts.inventory.container import JOB
from quorumquake.cluster.hosts.inventory.file import DOCKER, HostsFile, NodeEntry
from quorumquake.cluster.hosts.inventory.nodes import Inventory
from quorumquake.harness.core.errors import ExitCode
from tests.servers.hosts import contract
from tests.support.docker.shell import LANE, Shell
from tests.support.hosts.bed import wait_for
from tests.support.hosts.compose import project, tikv_services
from tests.support.hosts.fixtures import OWN, SERVER, verified_kinds

pytestmark = pytest.mark.xdist_group("compose")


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


def test_a_panic_is_found_in_the_log_file_of_a_container(docker_engine, tmp_path):
    with contextlib.closing(Engine()) as engine:
        ensure_pause_image(engine)
    script = "trap 'echo panic: planted >>tikv.log; exit 1' USR2; echo panic: old >tikv.log; echo up; sleep 600 & wait"
    volumes = [f"{path}:{path}:ro" for path in HOST_PATHS if tmp_path.joinpath(path).exists()]
    options = {"entrypoint": ["/bin/sh", "-c", script, "--log-file", "tikv.log"], "working_dir": "/work"}
    container = docker_engine.containers.run(PAUSE_IMAGE, volumes=volumes, network_mode="none", detach=True, **options)
    file = HostsFile(nodes={"kv1": NodeEntry("tikv", "127.0.0.1", (1,), DOCKER, container=container.name)})

    async def main():
        nodes = Inventory(file, tmp_path)
        try:
            await nodes.servers["kv1"].state()
            container.kill("SIGUSR2")
            container.wait()
            await nodes.servers.watch()
            return nodes.servers.exits.found(0)
        finally:
            await nodes.close()

    try:
        wait_for(container.logs)
        assert [(each.cause, each.lines) for each in asyncio.run(main())] == [("crash", ["panic: planted"])]
    finally:
        container.remove(force=True)


def test_the_bank_is_valid_over_tls_on_servers_with_names_of_their_own_network(standin_images, tmp_path):
    pd_image, kv_image, tag = standin_images
    images = f"{pd_image}:{tag}", f"{kv_image}:{tag}"
    services, tls = tikv_services(tmp_path, *images, lambda _: ["--raft-tick=300ms"])
    shell, url = Shell(tmp_path, standin_images), "pd://pd:2379"
    with project(tmp_path, f"tikv{LANE}", services):

        def draft():
            text = shell.run("hosts", url, "--compose", f"tikv{LANE}", *tls).stdout
            return "[nodes.kv3]" in text and text

        (tmp_path / "hosts.toml").write_text(wait_for(draft))
        examined = shell.run("doctor", "--cluster", url, *tls, "--hosts", "hosts.toml")
        assert "client-go has read a key by TLS" in examined.stdout, examined.stdout + examined.stderr
        options = ("--nemesis", "partition,kill,pause", "--time-limit", "30", "--rate", "40", "--concurrency", "6")
        done = shell.run_with_retries(
            "run", "bank", "--cluster", url, *tls, "--hosts", "hosts.toml", *options, "--seed", "1"
        )
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert verified_kinds(shell.newest()) == {"partition", "kill", "pause"}
