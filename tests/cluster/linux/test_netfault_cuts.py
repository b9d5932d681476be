"""Cuts between real network namespaces, verified with independent code."""

import asyncio
import dataclasses
import os
import random
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import Cut
from quorumquake.cluster.linux import netfilter
from quorumquake.cluster.linux.netfilter import Rule, Rules
from quorumquake.cluster.linux.netns import NetworkNamespace, try_commands
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.cluster.linux.namespaces import inside
from tests.support.needs import need_program
from tests.support.properties import examples

pytestmark = pytest.mark.xdist_group("cuts")

NAMES = ["n1", "n2", "n3", "n4", "n5"]


@pytest.fixture
def networks(lab):
    made = NodeNetworks(lambda: lab.nodes, try_commands)
    made.cut_s = 0.1
    return made


def heard(lab, names=NAMES):
    """All links over which a datagram arrives."""
    nodes = {node.name: node for node in lab.nodes if node.name in names}
    return {(a, b) for a, b in lab.heard([(x, y) for x in nodes.values() for y in nodes.values() if x != y])}


def all_links(names=NAMES):
    return {(a, b) for a in names for b in names if a != b}


def test_a_partition_into_two_groups(lab, networks):
    cut = Cut.between(NAMES[:2], NAMES[2:])
    evidence = asyncio.run(networks.partition(cut))
    assert evidence.verified
    both = {"datagrams": 12, "connections": 12}
    assert evidence.measured["before"] == both
    assert evidence.measured["during"] == {"datagrams": 0, "connections": 0}
    assert evidence.measured["dropped"] >= 12 * 4  # three datagrams and one SYN for each link
    assert heard(lab) == all_links() - set(cut.links)
    one, other, third = lab.nodes[0], lab.nodes[1], lab.nodes[2]
    assert lab.connect(one.pid, other) is not None
    assert lab.connect(one.pid, third) is None
    healed = asyncio.run(networks.heal(cut))
    assert healed.verified
    assert healed.measured["during"] == {"datagrams": 0, "connections": 0}
    assert healed.measured["after"] == both
    assert healed.measured["dropped"] > evidence.measured["dropped"]
    assert heard(lab) == all_links()
    assert lab.connect(one.pid, third) is not None


def test_clients_reach_every_node_during_a_partition(lab, networks):
    asyncio.run(networks.partition(Cut.between(["n1"], NAMES[1:])))
    for node in lab.nodes:
        assert lab.connect(lab.gateway, node) is not None


@pytest.mark.parametrize("lost", ["in", "out"])
def test_a_one_way_cut_blocks_one_direction(lab, networks, lost):
    cut = Cut.one_way(NAMES[1:], ["n1"]) if lost == "in" else Cut.one_way(["n1"], NAMES[1:])
    evidence = asyncio.run(networks.partition(cut))
    assert evidence.verified
    assert evidence.measured["during"]["datagrams"] == 0
    assert evidence.measured["reverse"] == {"links": 4, "datagrams": 4}
    assert heard(lab) == all_links() - set(cut.links)


def test_links_of_another_cut_stay_cut(lab, networks):
    alone, halves = Cut.between(["n1"], NAMES[1:]), Cut.between(NAMES[:2], NAMES[2:])
    for cut in (alone, halves, halves):
        assert asyncio.run(networks.partition(cut)).verified
    healed = asyncio.run(networks.heal(alone))
    assert healed.verified
    assert healed.measured["held_by_others"] == 6
    assert heard(lab) == all_links() - set(halves.links)
    assert asyncio.run(networks.heal(halves)).verified
    assert heard(lab) == all_links()
    assert asyncio.run(networks.heal(halves)).verified


def test_established_connections_are_interrupted_and_recover(lab, networks):
    one, other = lab.nodes[0], lab.nodes[3]
    mine = lab.connect(one.pid, other)
    theirs = lab.accepted(other, mine)
    with mine, theirs:
        mine.sendall(b"before")
        assert theirs.recv(100) == b"before"
        cut = Cut.between([one.name], [other.name])
        asyncio.run(networks.partition(cut))
        mine.sendall(b"during")
        theirs.settimeout(0.3)
        with pytest.raises(TimeoutError):
            theirs.recv(100)
        asyncio.run(networks.heal(cut))
        theirs.settimeout(30)
        assert theirs.recv(100) == b"during"


def test_a_dead_server_does_not_prevent_the_verification(lab, networks):
    dead = dataclasses.replace(lab.nodes[0], port=9)  # nobody listens there
    networks = NodeNetworks(lambda: [dead, *lab.nodes[1:]], try_commands)
    cut = Cut.between(["n2"], ["n1"])
    evidence = asyncio.run(networks.partition(cut))
    assert evidence.verified
    assert evidence.measured["before"] == {"datagrams": 2, "connections": 2}


