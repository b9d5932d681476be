"""The servers of a new cluster follow the user's topology and settings, or the run is refused with the cause."""

import itertools
import json
import shutil
import tomllib
from collections import Counter
from pathlib import Path

import msgspec
import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.facilities import notes_of
from quorumquake.cluster.tikv.settings.machine_share import Machine, is_pool
from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.cluster.tikv.topology.resize import resize
from quorumquake.harness.config.deployment import Deployment, Server
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.gate import command as gate
from quorumquake.harness.past_bugs import command as past_bugs
from quorumquake.harness.run.clusters import offer_of, without_engine
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.nemesis.registry import why_unavailable
from tests.compat.conftest import call
from tests.support.properties import examples

EXAMPLES = Path(__file__).parents[3] / "examples"
TIUP, MANIFEST = EXAMPLES / "topology.yaml", EXAMPLES / "tidb-cluster.yaml"
GIB = 1 << 30
DOCKER = {"cluster": "docker", "client": "client-go", "nemesis": "kill", "seed": 1}
FIVE = "[replication]\nmax-replicas = 5\n"
APART = "[replication]\nlocation-labels = ['site', 'machine']\nisolation-level = 'site'\n"
STRICT = "[replication]\nlocation-labels = ['site']\nstrictly-match-label = true\n"


@pytest.fixture(autouse=True)
def _small_machine_without_docker(monkeypatch):
    monkeypatch.setattr(Machine, "this", lambda: Machine(2, 16 * GIB))
    with without_engine(lambda _: None):
        yield


@pytest.fixture
def file(tmp_path):
    names = itertools.count()

    def write(text):
        (path := tmp_path / f"file{next(names)}").write_text(text)
        return path

    return write


def plan(**options):
    return plan_run(make_spec("bank", **DOCKER | options))


def configs(planned):
    """The settings of each node, by dotted keys."""
    setup = planned.cluster.setup
    files = {node.name: setup.config_of_node(node.name, node.role) for node in planned.cluster.nodes}
    return {name: dict(each_setting(tomllib.loads(each.decode()))) for name, each in files.items()}


def notes(planned):
    return "\n".join(notes_of([planned.cluster]))


def tiup(labels, **pd):
    stores = [{"host": f"h{number}", "config": {"server.labels": each}} for number, each in enumerate(labels)]
    replication = {name.replace("_", "-"): value for name, value in pd.items()}
    servers = {"pd_servers": [{"host": "p"}], "tikv_servers": stores}
    return yaml.dump(
        {"component_versions": {"tikv": "v8.5.4"}, "server_configs": {"pd": {"replication": replication}}} | servers
    )


def test_nine_stores_in_three_zones_become_six_with_their_labels_and_settings():
    planned = plan(topology=TIUP, nemesis="zone-loss")
    found = configs(planned)
    assert Counter(each.get("server.labels.zone") for each in found.values()) == {
        None: 3,
        "east": 2,
        "west": 2,
        "north": 2,
    }
    assert found["pd2"]["replication.max-replicas"] == 5
    assert found["pd2"]["replication.isolation-level"] == "host"
    assert [name for name, each in found.items() if "server.grpc-compression-type" in each] == ["kv6"]
    assert found["kv1"]["raftstore.hibernate-regions"] is False
    assert (found["kv1"]["raftstore.apply-pool-size"], found["kv1"]["storage.block-cache.capacity"]) == (2, "256MB")
    assert [node.name for node in planned.cluster.nodes if node.zone == "west"] == ["pd2", "kv3", "kv4"]
    assert {fault.plan["zone"] for fault in planned.schedule.faults} <= {"east", "west", "north"}
    assert "192.0.2." not in f"{found} {msgspec.json.encode(planned.spec)}"
    for change in ("6 stores instead of 9", 'capacity = "256MB" instead of "48GB"', "add --tidb 1", "host=n3"):
        assert change in notes(planned)


