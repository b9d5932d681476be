"""The plan of a cluster with TiDB: its nodes, images and settings, and what it refuses. It needs no engine."""

import dataclasses
import tomllib

import msgspec
import pytest
import yaml

from quorumquake.cluster.facilities import facilities_of, notes_of
from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.cluster.tikv_in_docker import restore
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.fuzz.command import read_fuzz_options
from quorumquake.harness.gate.lockstep import plan_lockstep
from quorumquake.harness.history.kept_data import KeptData, KeptNode
from quorumquake.harness.run.binaries import with_images
from quorumquake.harness.run.clusters import make_cluster, without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, scenario_text, write_scenario
from quorumquake.harness.stored.own_code import code_in
from quorumquake.harness.upgrade.steps import RollingUpgrade
from quorumquake.nemesis.situation import Topology

DOCKER = {"cluster": "docker", "client": "client-go", "nemesis": "kill", "seed": 1}
MARK = "theirs"  # in each value that must not reach a test
UNSAFE = {
    "security.ssl-key": f"/{MARK}/key.pem",
    "security.cluster-ssl-ca": f"/{MARK}/ca.pem",
    "security.session-token-signing-key": f"/{MARK}/token.pem",
    "plugin.load": f"{MARK}-1",
    "instance.plugin_dir": f"/{MARK}",
    "initialize-sql-file": f"/{MARK}/init.sql",
    "Initialize-\N{LATIN SMALL LETTER LONG S}QL-File": f"/{MARK}/init.sql",  # Go takes it for the same key
    "path": MARK,
    "status.metrics-addr": MARK,
    "opentracing.reporter.local-agent-host-port": MARK,
    "later-release.endpoint": f"https://{MARK}.invalid/",
    "later-release.password": MARK,
}
SAFE = {"lease": "9s", "performance.txn-total-size-limit": 5000}
NODE = '[nodes.db]\nrole = "TiDB"\naddress = "192.0.2.5"\nports = [4001, 10081]\nreach = "docker:"\ncontainer = "db"\n'


@pytest.fixture(autouse=True)
def _without_docker():
    with without_engine(lambda _: None):
        yield


@pytest.fixture
def write(tmp_path):
    def write_file(text):
        (path := tmp_path / "mine").write_text(text)
        return path

    return write_file


def plan(**options):
    return plan_run(make_spec("bank", **DOCKER | options))


def config(planned, node):
    return dict(each_setting(tomllib.loads(planned.cluster.setup.config_of_node(node, "tidb").decode())))


def tiup(settings, tidb_servers=({"host": "a"},), **versions):
    stores = [{"host": host, "config": {"server.labels": {"zone": host}}} for host in "abc"]
    return yaml.dump({
        "component_versions": {"tikv": "v8.5.4", **versions},
        "server_configs": {"tidb": settings, "pd": {"replication.location-labels": ["zone"]}},
        "pd_servers": [{"host": host} for host in "abc"],
        "tikv_servers": stores,
        "tidb_servers": list(tidb_servers),
    })


def manifest(settings):
    text = "\n".join(f"{'.'.join(map(repr, key.split('.')))} = {value!r}" for key, value in settings.items())
    servers = {"pd": {"replicas": 3}, "tikv": {"replicas": 3}, "tidb": {"replicas": 1, "config": text}}
    return yaml.dump({"kind": "TidbCluster", "spec": {"version": "v8.5.4", **servers}})


def test_tidb_comes_after_the_other_nodes_and_changes_none_of_them():
    plain, with_tidb = (make_cluster(make_spec("bank", **DOCKER, disks=True, tidb=count)) for count in (0, 2))
    assert with_tidb.layout.nodes[:-2] == plain.layout.nodes
    assert facilities_of(with_tidb).tidb_addresses == {"tidb1": "198.18.0.8:4000", "tidb2": "198.18.0.9:4000"}
    assert not facilities_of(plain).tidb_addresses
    assert [name for name, host in with_tidb.hosts.items() if not host.disk] == ["tidb1", "tidb2"]
    assert with_tidb.layout.new_store("kv4").address == "198.18.0.10"


