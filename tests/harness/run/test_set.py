"""``--set``: single settings of TiKV and PD, in Docker and in the simulation."""

import tomllib
from pathlib import Path

import pytest

from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.setup.given_settings import require_in_force, require_known_to_pd
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario

pytestmark = pytest.mark.usefixtures("assumed_engine")

IN_DOCKER = {"cluster": "docker", "client": "client-go"}
TICKS = "tikv.raftstore.raft-election-timeout-ticks=5"
LEASE = "tikv.raftstore.raft-store-max-leader-lease=4000ms"


def planned(*settings, **options):
    return plan_run(make_spec("bank", set=settings, nemesis="kill", **options))


def in_file(plan, node, role):
    return tomllib.loads(plan.cluster.setup.config_of_node(node, role).decode())


@pytest.mark.parametrize(
    ("text", "value"),
    [("5", 5), ("0.5", 0.5), ("true", True), ("3s", "3s"), ('"3s"', "3s"), ("03:00:00", "03:00:00"),
     ('["no", "lz4"]', ["no", "lz4"]), ("[no, lz4]", ["no", "lz4"])],
)  # fmt: skip
def test_values_are_read_as_people_type_them(text, value):
    assert settings_of_role([f"tikv.a.b={text}", "pd.lease=1"], "tikv") == {"a.b": value}


@pytest.mark.parametrize("below", [{}, {"topology": Path(__file__).with_name("deployments") / "three-zones.yaml"}])
def test_settings_lie_over_all_others(below):
    own = ("tikv.storage.block-cache.capacity=300MB", "tikv.raftstore.max-apply-unpersisted-log-limit=7", "pd.lease=3")
    plan = planned(*own, deep=True, vary_settings=True, **below, **IN_DOCKER)
    store = in_file(plan, "kv2", "tikv")
    assert store["storage"]["block-cache"]["capacity"] == "300MB"
    assert store["raftstore"]["max-apply-unpersisted-log-limit"] == 7
    assert "memory-usage-limit" in store
    assert in_file(plan, "pd2", "pd")["lease"] == 3


@pytest.mark.parametrize("cluster", [{}, IN_DOCKER])
def test_the_advised_lease_fits_and_the_timers_follow(cluster):
    with pytest.raises(UsageError, match=f"add --set {LEASE}"):
        planned(TICKS, **cluster)
    with pytest.raises(UsageError, match="4001ms"):
        planned(TICKS, LEASE.replace("4000", "4001"), **cluster)
    timers = facilities_of(planned(TICKS, LEASE, "pd.lease=3", **cluster).cluster).timers()
    assert (timers.election_ms, timers.pd_election_ms) == (10_000, 9_000)


@pytest.mark.parametrize(
    ("setting", "options", "named"),
    [
        ("raftstore.sync-log=true", IN_DOCKER, "tikv.KEY=VALUE"),
        ("pd.lease=3s", IN_DOCKER, "whole number"),
        ("tikv.log.level=error", IN_DOCKER, "reads logs"),
        ("pd.replication.max-replicas=1", {**IN_DOCKER, "replicas": 3}, "needs 3"),
        ("tikv.raftstore.hibernate-regions=false", {}, "--cluster docker"),
        ("pd.lease=3", {"cluster": "pd://127.0.0.1:1"}, "new cluster"),
        ("tikv.backup.secret-access-key=hidden", IN_DOCKER, "credential"),
        ("pd.metric.address=http://user:hidden@host", IN_DOCKER, "credential"),
    ],
)
def test_a_setting_that_cannot_take_effect_is_refused(setting, options, named):
    with pytest.raises(UsageError, match=named) as refusal:
        planned(setting, **options)
    assert "hidden" not in str(refusal.value)


def test_a_key_that_the_servers_do_not_know_is_refused():
    in_force = {"raftstore": {"hibernate-regions": True, "capacity": None}}
    require_in_force("tikv", ["raftstore.capacity"], in_force)
    with pytest.raises(UsageError, match=r"mean tikv\.raftstore\.hibernate-regions"):
        require_in_force("tikv", ["raftstore.hibernate-region"], in_force)
    output = "Config contains undefined item: old, schedule.limit\n"
    require_known_to_pd(["lease"], output)
    with pytest.raises(UsageError, match=r"pd\.schedule\.limit"):
        require_known_to_pd(["lease", "schedule.limit"], output)


def test_typed_settings_add_to_those_of_a_file_and_are_saved(tmp_path):
    plan = plan_run(spec_of("bank", {"set": (LEASE, "pd.lease=3")}, {"set": ("pd.lease=4", TICKS)}))
    assert plan.spec.set == ("pd.lease=3", TICKS, LEASE)
    assert plan.spec.command_line().count("--set ") == 3
    write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
    assert read_scenario(tmp_path / "saved.toml", {}).spec.set == plan.spec.set
