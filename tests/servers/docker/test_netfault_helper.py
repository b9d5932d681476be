"""Network faults without root, by a user who may only use Docker, on nodes whose servers do nothing.

The tests switch to such a user in a child process, and check the result as root.
"""

import asyncio
import contextlib
import os
import signal
import socket
import sys

import pytest

from quorumquake.cluster.api import Cut, Degradation
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.hosts.docker import helper as helper_container
from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, remove_container
from quorumquake.cluster.hosts.docker.helper import HelpedNamespace
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, PAUSE_PROGRAM
from quorumquake.cluster.hosts.docker.objects import find_cluster
from quorumquake.cluster.hosts.docker.trials import local_capabilities
from quorumquake.cluster.linux.clock.change import has_true_clocks
from quorumquake.cluster.linux.netns import is_privileged
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.cli import cluster_commands
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.time import SECOND
from tests.cluster.linux.namespaces import delay_processes, inside
from tests.support.docker.shell import cleaning
from tests.support.docker.without_root import (
    IMAGE,
    NAME,
    as_user,
    engine,
    helpers,
    helpers_after_a_while,
    nodes,
    status,
)

__all__ = ["engine", "nodes"]  # fixtures

pytestmark = [pytest.mark.long, cleaning]

CUT = Cut.between(["pd1"], ["kv1"])


def with_networks(use):
    """Call ``use`` with the nodes' networks, as a run would reach them."""

    async def main():
        cluster = DockerCluster.existing(NAME)
        cluster.networks.cut_s = 0.1
        try:
            await cluster.find_networks()
            return await use(cluster.networks)
        finally:
            await cluster.close()

    return asyncio.run(main())


def open_links(nodes):
    """The links over which a connection attempt is answered."""
    found = set()
    for a, b in (nodes, nodes[::-1]):
        with inside(a.pid, lambda: socket.socket(socket.AF_INET, socket.SOCK_STREAM)) as stream:
            stream.settimeout(0.3)  # the kernel answers within the call, if at all
            with contextlib.suppress(TimeoutError):
                with contextlib.suppress(ConnectionRefusedError):  # an answer
                    stream.connect((b.address, b.port))
                found.add((a.name, b.name))
    return found


def test_a_user_without_root_can_cut_and_heal(engine, nodes):
    both = {("pd1", "kv1"), ("kv1", "pd1")}
    assert open_links(nodes) == both
    made = as_user(lambda: with_networks(lambda networks: networks.partition(CUT)))
    assert made.verified, made
    assert made.measured["before"] == {"datagrams": 2, "connections": 2}
    assert open_links(nodes) == set()
    assert helpers(engine) == []  # the cut stays without them
    healed = as_user(lambda: with_networks(lambda networks: networks.heal(CUT)))
    assert healed.verified, healed
    assert open_links(nodes) == both
    assert as_user(lambda: with_networks(lambda networks: networks.residue())) == []


def test_a_user_without_root_can_degrade_the_network(nodes):
    for how in (Degradation(loss_ppm=300_000), Degradation(kbit=2000), Degradation()):
        made = as_user(lambda how=how: with_networks(lambda networks: networks.degrade(["kv1"], how)))
        assert made.verified, made


def test_a_user_without_root_can_keep_zones_apart(nodes):
    async def main():
        cluster = DockerCluster.existing(NAME)
        try:
            await cluster.find_networks()
            await cluster.delays.place(Zones.of("near,far", "100ms"), {"pd1": "near", "kv1": "far"})
            evidence = await cluster.delays.measure([("clients", "kv1"), ("kv1", "pd1")])
            await cluster.delays.end()
            return evidence, await cluster.delays.residue()
        finally:
            await cluster.close()

    evidence, residue = as_user(lambda: asyncio.run(main()))
    assert evidence.verified, evidence
    assert {found["planned_ms"] for link, found in evidence.measured.items() if link != "silent"} == {100}
    assert residue == []
    assert delay_processes(nodes) == []


def test_a_user_without_root_needs_helpers_and_has_the_main_faults(nodes):
    def try_host_runner():
        try:
            asyncio.run(nodes[0].run(["true"]))
        except EnvironmentFailure as failure:
            return is_privileged(), str(failure), dict(local_capabilities())
        return None

    privileged, refusal, capabilities = as_user(try_host_runner)
    assert not privileged
    assert "the network namespace of pd1 is gone" in refusal
    assert capabilities["clock"].available, capabilities["clock"]
    assert capabilities["partition"].available
    assert capabilities["loss"].available
    assert capabilities["kill, stop, pause"].available


