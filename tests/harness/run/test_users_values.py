"""The values in a user's files are read as the servers read them, and give stores that can start."""

import tomllib

import msgspec
import pytest
import yaml

from quorumquake.cluster.facilities import notes_of
from quorumquake.cluster.tikv.settings.machine_share import Machine
from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run

GIB = 1 << 30
PARTITIONED = {"storage.engine": "partitioned-raft-kv"}


@pytest.fixture
def plan(tmp_path, monkeypatch):
    """Returns a function that plans a run. It takes the text of each file instead of its path."""
    monkeypatch.setattr(Machine, "this", lambda: Machine(2, 16 * GIB))

    def make(**options):
        for name in options.keys() & {"topology", "kv_config", "pd_config"}:
            (tmp_path / name).write_text(options[name])
            options[name] = tmp_path / name
        return plan_run(make_spec("bank", cluster="docker", client="client-go", nemesis="kill", seed=1, **options))

    with without_engine(lambda _: None):
        yield make


def tiup(tikv=None, pd=None, last=None):
    stores = [{"host": "a"}, {"host": "b"}, {"host": "c", "config": last}]
    servers = {"pd_servers": [{"host": "p"}], "tikv_servers": stores}
    return yaml.dump({"component_versions": {"tikv": "v8.5.4"}, "server_configs": {"tikv": tikv, "pd": pd}} | servers)


def config(planned, node):
    file = planned.cluster.setup.config_of_node(node, "pd" if node.startswith("pd") else "tikv")
    return dict(each_setting(tomllib.loads(file.decode())))


def test_quotes_in_a_topology_change_nothing_but_a_note(plan):
    tikv = {
        "raftstore.apply-pool-size": 16,
        "raftstore.raft-election-timeout-ticks": 50,
        "readpool.unified.auto-adjust-pool-size": True,
        "storage.api-version": 2,
        "resolved-ts.enable": False,
        "rocksdb.max-open-files": -1,
    }
    pd = {"replication.max-replicas": 3, "lease": 9, "replication.enable-placement-rules": False}
    tables = (tikv, pd, {"raftstore.store-pool-size": 8})
    plain = plan(topology=tiup(*tables))
    quoted = plan(topology=tiup(*({key: str(value).lower() for key, value in each.items()} for each in tables)))
    for node in ("pd1", "kv1", "kv3"):
        assert config(quoted, node) == config(plain, node)
    assert quoted.cluster.setup.timers() == plain.cluster.setup.timers()
    [note] = set(notes_of([quoted.cluster])) - set(notes_of([plain.cluster]))
    assert all(key in note for each in tables for key in each)


def test_text_that_only_looks_like_a_number_stays(plan):
    texts = {"server.labels.num-threads": "2", "raftstore.capacity": "1000", "later.name": "7"}
    assert config(plan(topology=tiup(texts)), "kv1").items() >= texts.items()


@pytest.mark.parametrize(
    ("role", "key", "value"),
    [
        ("tikv", "raftstore.apply-pool-size", "many"),
        ("tikv", "raftstore.apply-pool-size", 2.5),
        ("tikv", "storage.api-version", True),
        ("tikv", "storage.enable-ttl", "no"),
        ("tikv", "rocksdb.titan.enabled", 1),
        ("tikv", "storage.block-cache.capacity", "48gb"),
        ("tikv", "memory-usage-limit", "16Gi"),
        ("tikv", "raftstore.capacity", -1),
        ("tikv", "raftstore.raft-base-tick-interval", 1),
        ("tikv", "raftstore.raft-store-max-leader-lease", "9 seconds"),
        ("pd", "lease", "5s"),
        ("pd", "replication.strictly-match-label", "yes"),
        ("pd", "quota-backend-bytes", "much"),
        ("pd", "election-interval", "3"),
    ],
)
def test_a_value_that_the_server_cannot_read_is_refused_with_its_key(plan, role, key, value):
    in_toml = {"kv_config" if role == "tikv" else "pd_config": f"{key} = {msgspec.json.encode(value).decode()}"}
    in_one_store = [{"topology": tiup(last={key: value})}] if role == "tikv" else []
    for files in ({"topology": tiup(**{role: {key: value}})}, in_toml, *in_one_store):
        with pytest.raises(UsageError, match=f"{next(iter(files))}: .*{key}"):
            plan(**files)


@pytest.mark.parametrize(
    ("option", "text", "overriding"),
    [
        ("kv_config", "raftstore.apply-pool-size = '2'", {"deep": True}),
        ("pd_config", "replication.max-replicas = '3'", {"replicas": 3}),
    ],
)
def test_quotes_in_the_file_of_a_server_are_refused_if_the_server_would_get_them(plan, option, text, overriding):
    with pytest.raises(UsageError, match=f"{text.split()[0]}.*quotes"):
        plan(**{option: text})
    assert plan(**{option: text}, **overriding)


@pytest.mark.parametrize("size", ["48GiB", " 48 G ", "4.8e1GB", ".5TB", "48.GB", "45%", 48 * GIB])
def test_each_spelling_of_a_large_size_shrinks(plan, size):
    key = "storage.block-cache.capacity"
    assert config(plan(topology=tiup({key: size})), "kv1")[key] == "640MB"


def test_rare_spellings_that_the_servers_take(plan):
    assert plan(
        pd_config="quota-backend-bytes = '8gb'\nelection-interval = '3000000000ns'",
        kv_config="pessimistic-txn.wait-for-lock-timeout = 1000\nraftstore.snap-gc-timeout = '1h 30m'",
    )
    assert (parse_size("8gb"), parse_duration(".5s"), parse_duration("3000ns")) == (8 * GIB, 500_000_000, 3000)


@pytest.mark.parametrize(
    "files",
    [
        {"topology": tiup(PARTITIONED)},
        {"topology": tiup({"storage.engine": "raft-kv2", "memory-usage-limit": "1GB"})},
        {"topology": tiup(last=PARTITIONED)},
        {"topology": tiup(), "kv_config": "storage = {engine = 'partitioned-raft-kv', block-cache.capacity = '2.2GB'}"},
        {"kv_config": "storage.engine = 'partitioned-raft-kv'", "deep": True},
    ],
    ids=["topology", "other name", "one store", "large cache", "deep"],
)
def test_the_buffers_of_the_partitioned_engine_fit_into_our_limit_of_memory(plan, files):
    planned = plan(**files)
    store = config(planned, "kv3")
    buffers = parse_size(store.get("rocksdb.write-buffer-limit", 16 * GIB // 5))  # TiKV's default
    assert 0 < buffers <= parse_size(store["memory-usage-limit"]) - parse_size(store["storage.block-cache.capacity"])
    assert "rocksdb.write-buffer-limit" in " ".join(notes_of([planned.cluster]))


@pytest.mark.parametrize(
    ("files", "limit"),
    [
        ({"topology": tiup()}, None),
        ({"topology": tiup(PARTITIONED | {"rocksdb.write-buffer-limit": "64MB"})}, "64MB"),
        ({"kv_config": "memory-usage-limit = '32GB'\nstorage.engine = 'partitioned-raft-kv'"}, None),
    ],
    ids=["usual engine", "own buffers", "own memory"],
)
def test_other_stores_keep_their_buffers(plan, files, limit):
    assert config(plan(**files), "kv1").get("rocksdb.write-buffer-limit") == limit
