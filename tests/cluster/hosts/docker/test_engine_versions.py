"""Answers of the Docker engine in the forms of old and new versions."""

import asyncio
import json

import docker.errors
import msgspec
import pytest

from quorumquake.cluster.hosts.docker.images import ensure_images
from quorumquake.cluster.hosts.docker.objects import find_cluster
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv_in_docker.existing import layout_of
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure

OPTIONS = DockerOptions(pd=1, kv=1, pd_image="pd", kv_image="kv", version="1", subnet="198.18.0.0/24")
LAYOUT = ClusterLayout.of("test", OPTIONS)


class Engine:
    """An engine with the answers of one version."""

    def __init__(self, **answers):
        self.api = self
        for name, answer in answers.items():
            setattr(self, name, lambda *_, answer=answer, **__: answer)

    def call_blocking(self, function, *arguments, **options):
        return function(*arguments, **options)

    async def call(self, function, *arguments, **options):
        return function(*arguments, **options)

    def inspect_image(self, _name):
        raise docker.errors.NotFound("no such image")


def endpoint(api, address, *, running):
    """The part of a container's network settings that is about one network."""
    if api < "1.52":
        return {"IPAMConfig": {"IPv4Address": address}, "IPAddress": address if running else "", "Gateway": ""}
    # Stopped containers have no address, and fields without a value are left out.
    return {"IPAMConfig": None, "IPAddress": address} if running else {"IPAMConfig": {"IPv4Address": address}}


@pytest.mark.parametrize("api", ["1.41", "1.52"])
@pytest.mark.parametrize("running", [True, False])
def test_a_cluster_is_found_with_its_addresses(api, running):
    containers = [
        {
            "Id": f"{node.name} {part}",
            "Names": [f"/{node.name}-{part}"],
            "Labels": {
                f"quorumquake.{name}": value
                for name, value in (("cluster", "test"), ("node", node.name), ("role", node.role), ("part", part))
            },
            "State": "running" if running else "exited",
            "NetworkSettings": {
                "Networks": {"qq-test": endpoint(api, node.address, running=running)} if part == "network" else {}
            },
        }
        for node in LAYOUT.nodes
        for part in ("network", "server")
    ]
    labels = {
        "quorumquake.cluster": "test",
        "quorumquake.options": msgspec.json.encode(OPTIONS).decode(),
        "quorumquake.stays": "yes",
    }
    found = find_cluster(Engine(containers=containers, networks=[{"Name": "qq-test", "Labels": labels}]), "test")
    assert layout_of(found) == LAYOUT


@pytest.mark.parametrize("api", ["1.41", "1.52"])
def test_a_pull_that_fails_after_it_has_begun_is_an_error(api):
    error = {"errorDetail": {"message": "no space left on device"}}
    if api < "1.52":
        error["error"] = "no space left on device"
    progress = [{"status": "Pulling from library/pd", "id": "1"}, error]
    engine = Engine(pull="\r\n".join(json.dumps(step) for step in progress))
    with pytest.raises(EnvironmentFailure, match=r"pd:1 .*no space left on device"):
        asyncio.run(ensure_images(engine, ["pd:1"], "choose another"))