def test_only_a_run_with_tidb_names_its_options_and_its_scenario_repeats_them(tmp_path):
    plain = plan()
    assert "tidb" not in plain.spec.command_line() + scenario_text(scenario_of(plain.spec, plain.schedule))
    planned = plan(tidb=2, tidb_version="v8.1.2", set=["tidb.lease=4s", "global.tidb_retry_limit=3"])
    write_scenario(tmp_path / "saved.toml", scenario_of(planned.spec, planned.schedule))
    assert read_scenario(tmp_path / "saved.toml", {}).spec.docker == planned.spec.docker


def test_a_stored_image_of_tidb_needs_the_users_consent():
    assert code_in({"docker": {"tidb_image": "some/tidb"}}) == {"tidb-image": "some/tidb"}


@pytest.mark.parametrize("form", [tiup, manifest])
def test_a_topology_gives_tidb_its_settings_but_no_key_plugin_sql_file_or_address(write, form):
    planned = plan(topology=write(form(SAFE | UNSAFE)), tidb=2, set=["tidb.lease=4s"])
    assert config(planned, "tidb2") == SAFE | {"lease": "4s"}
    notes = "\n".join(notes_of([planned.cluster]))
    assert MARK not in notes + msgspec.json.encode(planned.spec).decode()
    assert "initialize-sql-file" in notes
    assert "left out: " not in notes


@pytest.mark.parametrize("form", [tiup, manifest])
def test_without_the_option_the_second_line_names_it_and_no_other_speaks_of_tidb(write, form):
    planned = plan(topology=write(form(UNSAFE)))
    notes = notes_of([planned.cluster])
    assert "--tidb 1" in notes[1]
    assert [note for note in notes if "TiDB" in note] == [notes[1]]
    assert {node.role for node in planned.cluster.nodes} == {"pd", "tikv"}


def test_each_tidb_has_its_own_settings_and_zone(write):
    servers = [{"host": "c", "config": {"token-limit": 7}}, {"host": "x", "config": {"labels.zone": "b"}}]
    planned = plan(topology=write(tiup({}, servers)), tidb=3)
    assert [config(planned, f"tidb{number}") for number in (1, 2, 3)] == [{"token-limit": 7}, {"labels.zone": "b"}, {}]
    assert [node.zone for node in planned.cluster.nodes if node.role == "tidb"] == ["c", "b", "a"]


def test_zones_get_tidbs_in_turn():
    cluster = make_cluster(make_spec("bank", **DOCKER, zones="east,west,north", tidb=2))
    assert [node.zone for node in cluster.nodes if node.role == "tidb"] == ["east", "west"]


@pytest.mark.parametrize(
    ("options", "tag"),
    [({}, "v8.5.1"), ({"version": "v8.5.8"}, "v8.5.8"), ({"version": "v8.5.8", "tidb_version": "mine"}, "mine")],
)
def test_the_version_of_tidb_comes_from_its_option_then_from_version_then_from_the_file(write, options, tag):
    planned = plan(topology=write(tiup({}, tidb="v8.5.1")), tidb=1, **options)
    assert planned.cluster.hosts["tidb1"].image == f"pingcap/tidb:{tag}"


