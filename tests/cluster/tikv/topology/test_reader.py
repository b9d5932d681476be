"""TiUP topologies and TidbCluster manifests are read as their own tools read them, or refused with the cause."""

import json
import re

import msgspec
import pytest
import yaml

from quorumquake.cluster.tikv.topology.reader import read_topology
from quorumquake.harness.core.errors import UsageError

SERVERS = "pd_servers: [{host: 192.0.2.1}]\ntikv_servers: [{host: 192.0.2.2}]\n"


def manifest(tikv="", pd="", spec="version: v8.5.4"):
    return (
        "apiVersion: pingcap.com/v1alpha1\nkind: TidbCluster\nmetadata: {name: one}\n"
        f"spec:\n  {spec}\n  pd:\n    replicas: 3\n    {pd}\n  tikv:\n    replicas: 4\n    {tikv}\n"
    )


@pytest.fixture
def read(tmp_path):
    def read_text(text, encoding="utf-8"):
        (file := tmp_path / "mine.yaml").write_bytes(text.encode(encoding))
        return read_topology(str(file))

    return read_text


def test_dotted_and_nested_keys_merge_and_a_store_keeps_only_what_is_its_own(read):
    found = read("""
server_configs:
  tikv:
    raftstore.apply-pool-size: 3
    raftstore: {store-pool-size: 3}
    rocksdb.defaultcf: {titan.min-blob-size: 1KB}
    gc.batch-keys:
  pd:
pd_servers:
  - {host: a, config: {schedule.leader-schedule-limit: 8}}
tikv_servers:
  - {host: a, config: {server: {labels: {zone: z1}}, raftstore.apply-pool-size: 3, split.qps-threshold: 5}}
  - {host: b, config: {server.labels.zone: z2, raftstore.apply-pool-size: 1, split.qps-threshold: 5}}
""")
    assert found.tikv == {
        "raftstore": {"apply-pool-size": 3, "store-pool-size": 3},
        "rocksdb": {"defaultcf": {"titan": {"min-blob-size": "1KB"}}},
        "split": {"qps-threshold": 5},
    }
    assert [(each.labels, each.settings) for each in found.stores] == [
        ({"zone": "z1"}, {}),
        ({"zone": "z2"}, {"raftstore": {"apply-pool-size": 1}}),
    ]
    assert found.pd == {"schedule": {"leader-schedule-limit": 8}}
    assert found.members[0].labels == {"zone": "z1"}  # of the store on its host


@pytest.mark.parametrize(
    ("written", "value"),
    [("[no, lz4]", ["no", "lz4"]), ("True", True), ("1e3", 1000.0), ("2026-01-02", "2026-01-02"), ("0x10", 16)],
)
def test_scalars_mean_what_they_mean_to_tiup(read, written, value):
    assert read(f"server_configs:\n  tikv:\n    key: {written}\n{SERVERS}").tikv == {"key": value}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "cp1252"])
def test_a_file_from_windows_has_the_same_values_and_a_guess_is_noted(read, encoding):
    found = read(f"server_configs:\n  tikv:\n    key: Köln\n{SERVERS}", encoding)
    assert found.tikv == {"key": "Köln"}
    assert any("Windows-1252" in note for note in found.notes) == (encoding == "cp1252")


def test_anchors_a_byte_order_mark_and_windows_lines(read):
    text = "pd_servers:\n- &first {host: a, ssh_port: 22}\ntikv_servers:\n- {<<: *first, host: b}\n- *first\n"
    assert len(read("\ufeff---\n" + text.replace("\n", "\r\n")).stores) == 2


def test_the_meta_file_of_a_deployed_cluster_has_the_version_and_no_offline_store(read):
    stores = [{"host": "a"}, {"host": "b", "offline": True}]
    topology = {"pd_servers": [{"host": "a"}], "tikv_servers": stores, "tiflash_servers": [{}], "cdc_servers": []}
    found = read(yaml.dump({"user": "tidb", "tidb_version": "v7.5.6", "topology": topology}))
    assert (found.version, len(found.stores)) == ("v7.5.6", 1)
    assert found.notes[1].endswith(": TiFlash and 1 offline store")


