"""Faults of the network with two sides: exactly the planned links are hit, and everything else knows that."""

import asyncio
from itertools import product
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.incidents.coincidences import cuts_off, fault_sentence
from quorumquake.cluster.api import CLIENTS, Cut
from quorumquake.cluster.linux import netfilter
from quorumquake.cluster.sim.faults import SimFaults
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import SimNode
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.links import LINKS, link_words
from quorumquake.nemesis.active_faults import ActiveFault, ActiveFaults
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import Situation, Topology
from tests.support.properties import examples

TOPOLOGY = Topology(("pd1", "pd2"), ("kv1", "kv2", "kv3"), 4)
ENDS = (*TOPOLOGY.servers, CLIENTS)
SIDES = st.lists(st.sampled_from(ENDS), min_size=1, max_size=3, unique=True)
WRITTEN = st.fixed_dictionaries({"on": SIDES, "to": SIDES, "direction": st.sampled_from(["both", "in", "out"])})


def wanted(written):
    """The links of a written fault. This does not use the code under test."""
    out = {(a, b) for a in written["on"] for b in written["to"] if a != b}
    back = {(b, a) for a, b in out}
    return {"out": out, "in": back, "both": out | back}[written["direction"]]


def injection_of(written, kind="partition", faults=None):
    plan = FAULTS[kind].complete(written, TOPOLOGY)
    return FAULTS[kind].resolve(plan, Situation(faults, TOPOLOGY, [b"a"] * 4))


@settings(max_examples=examples(100), deadline=None)
@given(st.lists(st.tuples(WRITTEN.filter(wanted), st.sampled_from(["partition", "delay"])), min_size=1, max_size=3))
def test_exactly_the_planned_links_are_cut_or_late_and_each_fault_undoes_only_its_own(several):
    loop = VirtualLoop()
    network = SimNetwork(loop, Streams(1))
    faults = SimFaults(network, [SimNode(name, network) for name in TOPOLOGY.servers])
    active = ActiveFaults(faults)
    clients = ["early"]
    faults.add_client("early")

    async def assert_hit(in_force):
        clients.append(f"late-{len(clients)}")
        faults.add_client(clients[-1])
        links = [(a, b) for a, b in product([*TOPOLOGY.servers, *clients, "control"], repeat=2) if a != b]
        await asyncio.sleep(1)
        began, took = loop.time(), {}
        for link in links:
            network.probe(*link, lambda link: took.setdefault(link, loop.time() - began), link)
        await asyncio.sleep(1)
        for link in links:
            named = tuple(CLIENTS if end in clients else end for end in link)
            kinds = {kind for written, kind in in_force if named in wanted(written)}
            assert (link not in took) == ("partition" in kinds), link
            assert link not in took or (took[link] >= 0.1) == ("delay" in kinds), link

    async def main():
        begun = [ActiveFault(number, kind, []) for number, (_, kind) in enumerate(several)]
        for fault, (written, kind) in zip(begun, several, strict=True):
            assert (await active.inject(fault, injection_of(written, kind).effects)).verified
        for number, fault in enumerate(begun):
            await assert_hit(several[number:])
            assert (await active.undo(fault)).verified
        await assert_hit([])

    loop.run_until_complete(main())


@settings(max_examples=examples(100), deadline=None)
@given(WRITTEN.filter(wanted))
def test_the_history_the_harm_the_words_and_the_filter_rules_have_exactly_the_planned_links(written):
    injection = injection_of(written)
    assert set(injection.links) == wanted(written)
    cuts = {link for effect in injection.effects for link in effect.harm.cuts}
    assert cuts == {link for link in wanted(written) if CLIENTS not in link}
    assert {node for effect in injection.effects for node in effect.harm.weak} <= {CLIENTS}
    addresses = {name: name for name in TOPOLOGY.servers}
    rules = {node: netfilter.rules_for(node, cuts, {}, addresses, {}) for node in addresses}
    assert {(rule.peer, node) for node in rules for rule in rules[node].arriving} == cuts
    said = set()
    for group in FAULTS["partition"].describe_links(FAULTS["partition"].complete(written, TOPOLOGY)).split("; "):
        left, arrow, right = group.partition(" <-> " if "<->" in group else " -> ")
        said |= wanted({
            "on": left.split(", "),
            "to": right.split(", "),
            "direction": "both" if "<" in arrow else "out",
        })
    assert said == wanted(written)


