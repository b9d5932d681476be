"""DR Auto-Sync, distant stores and the limits of servers, from each kind of file that can have them."""

import tomllib
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.pd.two_sites import rules_of
from quorumquake.cluster.tikv.settings.machine_share import Machine
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.cluster.tikv.setup.store import RunNeeds
from quorumquake.cluster.tikv.topology.manifest import read_manifest
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.drill.failures import notes_on_timers
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.harness.run.servers import servers_of
from quorumquake.nemesis.situation import Topology

pytestmark = pytest.mark.usefixtures("assumed_engine")

FILES = Path(__file__).with_name("deployments")
PD = FILES / "pd.toml"
THREE_AND_TWO = [("north", "voter", 3), ("south", "follower", 2), ("south", "learner", 1)]
TWO_AND_ONE = [("north", "voter", 2), ("south", "follower", 1), ("south", "learner", 1)]


def spec_of(topology="", failure="first-site-lost", **options):
    options |= {"topology": FILES / topology} if topology else {}
    return make_spec("payments", drill=failure, cluster="docker", client="client-go", **options)


def rules(spec):
    return [(rule.label_constraints[0].values[0], rule.role, rule.count) for rule in rules_of(spec.docker.sites)]


def labels(spec, key):
    return [own[key] for own in spec.docker.labels.stores.values()]


def notes(spec):
    return "\n".join(ClusterSetup(spec.docker, RunNeeds()).notes())


def settings(spec, node="pd1", role="pd"):
    return tomllib.loads(ClusterSetup(spec.docker, RunNeeds()).config_of_node(node, role).decode())


def test_each_site_keeps_the_stores_that_lie_farthest_apart():
    assert labels(spec_of("two-stores-on-a-host.yaml"), "host") == ["h11", "h12", "h21", "h22"]


@pytest.mark.parametrize("replicas", [2, 4])
def test_a_number_of_replicas_that_contradicts_the_sites_is_refused(replicas):
    with pytest.raises(UsageError, match=r"5 voters.*omit --replicas"):
        spec_of("five-voters.yaml", replicas=replicas)


@pytest.mark.parametrize("options", [{"topology": "sites.yaml"}, {"two_sites": True}, {}])
def test_the_file_of_pd_gives_the_sites(options):
    spec = spec_of(pd_config=PD, **options)
    assert rules(spec) == THREE_AND_TWO
    assert labels(spec, "site") == 3 * ["north"] + 3 * ["south"]
    assert settings(spec)["replication-mode"] == tomllib.loads(PD.read_text())["replication-mode"]
    assert settings(spec)["replication"]["max-replicas"] == 5


def test_each_key_in_the_file_of_pd_wins_over_the_topology(tmp_path):
    (own := tmp_path / "pd.toml").write_text("[replication-mode.dr-auto-sync]\nprimary-replicas = 2\ndr-replicas = 1")
    assert rules(spec_of("five-voters.yaml", pd_config=own)) == TWO_AND_ONE
    own.write_text('[replication-mode]\nreplication-mode = "majority"')
    with pytest.raises(UsageError, match="--two-sites"):
        spec_of("five-voters.yaml", pd_config=own)


@pytest.mark.parametrize("topology", ["sites.yaml", ""])
def test_other_rows_keep_the_mode_in_the_file_of_pd(topology):
    spec = spec_of(topology, "store-dies", pd_config=PD)
    assert settings(spec)["replication-mode"]["replication-mode"] == "dr-auto-sync"
    assert (rules(spec), settings(spec)["replication"]["max-replicas"]) == (THREE_AND_TWO, 5)


@pytest.mark.parametrize("two_sites", [False, True])
def test_the_stores_of_a_manifest_get_the_sites_that_it_names(two_sites):
    spec = spec_of("manifest.yaml", two_sites=two_sites)
    assert rules(spec) == TWO_AND_ONE
    assert labels(spec, "zone") == ["north", "north", "south", "south"]


@pytest.mark.parametrize("failure", ["zone-lost", "majority-lost"])
def test_other_rows_keep_the_sites_of_a_topology(failure):
    spec = spec_of("five-voters.yaml", failure)
    assert (spec.docker.kv, settings(spec)["replication"]["max-replicas"]) == (6, 5)
    assert rules(spec) == THREE_AND_TWO
    assert "north" in notes(spec)


def test_any_run_and_a_kept_cluster_have_the_sites_unless_a_setting_ends_the_mode():
    given = {"cluster": "docker", "client": "client-go", "topology": FILES / "five-voters.yaml"}
    assert rules(make_spec("bank", deep=True, **given)) == THREE_AND_TWO
    assert servers_of({"topology": str(given["topology"])}, {}).sites.second == ("pd3", "kv4", "kv5", "kv6")
    assert make_spec("bank", set=["pd.replication-mode.replication-mode=majority"], **given).docker.sites is None