@pytest.mark.parametrize(
    ("text", "version"),
    [
        (SERVERS, ""),
        (f"component_versions: {{tikv: 8.1.2}}\n{SERVERS}", "v8.1.2"),
        (manifest(), "v8.5.4"),
        (manifest(tikv="version: v8.5.6"), "v8.5.6"),
        (manifest(tikv="image: pingcap/tikv:v7.5.1"), "v8.5.4"),
        (manifest(tikv="image: localhost:5000/tikv:v7.5.1", spec=""), "v7.5.1"),
        (manifest(tikv="baseImage: localhost:5000/tikv", spec=""), ""),
    ],
)
def test_the_version(read, text, version):
    assert read(text).version == version


def test_a_manifest_has_its_settings_as_toml_or_as_a_map(read):
    as_map = (
        "config: {raftstore: {hibernate-regions: no}, gc.batch-keys: 7, pessimistic-txn: {wait-for-lock-timeout: '5'}}"
    )
    found = read(manifest(as_map, "config: 'replication.max-replicas = 5'"))
    assert found.tikv == {
        "raftstore": {"hibernate-regions": False},
        "gc": {"batch-keys": 7},
        "pessimistic-txn": {"wait-for-lock-timeout": 5},
    }
    assert found.pd == {"replication": {"max-replicas": 5}}
    assert [note for note in found.notes if "spec.tikv.config" in note and "spec.pd" not in note]


@pytest.mark.parametrize(
    ("tikv", "pd", "named"),
    [
        ("{rocksdb: {max-open-files: 512}}", "{replication: {max-replicas: 3}, tikv-interval: 1s}", []),
        ("{server: {labels: {kubernetes.io/hostname: a}}, quota: }", "'replication.isolation-level = \"\"'", []),
        ("{rocksdb: {titan.enabled: true}}", "{}", ["rocksdb.titan.enabled"]),
        ("{storage: {api-version: 2}, raft-engine: {enable: true}}", "{}", ["storage.api-version", "raft-engine"]),
        ("{}", "{replication: {max-replicas: 3, isolation-level: a}}", ["replication.isolation-level"]),
    ],
)
def test_the_note_on_a_map_names_the_keys_that_operator_drops_from_it(read, tikv, pd, named):
    notes = [note for note in read(manifest(f"config: {tikv}", f"config: {pd}")).notes if "Operator" in note]
    assert [re.split(", | and ", re.search("drops (.*) from", note)[1]) for note in notes] == [named] * bool(named)


def test_a_map_has_the_booleans_of_pd_in_quotes_as_operator_demands(read):
    found = read(manifest(pd="config: {replication: {strictly-match-label: 'true', enable-placement-rules: 'false'}}"))
    assert found.pd == {"replication": {"strictly-match-label": True, "enable-placement-rules": False}}


@pytest.mark.parametrize(("word", "stores"), [("yes", 1), ("On", 1), ("'true'", 1), ("no", 2), ("'false'", 2)])
def test_each_spelling_of_offline(read, word, stores):
    assert len(read(SERVERS.replace("2}]", f"2}}, {{host: b, offline: {word}}}]")).stores) == stores


def test_the_cluster_is_found_among_other_objects_and_in_the_output_of_kubectl(read):
    alone = read(manifest())
    assert read(f"kind: Namespace\n---\n{manifest()}---\n") == alone
    assert read(json.dumps({"kind": "List", "items": [yaml.safe_load(manifest())]}, indent=4)) == alone