@pytest.mark.parametrize(
    ("written", "words"),
    [
        ({"on": "kv1", "to": "pds"}, "kv1 <-> pd1, pd2"),
        ({"on": "stores", "to": "stores"}, "kv1, kv2, kv3 <-> kv1, kv2, kv3"),
        ({"on": "clients", "to": "stores", "direction": "out"}, "clients -> kv1, kv2, kv3"),
        ({"on": "kv1", "direction": "in"}, "kv1 <- all other servers"),
        ({"on": "most-leaders", "to": "kv1"}, "the store with most leaders (chosen at the time) <-> kv1"),
        ({"on": ["kv1", "kv2", "kv3"], "shape": "bridge"}, "kv1 <-> kv3"),
        ({"on": "kv1", "shape": "one-way", "lost": "out"}, "-> all other servers"),
    ],
)
def test_the_plan_names_the_links_and_can_be_read_again(written, words):
    plan = FAULTS["partition"].complete(written, TOPOLOGY)
    assert FAULTS["partition"].describe_links(plan) == words
    assert "shape" in plan or FAULTS["partition"].complete(plan, TOPOLOGY) == plan


def test_a_side_that_is_chosen_at_the_time_avoids_the_other():
    faults = SimpleNamespace(region_leader=lambda _: "kv2", pd_leader=lambda: "pd2")
    assert injection_of({"on": "most-leaders", "to": "pd-leader"}, faults=faults).links[0] == ("kv2", "pd2")
    assert injection_of({"on": "most-leaders", "to": "kv2"}, faults=faults).links[0] == ("kv1", "kv2")
    assert len(injection_of({"on": "stores", "to": "most-leaders"}, faults=faults).links) == 4


@pytest.mark.parametrize(
    ("kind", "written", "reason"),
    [
        ("partition", {"on": "kv1", "to": "kv1"}, "no link"),
        ("partition", {"on": "clients", "to": "clients"}, "no link"),
        ("partition", {"on": "all", "direction": "in"}, "no link"),
        ("partition", {"on": "kv1", "to": []}, "to must name"),
        ("partition", {"on": "kv1", "to": "zone=z"}, "zone=z"),
        ("partition", {"on": "kv1", "to": "kv2", "shape": "alone"}, "shape"),
        ("partition", {"on": "kv1", "direction": "up"}, "direction"),
        ("network", {"on": "kv1", "to": "kv2", "duplicate_ppm": 5}, "whole nodes"),
        ("network", {"on": "kv1", "to": "kv2", "delay_ms": 20_000}, "delay_ms"),
    ],
)
def test_wrong_sides_are_refused(kind, written, reason):
    with pytest.raises(UsageError, match=reason):
        FAULTS[kind].complete(written, TOPOLOGY)


@pytest.mark.parametrize(
    ("is_simulated", "written", "reason"),
    [
        (True, {"to": "kv2", "kbit": 9}, "kbit needs"),
        (False, {"to": "kv2", "delay_ms": 9}, "delay_ms on single links .* --cluster docker"),
        (False, {"to": "clients", "delay_ms": 9}, "links of the clients .* --cluster docker"),
    ],
)
def test_a_cluster_refuses_the_links_that_it_cannot_degrade(is_simulated, written, reason):
    cluster = SimpleNamespace(deterministic=is_simulated, nodes=(), faults=None, capabilities=dict)
    with pytest.raises(EnvironmentFailure, match=reason):
        FAULTS["network"].prepare_plan(FAULTS["network"].complete({"on": "kv1", **written}, TOPOLOGY), cluster)


def test_a_story_does_not_take_a_store_without_pd_for_an_isolated_one():
    plan = FAULTS["partition"].complete({"on": "kv1", "to": "pds"}, TOPOLOGY)
    links = Cut.between(["kv1"], TOPOLOGY.pds).links
    measured = {LINKS: [">".join(link) for link in links]}
    fault = InjectedFault("partition", 0, 1, True, True, ["kv1"], plan, measured, verified=True)
    assert not cuts_off(fault, "kv1")
    assert link_words(links) in fault_sentence(fault)