def test_a_binary_of_tikv_leaves_tidb_its_release():
    options = with_images({"tidb": 1, "version": "v8.1.2", "kv-binary": "/bin/sh"}, dry_run=True)
    assert (options["version"][:6], options["tidb-version"]) == ("local-", "v8.1.2")
    with pytest.raises(UsageError, match="--tidb 1"):
        with_images({"tidb-binary": "/bin/sh"}, dry_run=True)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"tidb_version": "v8.1.2"}, "--tidb 1"),
        ({"set": "global.tidb_retry_limit=3"}, "--tidb 1"),
        ({"tidb": 1, "set": "global.tidb_gc_enable=ON"}, "garbage"),
        ({"tidb": 1, "set": "global.init_connect=SELECT 1"}, "init_connect"),
        ({"tidb": 1, "set": "global.later_variable=host.invalid:389"}, "outside"),
        ({"tidb": 1, "set": "global.a`b=1"}, "KEY=VALUE"),
        ({"tidb": 1, "set": "tidb.plugin.load=audit-1"}, "plugin"),
        ({"tidb": 1, "set": "tidb.store=unistore"}, "tidb.store"),
        ({"tidb": 1, "keyspace": "shop"}, "--keyspace"),
        ({"tidb": 9, "subnet": "198.18.0.0/28"}, "15 nodes"),
    ],
)
def test_what_cannot_work_is_refused(options, words):
    with pytest.raises(UsageError, match=words):
        plan(**options)


def test_a_stored_run_cannot_turn_on_a_second_collector():
    spec = make_spec("bank", **DOCKER, tidb=1)
    with pytest.raises(UsageError, match="garbage"):
        plan_run(dataclasses.replace(spec, docker=dataclasses.replace(spec.docker, set=("global.tidb_gc_enable=ON",))))


def test_the_simulation_refuses_tidb():
    with pytest.raises(UsageError, match="--tidb needs --cluster docker"):
        make_spec("bank", tidb=1)


def test_fuzz_refuses_tidb_and_the_lockstep_of_a_gate_runs_without_it():
    given = {"cluster": "docker", "tidb": 2, "tidb-version": "v1", "set": ("pd.lease=5", "global.tidb_retry_limit=3")}
    with pytest.raises(UsageError, match="omit --tidb"):
        read_fuzz_options(given)
    options = plan_lockstep({}, ["v8.5.4", "v8.5.8"], given, 1).options
    assert (options["set"], "tidb" in options) == (("pd.lease=5",), False)


def test_an_upgrade_plans_a_step_for_each_tidb_after_the_stores():
    planned = plan(tidb=2, pd=1, upgrade_to="v9.0.0", time_limit="5m")
    assert len(planned.schedule.upgrade.starts) == 6
    assert RollingUpgrade(Topology.of(planned.cluster.nodes, (), ()), None).left[-3:] == ["kv3", "tidb1", "tidb2"]


def test_a_hosts_file_sends_the_workload_through_tidb_only_if_it_names_a_database(write):
    assert not read_hosts(write(NODE)).tidb_addresses()
    assert read_hosts(write(f'tidb-database = "qa"\n{NODE}')).tidb_addresses() == {"db": "192.0.2.5:4001"}


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (f'tidb-user = "root:{MARK}"\n{NODE}', "tidb-user"),
        (f'tidb-database = "qa"\n{NODE.replace("TiDB", "pd")}', "role"),
        (f'tidb-database = ""\n{NODE}', "tidb-database"),
        (f'tidb-user = "tester"\n{NODE}', "tidb-database"),
    ],
)
def test_a_hosts_file_with_a_password_or_without_a_tidb_is_refused(write, text, key):
    with pytest.raises(UsageError, match=key) as raised:
        read_hosts(write(text))
    assert MARK not in str(raised.value)


def test_restored_data_gets_new_tidb_servers_only_on_request_and_at_free_addresses():
    nodes = (KeptNode("pd1", "pd", "198.18.0.2", "pd", "v8"), KeptNode("kv2", "tikv", "198.18.0.4", "tikv", "v8"))
    kept = KeptData(subnet="198.18.0.0/24", nodes=nodes)
    assert [node.name for node in restore._layout("r", kept, {}).nodes] == ["pd1", "kv2"]
    layout = restore._layout("r", kept, {"tidb": 2})
    assert [node.role for node in layout.nodes] == ["pd", "tikv", "tidb", "tidb"]
    assert len({node.address for node in layout.nodes}) == 4
    assert layout.image("tidb") == "pingcap/tidb:v8"