def test_at_the_level_zone_five_replicas_do_not_fit_into_three_zones(file):
    topology = file(TIUP.read_text().replace("isolation-level: host", "isolation-level: zone"))
    with pytest.raises(UsageError, match=r'isolation-level = "zone".* only 3.* 5 replicas'):
        plan(topology=topology)
    assert plan(topology=topology, replicas=3).spec.docker.kv == 4


def test_a_large_machine_keeps_the_pools(monkeypatch):
    monkeypatch.setattr(Machine, "this", lambda: Machine(48, 768 * GIB))
    store = configs(plan(topology=TIUP))["kv1"]
    assert (store["raftstore.apply-pool-size"], store["readpool.unified.max-thread-count"]) == (4, 8)
    assert store["storage.block-cache.capacity"] == "16384MB"


@pytest.mark.parametrize("seed", range(2))
def test_no_option_takes_a_pool_below_two(seed, file):
    store = configs(plan(topology=file(tiup([{}] * 3)), deep=True, vary_settings=True, seed=seed))["kv4"]
    assert all(value >= 2 for key, value in store.items() if is_pool(key))
    assert store["raftstore.raft-log-gc-count-limit"] == 30


def test_a_manifest_gets_invented_labels_in_three_zones():
    planned = plan(topology=MANIFEST)
    stores = planned.spec.docker.labels.stores.values()
    assert sorted(Counter(each["topology.kubernetes.io/zone"] for each in stores).values()) == [1, 1, 2]
    assert len({each["kubernetes.io/hostname"] for each in stores}) == 4
    assert "invented" in notes(planned)
    assert not why_unavailable("zone-loss", *offer_of(planned.spec))
    assert len({node.zone for node in plan(topology=MANIFEST, replicas=5).cluster.nodes}) == 5  # one for each replica


def test_options_win_and_each_change_is_printed(file):
    own = file("[raftstore]\nhibernate-regions = true\napply-pool-size = 3")
    planned = plan(topology=TIUP, version="v7.5.7", kv=10, pd=1, replicas=3, kv_config=own)
    found = configs(planned)
    assert (len(found), planned.spec.releases, found["pd1"]["replication.max-replicas"]) == (11, ("v7.5.7",), 3)
    assert (found["kv10"]["raftstore.hibernate-regions"], found["kv10"]["raftstore.apply-pool-size"]) == (True, 3)
    assert len({each.get("server.labels.host") for each in found.values()}) == 11
    for change in (
        "v7.5.7 instead of v8.5.8",
        "10 stores",
        "1 member",
        "= 3 instead of 5",
        "raftstore.hibernate-regions",
    ):
        assert change in notes(planned)


def test_zones_replace_the_labels_of_a_topology():
    planned = plan(topology=TIUP, zones="a,b,c")
    assert {node.zone for node in planned.cluster.nodes} == {"a", "b", "c"}
    assert not [key for each in configs(planned).values() for key in each if "label" in key or "isolation" in key]


def test_a_typed_topology_wins_over_the_version_in_a_file_of_options():
    typed = {"cluster": "docker", "client": "client-go", "nemesis": ()}
    assert spec_of("bank", typed | {"topology": str(TIUP)}, {"version": "v7.5.7"}).releases == ("v8.5.8",)
    assert spec_of("bank", typed, {"topology": str(TIUP), "version": "v7.5.7"}).releases == ("v7.5.7",)


@pytest.mark.long
def test_a_scenario_and_a_stored_spec_repeat_without_the_file(tmp_path, monkeypatch):
    topology = Path(shutil.copy(TIUP, tmp_path))
    planned = plan(topology=topology, deep=True, nemesis="zone-loss")
    write_scenario(tmp_path / "again.toml", scenario_of(planned.spec, planned.schedule))
    topology.unlink()
    monkeypatch.setattr(Machine, "this", lambda: Machine(48, 768 * GIB))
    stored = RunSpec.of(json.loads(msgspec.json.encode(planned.spec)))
    for again in map(plan_run, (read_scenario(tmp_path / "again.toml", {}).spec, stored)):
        assert again.spec.docker == planned.spec.docker
        assert (configs(again), notes(again)) == (configs(planned), notes(planned))
        assert again.schedule.faults == planned.schedule.faults


