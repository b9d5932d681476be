"""The counters of stores in Docker. A small program stands for the servers, so the cluster never serves."""

import asyncio
import contextlib
import io
import secrets
import tarfile

import pytest

from quorumquake.cluster.api import ignore_step
from quorumquake.cluster.hosts.docker.engine import Engine, remove_container
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.cluster.tikv_in_docker.coverage import counting, find_changed_code
from quorumquake.harness.config.given_options import docker_options
from quorumquake.harness.core.time import SECOND
from quorumquake.reports.explore.changed_lines import changed_lines
from tests.support.beds import RUST
from tests.support.counted_server import CONTINUOUS, COUNTERS, build, marked_lines
from tests.support.docker.shell import SUBNET

pytestmark = RUST


@pytest.fixture
def image_with(docker_engine, tmp_path):
    """Make an image of the program with these flags of the compiler."""
    name = f"quorumquake-test/counted-{secrets.token_hex(3)}"

    def make(*flags):
        server = build(tmp_path, *flags)
        with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as archive:
            archive.add(server, "tikv-server")
            archive.add(server, "pd-server")
        docker_engine.api.import_image_from_data(buffer.getvalue(), name, "v8.5.8")
        return f"{name}:v8.5.8"

    yield make
    docker_engine.api.remove_image(f"{name}:v8.5.8", force=True)


@pytest.mark.parametrize(("flags", "reason"), [((), "no coverage counters"), (COUNTERS, "counter-relocation")])
def test_a_build_without_a_flag_is_not_measured(image_with, flags, reason):
    assert reason in find_changed_code(marked_lines(), image_with(*flags)).why_unmeasured


async def serve_once(host):
    """Start a server, and kill it when it has done its work."""
    before = (await host.read_log(SECOND)).count(b"\n")
    await host.order("start")
    while (await host.read_log(SECOND)).count(b"\n") == before:  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    await host.order("kill")


async def live(cluster, image):
    try:
        await cluster._create(ignore_step)
        _running_pd, restarted, renewed, removed, lost, _never_started = cluster.hosts.values()
        await asyncio.gather(*map(serve_once, (restarted, renewed, removed, lost)))
        await cluster.replace_host(restarted.name, image, ["/tikv-server", "--again"])
        await cluster.renew_host(renewed.name, ["/tikv-server"])
        await asyncio.gather(serve_once(restarted), serve_once(renewed))
        await cluster.remove_host(removed.name)
        with contextlib.closing(Engine()) as engine:
            remove_container(engine, f"qq-{cluster.layout.name}-{lost.name}")
    finally:
        await cluster.stop()


def test_each_start_of_a_store_counts_whatever_becomes_of_its_container(image_with):
    image = image_with(*CONTINUOUS)
    name, _, tag = image.partition(":")
    code = find_changed_code(marked_lines(), image)
    options = docker_options({"pd": 1, "kv": 5, "pd-image": name, "kv-image": name, "version": tag, "subnet": SUBNET})
    with counting(code) as counts:
        cluster = DockerCluster.new(options)
        cluster.run(live(cluster, image))
        base = DockerCluster.new(docker_options({"kv-image": "another"}))
        assert not any(map(base._counters.environment, base.hosts.values()))
    calls = {each.name: each.calls for each in changed_lines(code, [counts]).functions}
    assert (calls, counts.stores, counts.lost) == ({"Store::get": 10, "Store::compact": 0, "serve": 5}, 4, 1)