def test_no_host_no_secret_and_no_outside_service_goes_further(read):
    found = read("""
global: {enable_tls: true}
server_configs:
  pd: {metering: {type: s3, bucket: hidden, aws.secret-access-key: hidden}, later.url: "https://hidden.example"}
  tikv:
    security.encryption.master-key: {type: kms, endpoint: hidden}
    metric.address: hidden:9091
    pd.endpoints: ["hidden:2379"]
pd_servers: [{host: hidden, config: {name: pd-hidden-2379, pd-server.dashboard-address: "http://hidden:2379"}}]
tikv_servers:
  - {host: hidden, config: {security.encryption.master-key.key-id: hidden}}
  - {host: hidden, port: 1}
""")
    assert b"hidden" not in msgspec.json.encode(found)
    assert all(word in " ".join(found.notes) for word in ("metering", "later.url", "TLS"))


def test_a_mode_of_replication_that_needs_placement_rules_is_not_pretended(read):
    found = read(f"server_configs: {{pd: {{replication-mode.replication-mode: dr-auto-sync}}}}\n{SERVERS}")
    assert (found.pd, found.auto_sync) == ({}, {})


ALIASES = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(30))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "neither"),
        ("- a\n- b", "neither"),
        ("[replication]\nmax-replicas = 5\n", "--pd-config"),
        ("pd_servers:\n\t- host: a", "line 2.*tabs"),
        ("global:\n  user:\xa0a\n  os: b", "non-breaking"),
        (manifest().replace(": 4", ': "4"'), "replicas.*remove its quotes"),
        ("kind: TidbCluster\nspec:\n  version: {{ .Values.version }}", "line 3 belongs to a template"),
        (ALIASES, "200,000"),
        ("a: &a [*a]", "nested"),
        ("a: " + "[" * 600, "nested"),
        ("a: !!python/object/apply:os.getpid []", "not valid YAML"),
        ("a: !!int x", "not valid YAML"),
        ("tikv_servers: [{host: a}]", "no pd_servers"),
        ("tikv_servers: {host: a}", "must be a list"),
        (SERVERS + SERVERS, "line 3 .* twice"),
        (f"{SERVERS}---\nserver_configs: {{}}", "several documents"),
        (f"server_config: {{}}\n{SERVERS}", "did you mean 'server_configs'"),
        (f"server_configs: {{tikv: , raftstore.sync-log: true}}\n{SERVERS}", "raftstore.sync-log"),
        (f"server_configs: {{tikv: {{a.b: 1, a: {{b: 2}}}}}}\n{SERVERS}", "a.b twice"),
        (f"server_configs: {{tikv: {{a: 1, a.b: 2}}}}\n{SERVERS}", "a.b twice"),
        (f"server_configs: {{tikv: {{a: .nan}}}}\n{SERVERS}", "nan"),
        ("tikv_servers: [{host: a, config: , server.labels: {zone: a}}]", "entry 1 of tikv_servers.*server.labels"),
        ("tikv_servers: [{host: a, config: {server.labels: {rack: 1}}}]", "rack.*quotes"),
        (
            "tikv_servers: [{host: a}]\npd_servers: [{host: a}, {host: b, config: {replication.max-replicas: 5}}]",
            "differ",
        ),
        ("apiVersion: core.pingcap.com/v1alpha1\nkind: TiKVGroup", r"Operator 2 \(TiKVGroup\)"),
        ("kind: TidbMonitor", "only TidbMonitor"),
        (f"{manifest()}---\n{manifest().replace('one', 'two')}", "one and two"),
        ("kind: TidbCluster\nspec: {cluster: {name: a}, tikv: {replicas: 1}}", "joins another"),
        ("kind: TidbCluster\nspec: {pd: {replicas: 1}}", "spec.tikv.replicas"),
        (manifest(spec="version: 8.5"), "spec.version.*quotes"),
        (manifest("config: 'not toml'"), "spec.tikv.config is not valid TOML"),
    ],
    ids=lambda value: value[:25],
)
def test_a_wrong_file_is_refused_with_its_name_and_the_cause(read, text, cause):
    with pytest.raises(UsageError) as caught:
        read(text)
    assert re.search(f"mine.yaml: .*{cause}", str(caught.value))