class _IgnoresRules(NetworkNamespace):
    """Pretends to write rules."""

    async def run(self, command, stdin=""):
        if command[0] == "iptables-restore":
            command, stdin = ["iptables-restore", "--version"], ""
        return await super().run(command, stdin)


def test_missing_rules_are_detected(lab):
    with pytest.raises(EnvironmentFailure, match="does not contain the rules that were written"):
        asyncio.run(
            NodeNetworks(lambda: [_IgnoresRules(**vars(node)) for node in lab.nodes]).partition(
                Cut.between(["n1"], ["n2"])
            )
        )


def test_a_cut_that_misses_a_link_is_not_verified(lab, networks, monkeypatch):
    original = netfilter.rules_for
    monkeypatch.setattr(netfilter, "rules_for", lambda node, cut, *rest: original(node, cut - {("n1", "n3")}, *rest))
    evidence = asyncio.run(networks.partition(Cut.between(["n1"], NAMES[1:])))
    assert not evidence.verified
    assert evidence.measured["carrying"] == ["n1>n3"]


def test_a_cut_in_the_wrong_direction_is_not_verified(lab, networks, monkeypatch):
    original = netfilter.rules_for
    reversed_rules = lambda node, cut, *rest: original(node, {(b, a) for a, b in cut}, *rest)  # noqa: E731
    monkeypatch.setattr(netfilter, "rules_for", reversed_rules)
    monkeypatch.setattr(NodeNetworks, "_apply", _apply_to_all)
    monkeypatch.setattr("quorumquake.cluster.linux.links.OPEN_S", 0.3)
    evidence = asyncio.run(networks.partition(Cut.one_way(["n1"], ["n2"])))
    assert not evidence.verified
    assert evidence.measured["carrying"] == ["n1>n2"]
    assert evidence.measured["reverse"]["datagrams"] == 0


_apply = NodeNetworks._apply


async def _apply_to_all(self, nodes, affected):
    await _apply(self, nodes, nodes)


def test_a_healing_without_effect_is_not_verified(lab, networks, monkeypatch):
    cut = Cut.one_way(["n1"], ["n2"])
    asyncio.run(networks.partition(cut))

    async def nothing(*_):
        pass

    monkeypatch.setattr(NodeNetworks, "_apply", nothing)
    monkeypatch.setattr("quorumquake.cluster.linux.links.OPEN_S", 0.3)
    evidence = asyncio.run(networks.heal(cut))
    assert not evidence.verified
    assert evidence.measured["silent"] == ["n1>n2"]


def test_clear_removes_the_rules_of_another_harness(lab, networks):
    asyncio.run(networks.partition(Cut.between(["n1"], ["n2", "n3"])))
    survivor = NodeNetworks(lambda: lab.nodes, try_commands)
    assert sorted(asyncio.run(survivor.residue())) == [
        "n1 drops all packets from n2",
        "n1 drops all packets from n3",
        "n2 drops all packets from n1",
        "n3 drops all packets from n1",
    ]
    asyncio.run(survivor.clear())
    assert asyncio.run(survivor.residue()) == []
    assert heard(lab) == all_links()
    assert "QUORUMQUAKE" not in lab.run(lab.nodes[0], "iptables-save")


def test_another_harness_can_heal_a_cut(lab, networks):
    cut = Cut.between(["n1"], ["n2"])
    asyncio.run(networks.partition(cut))
    assert asyncio.run(NodeNetworks(lambda: lab.nodes, try_commands).heal(cut)).verified
    assert heard(lab) == all_links()


def test_rules_of_others_stay_and_do_not_precede_ours(lab, networks):
    node = lab.nodes[1]
    theirs = ["-p", "tcp", "--dport", "7", "-j", "DROP"]
    lab.run(node, "iptables", "-A", "INPUT", *theirs)
    cut = Cut.between(["n1"], ["n2"])
    asyncio.run(networks.partition(cut))
    lab.run(node, "iptables", "-I", "INPUT", "-j", "ACCEPT")
    assert ("n1", "n2") in heard(lab)  # the new first rule accepts everything
    assert asyncio.run(networks.partition(cut)).verified  # our rule is the first one again
    asyncio.run(networks.clear())
    assert lab.run(node, "iptables", "-S", "INPUT").splitlines()[1:] == [
        "-A INPUT -j ACCEPT",
        "-A INPUT -p tcp -m tcp --dport 7 -j DROP",
    ]
    lab.run(node, "iptables", "-F", "INPUT")


