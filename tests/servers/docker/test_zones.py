"""Zones, their loss and delay in Docker. Nothing here depends on how fast the servers are."""

import asyncio
import contextlib
import json
import time
from pathlib import Path

from quorumquake.cluster.tikv.pd.api import until_pd
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import UsageError
from tests.cluster.linux.namespaces import delay_processes, require
from tests.support.docker.shell import SMALLEST, cleaning

SCENARIO = """
scenario = 1
workload = "bank"
zones = "east,west,edge"
round-trips = "20ms,east-edge=40ms"
client-zone = "edge"
time-limit = "10m"
faults = [
  { at = "1s", for = "1s", kind = "zone-loss", zone = "west", how = "cut" },
  { at = "3s", for = "1s", kind = "zone-loss", zone = "edge", how = "dead" },
  { at = "6s", for = "9m", kind = "delay", on = "kv1", delay_ms = 50 },
]
"""


def verified(shell):
    """The evidence of each fault that is verified so far, by its kind and its target. Their order is not certain."""
    with contextlib.suppress(OSError, UsageError):
        lines = shell.newest().history.read_text().split("\n")[:-1]
        ops = [json.loads(line) for line in lines if '"evidence"' in line]
        starts = [op for op in ops if op["f"].startswith("start-") and op["value"]["evidence"]["verified"]]
        return {(op["f"].removeprefix("start-"), *op["value"]["targets"]): op["value"]["evidence"] for op in starts}
    return {}


def wait_for(condition):
    deadline = time.monotonic() + 400
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.3)


async def look(cluster):
    """Return the label of each store, and the networks of the nodes."""
    try:
        await cluster.find_networks()
        stores = await until_pd(cluster.api.stores, bool, 120)
        labels = {cluster.servers.name_at(store.address): store.zone for store in stores}
        return labels, [host.network for host in cluster.hosts.values()]
    finally:
        await cluster.close()


@cleaning
def test_the_faults_of_zones_are_verified_and_a_killed_harness_leaves_nothing(shell):
    require("iptables")
    (shell.folder / "zones.toml").write_text(SCENARIO)
    harness = shell.start(
        "run", "--scenario", "zones.toml", "--cluster", "docker", *shell.images, *SMALLEST, "--concurrency", "1"
    )
    wait_for(lambda: harness.poll() is not None or len(verified(shell)) == 3)
    assert harness.poll() is None, harness.communicate()
    faults = verified(shell)
    assert set(faults) == {("zone-loss", "kv2"), ("zone-loss", "kv3"), ("delay", "kv1")}
    delay = faults["delay", "kv1"]["measured"]
    (name,) = shell.clusters()
    cluster = DockerCluster.existing(name)
    if not cluster.capabilities()["delay"].available:  # otherwise netem has done it
        assert all(delay[link]["round_trip_ms"] >= 90 for link in {"clients>kv1", "kv3>kv1"} & set(delay))
    labels, nodes = asyncio.run(look(cluster))
    assert labels == {"kv1": "east", "kv2": "west", "kv3": "edge"}
    assert len(delay_processes(nodes)) == 4
    harness.kill()
    harness.wait()
    wait_for(lambda: not delay_processes(nodes))
    assert shell.run("cluster", "clean").returncode == 0
    assert shell.clusters() == []
    wait_for(lambda: not any(Path(f"/proc/{node.pid}").exists() for node in nodes))  # their rules went with them