def test_the_longest_election_of_any_store_decides_the_bound_for_stalls(file):
    slow = TIUP.read_text().replace("server.grpc-compression-type: gzip", "raftstore.raft-election-timeout-ticks: 50")
    setup = plan(topology=file(slow)).cluster.setup
    assert setup.timers().election_ms == 100_000
    assert "kv6" in setup.why_no_drift()
    assert not plan(topology=TIUP, nemesis="clock").cluster.setup.why_no_drift()


def test_a_store_that_joins_has_every_label_and_a_host_of_its_own():
    config = tomllib.loads(plan(topology=TIUP).cluster.setup.config_of_node("kv7", "tikv").decode())
    assert config["server"]["labels"] == {"zone": "east", "host": "kv7"}


@settings(max_examples=examples(300))
@given(st.lists(st.tuples(*[st.sampled_from("abc")] * 3), min_size=1, max_size=12), st.integers(1, 7), st.booleans())
def test_the_stores_that_stay_keep_as_many_zones_and_hosts_apart_as_all_of_them(places, replicas, is_isolated):
    keys = ["zone", "rack", "host"]
    replicas = min(replicas, len(places))
    replication = {"max-replicas": replicas, "location-labels": keys, "isolation-level": "host" if is_isolated else ""}
    stores = [Server(dict(zip(keys, each, strict=True))) for each in places]
    whole = Deployment("f", stores, [Server()], "v8.5.4", pd={"replication": replication})
    small, options = resize(whole, {}, {}, Machine(2, GIB))
    kept = [tuple(each.labels.values()) for each in small.stores]
    assert len(kept) == min(len(places), replicas + 1)
    assert Counter(kept) <= Counter(places)
    for depth in (1, 3) if is_isolated else (1,):
        assert len({each[:depth] for each in kept}) == min(len(kept), len({each[:depth] for each in places}))
    assert resize(small, options, {}, Machine(2, GIB)).deployment == small


def test_stores_that_only_placement_rules_use_are_left_out(file):
    planned = plan(topology=file(tiup([{}, {"$mode": "cold"}, {}, {}])))
    assert (planned.spec.docker.kv, planned.spec.docker.labels) == (3, None)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("pd_servers: [{host: a}]\ntikv_servers: [{host: a}]", "names no version.*--version"),
        (tiup([{}] * 3, max_replicas=5), "needs as many stores: add --kv 5"),
        (tiup([{}] * 3, max_replicas="five"), "max-replicas must be"),
        (tiup([{}] * 3, location_labels="zone"), "location-labels must be a list"),
        (tiup([{}] * 3, location_labels=["zone"], isolation_level="host"), "not among the location-labels"),
        (tiup([{}] * 3, location_labels=["zone"], isolation_level="zone"), "in only 1"),
        (
            tiup([{"zone": "a"}, {"zone": "A"}, {"zone": "b"}], location_labels=["zone"], isolation_level="zone"),
            "only 2",
        ),
        (tiup([{"zone": "a"}, {}, {}], location_labels=["zone"], strictly_match_label=True), "kv2.*zone"),
        (tiup([{"zone": "a b"}] * 3), "zone=a b"),
    ],
    ids=lambda value: value[-20:],
)
def test_a_topology_that_could_not_start_is_refused(file, text, cause):
    with pytest.raises(UsageError, match=cause):
        plan(topology=file(text))