def test_a_helper_has_the_labels_of_its_node_and_few_rights(engine, nodes, monkeypatch):
    node = nodes[1]
    runner = HelpedNamespace(engine, node.name, node.address, f"qq-{NAME}-kv1-net")

    async def main():
        rights = await runner.run(["grep", "CapEff", "/proc/self/status"])
        assert int(rights.out.split()[1], 16) == 1 << 12 | 1 << 13  # NET_ADMIN, NET_RAW
        assert (await runner.run(["touch", "/usr/bin/mine"])).complaint.endswith("Read-only file system")
        assert (await runner.run(["cat", "-"], "three\nlines\n$x")).out == "three\nlines\n$x"
        (found,) = helpers(engine)
        assert {name: found["Labels"][name] for name in (CLUSTER, NODE)} == {CLUSTER: NAME, NODE: "kv1"}
        assert found["Names"][0].startswith(f"/qq-{NAME}-kv1-helper-")
        with monkeypatch.context() as patch, pytest.raises(EnvironmentFailure, match="sleep did not end within"):  # noqa: PT012
            patch.setattr(helper_container, "COMMAND_S", 0.5)
            await runner.run(["sleep", "20"])
        engine.api.remove_container(found["Id"], force=True)
        sockets = await runner.open_sockets(250)  # creates a new helper
        assert len(sockets) == 251
        assert {each.getsockname()[0] for each in sockets} == {node.address}
        for each in sockets:
            each.close()
        (second,) = helpers(engine)
        runner._replace_at = 0.0
        assert (await runner.run(["true"])).status == 0  # replaces the second one, which is too old
        (third,) = helpers(engine)
        assert len({found["Id"], second["Id"], third["Id"]}) == 3
        await runner.close()
        assert helpers(engine) == []

    asyncio.run(main())


@pytest.mark.parametrize(
    ("container", "message"),
    [(f"qq-{NAME}-kv1-net", "cannot use the address 198.18.62.2"), ("none", "the network namespace of pd1 is gone")],
)
def test_a_helper_in_another_network_is_not_used(engine, nodes, container, message):
    runner = HelpedNamespace(engine, "pd1", nodes[0].address, container)
    with pytest.raises(EnvironmentFailure, match=message):
        asyncio.run(runner.run(["true"]))
    assert helpers(engine) == []
    asyncio.run(runner.close())


def test_a_helper_never_changes_the_network_of_the_host(engine, monkeypatch):
    done = []
    execute = helper_container.HelperContainer.execute
    monkeypatch.setattr(
        helper_container.HelperContainer, "execute",
        lambda self, command, *more, **options: done.append(command[0]) or execute(self, command, *more, **options),
    )  # fmt: skip
    host_config = engine.api.create_host_config(network_mode="host", auto_remove=True)
    made = engine.api.create_container(PAUSE_IMAGE, entrypoint=[PAUSE_PROGRAM], host_config=host_config)["Id"]
    runner = HelpedNamespace(engine, "n1", "127.0.0.1", made)
    try:
        engine.api.start(made)
        with pytest.raises(EnvironmentFailure, match="n1 has no network namespace of its own: nothing was changed"):
            asyncio.run(runner.run(["iptables-save"]))
    finally:
        remove_container(engine, made)
        asyncio.run(runner.close())
    assert done == ["readlink"]
    assert helpers(engine) == []


def test_a_user_without_root_can_heal_and_remove_what_a_killed_harness_left(engine, nodes):
    async def inject_and_crash():
        cluster = DockerCluster.existing(NAME)
        cluster.networks.cut_s = 0.1
        await cluster.find_networks()
        assert (await cluster.networks.partition(CUT)).verified
        assert (await cluster.faults.skew("kv1", 60 * SECOND)).verified
        os.kill(os.getpid(), signal.SIGKILL)

    pid = engine.api.inspect_container(f"qq-{NAME}-kv1")["State"]["Pid"]
    assert as_user(lambda: asyncio.run(inject_and_crash())) is None
    assert not has_true_clocks(pid)
    assert open_links(nodes) == set()
    assert len(helpers_after_a_while(engine, 2)) == 2  # that of the clock ends by itself
    in_force = as_user(status)["in force"]
    assert [each for each in in_force if "wall clock of kv1" not in each] == [
        "pd1 drops all packets from kv1",
        "kv1 drops all packets from pd1",
    ]
    assert len(in_force) == 3
    assert as_user(lambda: cluster_commands.heal(NAME)) == ExitCode.VALID
    assert len(open_links(nodes)) == 2
    assert has_true_clocks(pid)  # of the same process
    assert as_user(status)["in force"] == []
    assert as_user(lambda: cluster_commands.clean(everything=False)) == ExitCode.VALID
    assert find_cluster(engine, NAME) is None
    assert helpers(engine) == []


def test_without_working_helpers_the_capabilities_give_the_reason(engine, monkeypatch):
    monkeypatch.setattr(sys, "_base_executable", "/no/such/python")
    options = DockerOptions(pd=1, kv=1, subnet="198.18.62.0/24", pd_image=IMAGE, kv_image=IMAGE, version="1")

    def plan():
        found = DockerCluster.new(options).capabilities()
        return {found[name].reason for name in ("partition", "degrade", "loss", "rate")}

    (reason,) = as_user(plan)
    assert reason.startswith("a helper container cannot use the address 127.0.0.1: ")
    assert "/no/such/python" in reason
    assert "\n" not in reason
    assert helpers(engine) == []