def test_faults_can_name_the_sites_and_the_labels_of_members(tmp_path):
    text = (FILES / "five-voters.yaml").read_text().replace("192.0.2.1\n", "192.0.2.11\n")
    (tmp_path / "own.yaml").write_text(text)
    places = Topology.of(plan_run(spec_of(tmp_path / "own.yaml", "store-dies")).cluster.nodes, (), ()).places
    assert (places["site=south"], places["host=h11"]) == (("pd3", "kv4", "kv5", "kv6"), ("pd1", "kv1"))


def test_no_fault_moves_a_replica_out_of_its_site():
    plan = plan_run(make_spec("bank", cluster="docker", client="client-go", two_sites=True, time_limit="20m", seed=1))
    assert not {"region-transfer", "store-replacement"} & {fault.kind for fault in plan.schedule.faults}


def test_a_topology_without_sites_is_told_the_other_disasters_and_can_get_two_sites():
    with pytest.raises(UsageError, match=r"--two-sites.*--only majority-lost,cluster-lost"):
        spec_of("three-zones.yaml")
    assert labels(spec_of("three-zones.yaml", two_sites=True), "site") == ["east", "east", "west"]


def test_a_count_of_a_site_may_have_quotes():
    assert rules(spec_of("quoted-count.yaml")) == TWO_AND_ONE


@pytest.mark.parametrize(
    "options",
    [
        {"topology": "manifest.yaml"},
        {"topology": "sites.yaml", "pd_config": PD},
        {"topology": "three-zones.yaml", "two_sites": True},
    ],
)
def test_a_saved_scenario_gives_the_same_servers(tmp_path, options):
    plan = plan_run(spec_of(**options))
    write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
    assert read_scenario(tmp_path / "saved.toml", {}).spec.docker == plan.spec.docker


@pytest.mark.parametrize(
    ("name", "added", "left_out"),
    [
        ("cpu-quota.yaml", "", "resource_control.cpu_quota and resource_control.memory_limit"),
        (
            "three-zones.yaml",
            "    numa_node: 0\n    resource_control: {memory_limit: 3G}",
            "memory_limit and numa_node",
        ),
        ("manifest.yaml", "    limits: {cpu: 500m, memory: 3Gi}", "spec.tikv.limits.cpu and spec.tikv.limits.memory"),
    ],
)
def test_limits_of_servers_are_named_and_bound_the_memory(tmp_path, monkeypatch, name, added, left_out):
    monkeypatch.setattr(Machine, "this", lambda: Machine(48, 768 << 30))
    (tmp_path / name).write_text((FILES / name).read_text() + added)
    spec = spec_of(tmp_path / name, "store-dies")
    assert any(note.startswith("left out") and note.endswith(left_out) for note in notes(spec).splitlines())
    assert settings(spec, "kv1", "tikv")["memory-usage-limit"] == "2304MB"


def manifest_with_memory(quantity):
    spec = {"pd": {"replicas": 3}, "tikv": {"replicas": 3, "limits": {"memory": quantity}}}
    return read_manifest([{"kind": "TidbCluster", "spec": spec}])


@pytest.mark.parametrize(
    ("quantity", "size"),
    [
        ("4G", 4 * 10**9),
        ("3435973836800m", 3_435_973_837),  # as Kubernetes prints 3.2Gi
        ("3.2Gi", 3_435_973_837),
        ("900000k", 9 * 10**8),
        ("129e6", 129 * 10**6),
        ("1E", 10**18),
        (4_000_000_000, 4 * 10**9),
    ],
)
def test_the_memory_of_a_manifest_is_a_quantity_of_kubernetes(quantity, size):
    assert manifest_with_memory(quantity).deployment.store_memory == size


@pytest.mark.parametrize("quantity", ["4GB", "4g", "-1Gi"])
def test_a_quantity_that_kubernetes_refuses_is_refused(quantity):
    with pytest.raises(UsageError, match=r"spec\.tikv\.limits\.memory"):
        manifest_with_memory(quantity)


FAR_STORE = (FILES / "far-store.yaml").read_text()
NEVER_LEADS = FAR_STORE[FAR_STORE.index("      raftstore.") :]


@pytest.mark.parametrize(
    ("topology", "seconds"),
    [
        (FAR_STORE, 45),
        (FAR_STORE.replace("{zone: b}\n", "{zone: b}\n" + NEVER_LEADS), 2205),  # one of the two must lead
        (FAR_STORE + "      raftstore.raft-election-timeout-ticks: 50\n", 125),  # it votes 40 s later
    ],
    ids=["one", "two", "late vote"],
)
def test_a_failure_lasts_as_long_as_the_surviving_stores_need(tmp_path, topology, seconds):
    (tmp_path / "far.yaml").write_text(topology)
    plan = plan_run(spec_of(tmp_path / "far.yaml", "store-dies"))
    assert [row.duration for row in plan.schedule.drill.rows] == [seconds * 10**9]
    assert any("--failure-time" in note for note in notes_on_timers(plan.spec)) == (seconds > 45)
    assert not notes_on_timers(spec_of(tmp_path / "far.yaml", "rolling-restart"))  # no timer scales this row
