"""Targets by their state or place, alone and in lists."""

import dataclasses

import pytest
from msgspec.structs import replace

from quorumquake.cluster.api import Node
from quorumquake.harness.core.errors import UsageError
from quorumquake.nemesis.found_targets import find_targets
from quorumquake.nemesis.given_targets import complete_side, complete_targets
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology

KEYS = [b"%d" % number for number in range(6)]
NODES = [
    *(Node(f"pd{number}", "pd", zone) for number, zone in enumerate("abc", start=1)),
    *(
        Node(f"kv{number}", "tikv", zone, (("dc", zone), ("host", f"H{(number + 1) // 2}")))
        for number, zone in enumerate("aabc", start=1)
    ),
]
TOPOLOGY = replace(Topology.of(NODES, KEYS, KEYS), steps={"first": ["kv1"]})


@dataclasses.dataclass
class Leaders:
    pd: str | None = "pd1"
    of_keys: tuple = ("kv2", "kv3", "kv3", "kv3", "kv4", "kv4")

    def pd_leader(self):
        return self.pd

    def region_leader(self, key):
        return self.of_keys[KEYS.index(key)]


def targets(on, leaders=None, **state):
    situation = Situation(leaders or Leaders(), TOPOLOGY, KEYS, boundaries=set(TOPOLOGY.boundaries), **state)
    return find_targets(complete_targets({"on": on}, TOPOLOGY), situation)


@pytest.mark.parametrize(
    ("on", "nodes"),
    [
        ("most-leaders", "kv3"),
        ("pd-follower", "pd2"),
        ("zone=a", "pd1 kv1 kv2"),
        ("dc=a", "kv1 kv2"),
        ("Host = h2", "kv3 kv4"),
        (["pd-leader", "kv2"], "pd1 kv2"),
        ("pd-leader, kv2", "pd1 kv2"),
        (["pd-leader", "region-leader"], "pd1 kv2"),
        (["most-leaders", "most-leaders"], "kv3 kv4"),
        (["most-leaders", "kv3"], "kv4 kv3"),
        (["pd-follower", "pd-follower"], "pd2 pd3"),
        (["zone=a", "pd-leader", "kv1"], "pd1 kv1 kv2"),
    ],
)
def test_entries_name_these_nodes(on, nodes):
    assert targets(on) == nodes.split()


def test_a_step_stands_for_the_nodes_that_it_has_hit():
    assert targets(["first", "most-leaders"], steps={"first": ["kv3"]}) == ["kv3", "kv4"]
    with pytest.raises(NotApplicable, match="first"):
        targets("first")


@pytest.mark.parametrize("state", [{"down": {"kv3": "dead"}}, {"forbidden": ["kv3"]}])
def test_a_choice_skips_a_store_that_is_down_or_forbidden(state):
    assert targets("most-leaders", **state) == ["kv4"]


@pytest.mark.parametrize("on", ["most-leaders", "pd-follower", ["pd-leader", "kv1"]])
def test_no_other_node_is_hit_while_the_leaders_are_unknown(on):
    with pytest.raises(NotApplicable):
        targets(on, Leaders(None, (None,) * 6))


def test_only_a_run_takes_a_substitute_for_an_unknown_leader():
    assert targets("pd-leader", Leaders(None)) == ["pd1"]
    with pytest.raises(NotApplicable):
        targets("pd-leader", Leaders(None), takes_substitutes=False)


@pytest.mark.parametrize(
    ("on", "words"),
    [
        ("zone=d", "labels: .*zone=a, zone=b, zone=c"),
        ("most-leader", "roles: .*most-leaders.*earlier steps: first"),
        ("clients", "client-kill"),
        (["pds", "pd-follower"], "no node left"),
        ([], "must name"),
        ([1], "must name"),
    ],
)
def test_a_wrong_target_is_refused(on, words):
    with pytest.raises(UsageError, match=words):
        complete_side(on, TOPOLOGY)
