"""Replicas keep their number and their distance: in the rules for zones, and in each move that a fault orders."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from quorumquake.cluster.tikv.pd import labels as labelled
from quorumquake.cluster.tikv.pd.api import PdRegion, StoreInfo
from quorumquake.cluster.tikv.pd.placement import keep_apart
from quorumquake.cluster.tikv.setup.store_labels import why_not_replaced
from quorumquake.harness.config.deployment import Labels
from tests.cluster.virtual_time import in_virtual_time


def stores(*places):
    return [StoreInfo(number, "", "", "Up", 0, location=tuple(place)) for number, place in enumerate(places, start=1)]


def rules_for(zones, replicas):
    changes = []

    async def change_rules(rules):
        changes.extend(rules)

    asyncio.run(keep_apart(SimpleNamespace(change_rules=change_rules), zones, replicas))
    return [change for change in changes if change["action"] == "add"]


@pytest.mark.parametrize(
    ("zones", "replicas", "expected"),
    [
        ("abc", 5, {"a": 2, "b": 2, "c": 1}),
        ("abc", 3, {"a": 1, "b": 1, "c": 1}),
        ("ab", 3, {"a": 2, "b": 1}),
        ("abcdef", 5, {"abcdef": 5}),
        ("abc", 1, {"abc": 1}),
    ],
)
def test_the_rules_for_zones_place_all_replicas(zones, replicas, expected):
    placed = Counter()
    for rule in rules_for(list(zones), replicas):
        placed["".join(rule["label_constraints"][0]["values"])] += rule["count"]
    assert placed == expected


@pytest.mark.parametrize(
    ("places", "sources"),
    [
        (("a1", "b1", "c1", "a2"), [1]),
        (("a1", "b1", "c1", "d1"), [1, 2, 3]),
        (("a1", "a2", "b1", "b2", "c1", "c2"), [1, 2, 3, 4, 5]),  # 2, 2 and 1 in any order
        (("a1", "a2", "b1", "a1"), [1]),  # never two replicas on one host
    ],
)
def test_the_spare_store_takes_only_replicas_whose_region_keeps_its_placement(places, sources):
    *replicas, spare = stores(*places)
    assert [replica.id for replica in replicas if spare.can_take(replica, replicas)] == sources


@pytest.mark.parametrize("at_first", [(1, 2, 3), (1, 2, 3, 4)], ids=["before a move", "in the middle of a move"])
def test_the_run_waits_until_pd_has_spread_the_replicas(at_first):
    all_stores = stores("a1", "a2", "b1", "c1")
    answers = [at_first, (1, 3, 4)]

    async def regions():
        holders = answers.pop(0)
        return [PdRegion(1, b"", b"", holders, 1, True, holders)]

    api = SimpleNamespace(location_keys=["zone", "host"], regions=regions, stores=lambda: asyncio.sleep(0, all_stores))
    api.replicas = lambda: asyncio.sleep(0, 3)
    options = SimpleNamespace(labels=Labels({}, api.location_keys, zone_key="zone"), has_rules=False)
    facts = in_virtual_time(labelled.wait_for_spread(api, options, print))
    assert facts == {"replicas_in_zones": {"1, 1, 1": 1}}


@pytest.mark.parametrize(
    ("zones", "level", "can"),
    [("abca", "zone", False), ("abcabc", "zone", True), ("abcd", "zone", True), ("abca", "", True)],
)
def test_pd_replaces_a_store_only_if_its_isolation_level_leaves_a_place(zones, level, can):
    labels = Labels({f"kv{number}": {"zone": zone} for number, zone in enumerate(zones)}, ["zone"], level)
    assert (not why_not_replaced(labels, 3)) == can


@pytest.mark.parametrize(
    ("places", "crowded"), [(("a1", "a2", "b1", "c1"), {"a": 1}), (("a1", "a2", "b1"), None)], ids=["late", "two zones"]
)
def test_a_zone_is_crowded_only_if_pd_could_have_moved_a_replica_out(places, crowded):
    api = SimpleNamespace(
        location_keys=["zone", "host"],
        regions=lambda: asyncio.sleep(0, [PdRegion(1, b"", b"", (1, 2, 3), 1, True, (1, 2, 3))]),
        stores=lambda: asyncio.sleep(0, stores(*places)),
        replicas=lambda: asyncio.sleep(0, 3),
    )
    options = SimpleNamespace(labels=Labels({}, api.location_keys, zone_key="zone"), has_rules=False)
    assert in_virtual_time(labelled.wait_for_spread(api, options, print)).get("crowded_zones") == crowded
