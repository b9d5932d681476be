"""TiDB as a role, with its stand-in. That ends if it starts too early, or in an upgrade that was not announced."""

import asyncio
import contextlib
import json
import os
import subprocess

import pytest

from quorumquake.cluster.hosts.docker.binary_image import ensure_image_of, files_of
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.inventory.file import HostsFile, NodeEntry
from quorumquake.cluster.tikv.pd.scoped import ScopedPdApi
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.binaries import with_images
from quorumquake.harness.run.servers import servers_of
from tests.support.docker.shell import QUICK, SUBNET, cleaning
from tests.support.needs import GO_ENVIRONMENT, need_go
from tests.support.standin.fixtures import HERE

IMAGE = f"quorumquake-test/tidb-{os.getpid()}"
SMALLEST = ("--pd", "1", "--kv", "1", *QUICK, "--tidb-image", IMAGE, "--tidb-version", "v1")


@pytest.fixture(scope="module")
def programs(docker_engine, tmp_path_factory):
    """The stand-in in two releases, each also as a tag of ``IMAGE``."""
    built = {tag: tmp_path_factory.mktemp("tidb") / "tidb-server" for tag in ("v1", "v2")}
    with contextlib.closing(Engine()) as engine:
        for tag, path in built.items():
            command = [need_go(), "build", "-ldflags", f"-s -X main.version={tag}.0.0", "-o", path]
            subprocess.run(command, cwd=HERE / "tidb", env=GO_ENVIRONMENT, check=True)
            asyncio.run(ensure_image_of(engine, files_of(path, "/tidb-server"), "/tidb-server", f"{IMAGE}:{tag}"))
    yield built
    for tag in [tag for image in docker_engine.api.images(IMAGE) for tag in image["RepoTags"] if tag.startswith(IMAGE)]:
        docker_engine.api.remove_image(tag)


def test_a_kept_cluster_has_its_tidbs_with_their_variables_and_logs(shell, programs, monkeypatch):
    monkeypatch.setenv("MYSQL_PWD", "of-another-cluster")
    name = f"tidb-{os.getpid()}"
    settings = ("--set", "tidb.lease=4s", "--set", "global.tidb_retry_limit=3")
    done = shell.run("cluster", "up", "--name", name, "--tidb", "2", *settings, *SMALLEST, *shell.images)
    assert done.returncode == 0, done.stderr
    assert "warning" not in done.stderr  # no server had to be started again
    (status,) = json.loads(shell.run("cluster", "status", name, "--format", "json").stdout)
    assert status["nodes"]["tidb2"].endswith(":4000 running")

    cluster = DockerCluster.existing(name)
    addresses = cluster.facilities().tidb_addresses
    assert list(addresses) == ["tidb1", "tidb2"]
    assert f"mysql://root@{addresses['tidb2']}/test" in done.stderr

    async def use():
        try:
            await cluster.start([])
            await cluster.save_logs(shell.folder, whole=True)
            await examine_as_a_users_cluster(cluster)
        finally:
            await cluster.stop()

    cluster.run(use())
    described = cluster.describe()
    assert described["tidb"] == {"tidb1": "1.0.0", "tidb2": "1.0.0"}
    assert described["tidb_variables"] == {
        "tidb_retry_limit": "3",
        "tidb_gc_enable": "OFF",
        "tidb_txn_assertion_level": "STRICT",
    }
    assert ["none yet" in (shell.folder / f"{node}.log").read_text() for node in addresses] == [True, False]


async def examine_as_a_users_cluster(cluster):
    """PD lists both servers for a draft, and a hosts file cannot name a TiDB of another cluster."""
    stranger = NodeEntry("tidb", cluster.hosts["kv1"].address, (4000,), "docker:", container="other")
    file = HostsFile(await cluster.api.cluster_id(), tidb_database="test", nodes={"db": stranger})
    async with ScopedPdApi(cluster.pd_addresses, cluster.access, file) as api:
        found = [(server.address, server.ports) for server in await api.tidb_servers()]
        assert found == [(cluster.hosts[node].address, (4000, 10080)) for node in ("tidb1", "tidb2")]
        with pytest.raises(UsageError, match="knows no tidb"):
            await api.verify_identity("hosts.toml")


@pytest.mark.parametrize(
    ("setting", "words"),
    [("tidb.leas=4s", "tidb.lease?"), ("global.nothing=1", "Unknown"), ("global.tidb_retry_limit=-5", "Truncated")],
)
def test_a_setting_that_would_have_no_effect_is_refused_and_leaves_no_cluster(shell, programs, setting, words):
    name = f"tidb-{os.getpid()}"
    done = shell.run("cluster", "up", "--name", name, "--tidb", "1", "--set", setting, *SMALLEST, *shell.images)
    assert done.returncode == ExitCode.USAGE, done.stderr
    assert words in done.stderr
    assert not shell.clusters()


def test_ddl_is_paused_from_the_first_upgraded_tidb_to_the_last(shell, programs, standin_images):
    pd, kv, _ = standin_images
    images = {"pd-image": pd, "kv-image": kv, "tidb-image": IMAGE, "version": "v1"}
    options = servers_of({"pd": 1, "kv": 1, "tidb": 2, "subnet": SUBNET, "tick-ms": 200, **images}, {})
    cluster = DockerCluster.new(options, later_releases=["v2"])

    async def upgrade():
        try:
            await cluster.start([])
            await cluster.servers.kill("tidb2")
            assert "tidb2" in await cluster.upgrades.why_not_now()
            await cluster.servers.start("tidb2")
            steps = [await cluster.upgrades.upgrade(node) for node in ("tidb1", "tidb2")]
            await cluster.save_logs(shell.folder)
            return steps
        finally:
            await cluster.stop()
            if cluster._logs._kept:  # otherwise it warns during some later test
                cluster._logs._kept.cleanup()

    assert [(step.verified, step.measured["version"]) for step in cluster.run(upgrade())] == [(True, "2.0.0")] * 2
    lines = sorted(line for log in shell.folder.glob("tidb?.log") for line in log.read_text().splitlines())
    events = [line.rpartition(" = ")[2] for line in lines if "upgrade = " in line or "release = v2" in line]
    assert events == ["start", "v2.0.0", "start", "v2.0.0", "finish"]


@cleaning
def test_a_binary_of_tidb_gets_a_tag_of_its_own(programs, docker_engine):
    options = with_images({"tidb": 1, "tidb-image": IMAGE, "tidb-binary": str(programs["v2"]), "version": "v7"})
    assert options["version"] == "v7"
    said = docker_engine.containers.run(f"{IMAGE}:{options['tidb-version']}", "-V", remove=True, network_disabled=True)
    assert b"v2.0.0" in said