def test_cancelled_calls_can_be_undone(lab, networks):
    cut = Cut.between(["n1"], NAMES[1:])
    draw = random.Random(4)

    async def cancelled(call):
        task = asyncio.create_task(call)
        await asyncio.sleep(draw.uniform(0, 0.25))
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    async def main():
        for _ in range(4):
            await cancelled(networks.partition(cut))
            await cancelled(networks.heal(cut))
        assert (await networks.heal(cut)).verified
        assert await networks.residue() == []

    asyncio.run(main())


def test_counters_continue_if_the_rules_do_not_change(lab, networks):
    cut = Cut.one_way(["n1"], ["n2"])
    first = asyncio.run(networks.partition(cut)).measured["dropped"]
    asyncio.run(networks.partition(cut))
    assert asyncio.run(networks.heal(cut)).measured["dropped"] > 2 * first


def test_missing_nodes_are_reported(lab, networks):
    evidence = asyncio.run(networks.partition(Cut.between(["n1"], ["n2", "gone"])))
    assert evidence.verified
    assert sorted(evidence.measured["absent"]) == ["gone>n1", "n1>gone"]
    assert not asyncio.run(networks.partition(Cut.one_way(["gone"], ["n1"]))).verified


def test_the_namespace_of_the_host_is_never_changed():
    need_program("iptables-save", "iptables")
    node = NetworkNamespace("n1", "127.0.0.1", os.getpid(), 1)
    with pytest.raises(EnvironmentFailure, match="no network namespace of its own"):
        asyncio.run(netfilter.write(node, Rules((Rule("192.0.2.1"),))))
    with pytest.raises(EnvironmentFailure, match="no network namespace of its own"):
        asyncio.run(node.open_sockets(0))


def test_the_namespace_of_another_node_is_never_changed(lab):
    mine, other = lab.nodes[:2]
    node = NetworkNamespace("n1", mine.address, other.pid, 1)  # as if the pid had been reused
    with pytest.raises(EnvironmentFailure, match="does not belong to"):
        asyncio.run(node.run(["iptables-save"]))


def test_a_missing_namespace_is_an_error(lab):
    node = NetworkNamespace("n1", lab.nodes[0].address, 2**22 - 1, 1)
    with pytest.raises(EnvironmentFailure, match="namespace of n1 is gone"):
        asyncio.run(node.run(["iptables-save"]))


_LINK = st.sampled_from(sorted(all_links(NAMES[:3])))
_CUT = st.lists(_LINK, min_size=1, max_size=4, unique=True).map(lambda links: Cut(tuple(links)))


@given(pool=st.lists(_CUT, min_size=1, max_size=3), data=st.data())
@settings(max_examples=examples(8), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
def test_any_sequence_of_cuts_leaves_the_right_links(lab, pool, data):
    networks = NodeNetworks(lambda: lab.nodes[:3], try_commands)
    networks.cut_s = 0.05
    held = set()

    async def steps():
        for _ in range(data.draw(st.integers(1, 4))):
            cut = data.draw(st.sampled_from(pool))
            if data.draw(st.booleans()):
                held.add(cut)
                evidence = await networks.partition(cut)
            else:
                held.discard(cut)
                evidence = await networks.heal(cut)
            assert evidence.verified, evidence

    try:
        asyncio.run(steps())
        cut_links = {link for cut in held for link in cut.links}
        assert heard(lab, NAMES[:3]) == all_links(NAMES[:3]) - cut_links
    finally:
        asyncio.run(networks.clear())


_ADDRESS = st.sampled_from(["", "10.99.0.11", "10.99.0.12"])
_RULE = st.builds(Rule, _ADDRESS, st.integers(1, 1_000_000), st.sampled_from(["DROP", "RETURN"]))
_RULES = st.builds(
    Rules,
    st.lists(_RULE, max_size=4, unique=True).map(tuple),
    st.lists(_RULE, max_size=2, unique=True).map(tuple),
)


@given(targets=st.lists(_RULES, min_size=1, max_size=3))
@settings(max_examples=examples(25), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
def test_rules_are_read_as_they_were_written(lab, targets):
    node = lab.nodes[0]

    async def main():
        for target in targets:
            state = await netfilter.write(node, target)
            assert state.rules == target
            assert netfilter.changes_to(await netfilter.read(node), target) == ""

    asyncio.run(main())


def test_this_process_stays_in_its_own_namespace(lab):
    before = Path("/proc/self/ns/net").stat().st_ino
    asyncio.run(NodeNetworks(lambda: lab.nodes, try_commands).residue())
    assert Path("/proc/self/ns/net").stat().st_ino == before
    assert inside(lab.nodes[0].pid, lambda: Path("/proc/thread-self/ns/net").stat().st_ino) != before