@pytest.mark.long
def test_each_command_that_creates_a_cluster_takes_a_topology(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (wrong := tmp_path / "wrong.yaml").write_text("kind: Pod")
    (tmp_path / "gate.toml").write_text("workloads = ['bank']\n[options]\ncluster = 'docker'")
    in_docker = ("run bank", "explore", "guarantees", "test-driver --client client-go", "fuzz")
    for command in (*(f"{each} --cluster docker" for each in in_docker), "past-bugs", "cluster up", "gate gate.toml"):
        done = call(*command.split(), "--topology", wrong.name)
        assert (done.code, "only Pod" in done.err) == (ExitCode.USAGE, True), (command, done.err)


def test_a_gate_tests_its_versions_with_its_topology():
    options = {"cluster": "docker", "client": "client-go", "topology": str(TIUP)}
    runs = gate._runs(gate.GateFile(["bank"], ("zone-loss",), ["v8.5.4", "v8.5.7"], options=options), 1, {})
    assert [(spec.docker.version, spec.docker.kv) for _, spec in runs] == [("v8.5.4", 6), ("v8.5.7", 6)]


def test_a_past_bug_keeps_the_servers_for_which_its_faults_are_written():
    servers = past_bugs._trial_of(past_bugs.SCENARIOS / "tikv-13353.toml", {"topology": str(TIUP)}).spec.docker
    assert (servers.replicas, servers.topology.file) == (3, str(TIUP))


def test_five_replicas_in_the_file_of_pd_need_five_stores(file):
    with pytest.raises(UsageError, match="needs as many stores: add --kv 5"):
        plan(pd_config=file(FIVE))
    assert plan(pd_config=file(FIVE), deep=True).spec.docker.kv == 6


@pytest.mark.parametrize("text", [APART, STRICT])
def test_each_store_gets_its_own_values_for_the_location_labels_of_pd(file, text):
    planned = plan(pd_config=file(text), kv_config=file("[server]\nlabels = { site = 'same' }"))
    sites = [each["server.labels.site"] for name, each in configs(planned).items() if name.startswith("kv")]
    assert len(set(sites)) == 3
    assert all(site in notes(planned) for site in sites)


def test_zones_are_the_values_of_the_location_label_zone(file):
    planned = plan(pd_config=file(APART.replace("site", "zone")), zones="a,b,c", kv=4)
    assert [each.get("server.labels.zone") for each in configs(planned).values()][3:] == ["a", "b", "c", "a"]
    with pytest.raises(UsageError, match=r"strictly-match-label.* zone"):
        plan(pd_config=file(STRICT), zones="a,b,c")


@pytest.mark.parametrize("option", ["pd_config", "kv_config"])
@pytest.mark.parametrize(
    ("text", "hint"), [(TIUP.read_text(), "--topology.*conf/pd.toml"), ("no", "not valid TOML")], ids="yt"
)
def test_a_file_of_settings_must_be_toml(file, option, text, hint):
    for comments in ("", "# from Windows\r\n" * 100):
        with pytest.raises(UsageError, match=hint):
            plan(**{option: file(comments + text)})


@pytest.mark.parametrize(
    ("text", "options", "is_refused"),
    [
        ("rocksdb.titan.enabled = true", {"api_version": 2}, True),
        ("rocksdb.titan.enabled = true", {"keyspace": "mine"}, True),
        ("rocksdb.titan.enabled = true", {}, False),
        ("in-memory-engine.enable = true", {"api_version": 2}, True),
        ("in-memory-engine.enable = true", {"api_version": 2, "version": "v8.1.2"}, False),  # it ignores the key
        ("storage = { api-version = 2, enable-ttl = false }", {}, True),
        ("rocksdb.write-buffer-limit = '2GB'", {"deep": True}, True),
        ("rocksdb.write-buffer-limit = '2GB'", {}, False),
        (
            "raftstore = { raft-election-timeout-ticks = 4, raft-max-election-timeout-ticks = 8 }",
            {"tick_ms": 200},
            True,
        ),
        ("raftstore = { raft-election-timeout-ticks = 10, raft-max-election-timeout-ticks = 11 }", {}, False),
        ("raftstore = { raft-election-timeout-ticks = 9 }", {}, True),
    ],
)
def test_settings_that_tikv_refuses_are_refused_before_the_start(file, text, options, is_refused):
    if is_refused:
        with pytest.raises(UsageError, match="TiKV refuses"):
            plan(kv_config=file(text), **options)
    else:
        assert configs(plan(kv_config=file(text), **options))
