"""The faults work through a way to reach nodes that the source does not know, for servers that are not TiKV."""

import asyncio
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumquake.cluster.api import Cut
from quorumquake.cluster.hosts.cluster import HostCluster
from quorumquake.cluster.linux import netfilter
from quorumquake.nemesis.registry import select
from tests.cluster.hosts.process_host import ProcessHost
from tests.cluster.linux.namespaces import NetworkLab, inside, require
from tests.nemesis.any_cluster import draw_for, run_schedule

pytestmark = pytest.mark.servers

PORT = 7
TELLS_ITS_PID = f"""
import contextlib, os, socket
server = socket.create_server(("", {PORT}))
while True:
    with server.accept()[0] as connection, contextlib.suppress(OSError):
        connection.send(str(os.getpid()).encode())
"""


class Bed:
    """Three servers with the role ``db``. The harness runs in the namespace of their gateway."""

    def __init__(self):
        self.lab = NetworkLab(3)
        self.nodes = {node.name: node for node in self.lab.nodes}
        server = [sys.executable, "-I", "-S", "-c", TELLS_ITS_PID]
        self.cluster = HostCluster([
            ProcessHost(n.name, "db", n.address, PORT, namespace=f"/proc/{n.pid}/ns/net", server=server)
            for n in self.lab.nodes
        ])
        self._runner = asyncio.Runner()

    def do(self, work):
        with ThreadPoolExecutor(1) as thread:  # it hands on the error
            return inside(self.lab.gateway, lambda: thread.submit(self._runner.run, work)).result()

    def ask(self, name, wait_s=20):
        """What a client sees, without the code under test: the number of the process, ``refused`` or ``silent``."""
        with inside(self.lab.gateway, socket.socket) as client:
            client.settimeout(wait_s)
            try:
                client.connect((self.nodes[name].address, PORT))
                return int(client.recv(20))
            except ConnectionRefusedError:
                return "refused"
            except TimeoutError:
                return "silent"

    def cut_links(self):
        pairs = [(a, b) for a in self.lab.nodes for b in self.lab.nodes if a != b]
        return {(a.name, b.name) for a, b in pairs} - self.lab.heard(pairs)

    def close(self):
        for name in self.nodes:
            self.do(self.cluster.faults.kill(name))
        self._runner.close()
        self.lab.close()


@pytest.fixture
def bed():
    require("iptables", "tc", "ip")
    made = Bed()
    try:
        assert made.do(made.cluster.heal()) == []  # starts the servers
        yield made
    finally:
        made.close()


@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_server_ends_and_another_process_starts(bed, end, frozen):
    faults, first = bed.cluster.faults, bed.ask("n2")
    if frozen:
        assert bed.do(faults.pause("n2")).verified
    for _ in range(2):  # the second time is harmless
        assert bed.do(getattr(faults, end)("n2")).verified
    assert bed.ask("n2") == "refused"
    assert bed.do(bed.cluster.residue()) == ["n2 is dead"]
    started = bed.do(faults.start("n2"))
    assert started.verified
    assert bed.ask("n2") == started.measured["after"]["pid"] != first


def test_a_paused_server_is_silent_and_then_goes_on(bed):
    first = bed.ask("n1")
    assert bed.do(bed.cluster.faults.pause("n1")).verified
    assert bed.ask("n1", wait_s=0.3) == "silent"
    assert bed.do(bed.cluster.faults.resume("n1")).verified
    assert bed.ask("n1") == first


def test_cuts_in_both_directions_and_in_one(bed):
    faults = bed.cluster.faults
    both, one = Cut.between(["n1"], ["n2", "n3"]), Cut.one_way(["n2"], ["n1", "n3"])
    steps = [(faults.partition, both, both.links), (faults.partition, one, both.links + one.links),
             (faults.heal, both, one.links), (faults.heal, one, ())]  # fmt: skip
    for change, cut, expected in steps:
        evidence = bed.do(change(cut))
        assert evidence.verified, evidence
        assert bed.cut_links() == set(expected)
        assert isinstance(bed.ask("n1"), int)  # clients still reach it


def test_a_cut_that_misses_a_link_and_one_that_stays_are_not_verified(bed, monkeypatch):
    right, cut = netfilter.rules_for, Cut.one_way(["n1"], ["n2", "n3"])
    monkeypatch.setattr(netfilter, "rules_for", lambda node, _, *rest: right(node, {("n1", "n2")}, *rest))
    assert not bed.do(bed.cluster.faults.partition(cut)).verified
    healed = bed.do(bed.cluster.faults.heal(cut))
    assert (healed.verified, healed.measured["silent"]) == (False, ["n1>n2"])


def test_the_nemesis_draws_injects_and_heals_what_such_nodes_can_have(bed):
    kinds = select(["all"], bed.cluster.capabilities(), bed.cluster.nodes).kinds
    assert set(kinds) == {"partition", "kill", "stop", "pause", "rolling-restart"}
    schedule = draw_for(bed.cluster, ["partition", "kill", "pause"], seed=1, limit_s=15, interval_s=1)
    done = bed.do(run_schedule(bed.cluster, schedule))
    assert {op.f for op in done if op.value["evidence"]["verified"]} >= {"start-partition", "start-kill", "start-pause"}
    assert bed.do(bed.cluster.residue()) == []
    assert bed.cut_links() == set()
    assert all(isinstance(bed.ask(name), int) for name in bed.nodes)
