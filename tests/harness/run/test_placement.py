"""Placement rules and the priorities of PD's members, from the files that pd-ctl prints."""

import json
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.arrangement import keeps_rules
from quorumquake.cluster.tikv.pd.api import PdRegion
from quorumquake.harness.config.placement import RULES
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario

pytestmark = pytest.mark.usefixtures("assumed_engine")

FILES = Path(__file__).with_name("deployments")


def rule(name, role, count, *constraint, **fields):
    constraints = [{"key": constraint[0], "op": "in", "values": constraint[1:]}] if constraint else None
    usual = {"group_id": "pd", "id": name, "start_key": "", "end_key": "", "is_witness": False}
    return usual | {"role": role, "count": count, "label_constraints": constraints} | fields


def members(*priorities):
    return {"members": [{"name": name, "leader_priority": priority} for name, priority in priorities]}


@pytest.fixture
def saved(tmp_path):
    def save(content, name="rules.json"):
        (tmp_path / name).write_text(json.dumps(content))
        return tmp_path / name

    return save


def servers(**options):
    return make_spec("bank", cluster="docker", client="client-go", **options).docker


def test_only_the_rules_that_pd_would_apply_count(saved):
    flash = rule("t", "learner", 1, "engine", "tiflash", start_key="74", group_id="tiflash")
    own = [rule("a", "voter", 1), rule("c", "learner", 1, index=2), rule("b", "voter", 5, index=1, override=True)]
    bundles = [
        {"group_id": "tiflash", "group_index": 120, "group_override": True, "rules": [flash]},
        {"group_id": "own", "group_index": 1, "group_override": True, "rules": own},
        {"group_id": "pd", "rules": [rule("default", "voter", 3)]},
    ]
    found = servers(placement_rules=saved(bundles))
    assert [kept.id for kept in found.placement_rules.rules] == ["own/b", "own/c"]
    assert (found.kv, found.replicas, found.placement_rules.left_out) == (6, 5, ["tiflash/t"])


def test_a_topology_keeps_the_stores_that_the_rules_need(saved):
    rules = [rule("any", "voter", 1, "host", "h21", "h22"), rule("lead", "leader", 1, "host", "h21")]
    stores = servers(topology=FILES / "sites.yaml", placement_rules=saved(rules)).labels.stores
    assert [labels["host"] for labels in stores.values()] == ["h11", "h21", "h22"]


def test_zones_give_the_stores_their_labels(saved):
    rules = saved([rule("a", "voter", 2, "zone", "east"), rule("b", "follower", 1, "zone", "west")])
    stores = servers(zones="east,west", placement_rules=rules).labels.stores
    assert [labels["zone"] for labels in stores.values()] == ["east", "west", "east"]


SITES = {"topology": FILES / "sites.yaml"}


@pytest.mark.parametrize(
    ("rules", "options", "named"),
    [
        ([rule("a", "voter", 3, "zone", "east")], {}, "pd/a .* --topology or --zones"),
        ([rule("a", "voter", 4, "site", "north")], SITES, "3 such stores"),
        ([rule("a", "voter", 2, "site", "north"), rule("b", "learner", 2, "site", "north")], SITES, "together"),
        ([rule("a", "voter", 3, location_labels=["site"], isolation_level="site")], SITES, "only 2"),
        ([rule("a", "voter", 3, start_key="7480")], {}, "pd/a .*start_key"),
        ([rule("a", "follower", 3)], {}, "voter or leader"),
        ([rule("a", "voter", 3, label_constraint=[])], {}, "label_constraint"),
        ([rule("a", "voter", 3)], {"replicas": 2}, "3 voters"),
        ([rule("a", "voter", 3)], {"two_sites": True}, "primary-replicas"),
        ([rule("a", "voter", 3)], {"set": ["pd.replication.enable-placement-rules=false"]}, "rules=true"),
        ([rule("default", "voter", 3), rule("all", "voter", 3, group_id="TiDB_GLOBAL")], {}, "rule-bundle load"),
        ([rule("a", "voter", 3), rule("b", "learner", 1, "$mode", "reports")], SITES, r"pd/b .* omits .*\$mode"),
        ("text", {}, "rule-bundle load"),
    ],
)
def test_rules_that_cannot_hold_are_refused(saved, rules, options, named):
    with pytest.raises(UsageError, match=named):
        servers(placement_rules=saved(rules), **options)


def test_members_count_in_the_order_of_their_names(saved):
    file = saved(members(("pd-10", 1), ("pd-2", 5), ("pd-9", 0)))
    assert servers(pd_priorities=file).pd_priorities.by_member() == {"pd1": 5, "pd2": 0, "pd3": 1}
    with pytest.raises(UsageError, match="--pd 3"):
        servers(pd_priorities=file, pd=5)
    with pytest.raises(UsageError, match="second site"):
        servers(pd_priorities=saved(members(("a", 1), ("b", 1), ("c", 2))), two_sites=True)


def test_a_scenario_finds_the_files_beside_it_and_a_saved_one_needs_none(saved, tmp_path):
    files = [saved([rule("a", "voter", 3, "site", "south")]), saved(members(("a", 2), ("b", 1), ("c", 0)), "pd.json")]
    (tmp_path / "own.toml").write_text(
        f'scenario = 1\nworkload = "bank"\ncluster = "docker"\nclient = "client-go"\nfaults = []\n'
        f'topology = "{FILES}/sites.yaml"\nplacement-rules = "rules.json"\npd-priorities = "pd.json"'
    )
    plan = plan_run(read_scenario(tmp_path / "own.toml", {}).spec)
    write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
    for file in files:
        file.unlink()
    assert read_scenario(tmp_path / "saved.toml", {}).spec.docker == plan.spec.docker


@pytest.mark.parametrize(
    ("stores", "voters", "leader", "is_kept"),
    [
        ((1, 2, 3), (1, 2), 1, True),
        ((1, 2, 3), (1, 2), 2, False),
        ((1, 2, 3), (1, 2, 3), 1, False),
        ((1, 2), (1, 2), 1, False),
        ((1, 2, 3, 4), (1, 2), 1, False),
    ],
)
def test_a_region_must_have_exactly_the_replicas_and_roles_of_the_rules(saved, stores, voters, leader, is_kept):
    given = [rule("a", "voter", 1, "site", "a"), rule("b", "follower", 1, "site", "b"), rule("c", "learner", 1)]
    labels = {1: {"site": "a"}, 2: {"site": "b"}, 3: {"site": "b"}, 4: {}}
    region = PdRegion(1, b"", b"", stores, leader, healthy=True, voters=voters)
    assert keeps_rules(region, RULES.convert(saved(given)).rules, labels) == is_kept
