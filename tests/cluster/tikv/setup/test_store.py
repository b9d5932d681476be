"""The harness adds settings to the user's file for new stores, and prints them."""

import tomllib

import pytest

from quorumquake.cluster.hosts.host import MachineLimits
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.settings.leases import why_no_drift
from quorumquake.cluster.tikv.settings.refused import refusal_in
from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.cluster.tikv.setup.store import StoreSetup
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.clusters import needs_of
from quorumquake.harness.run.fault_planning import topology_of
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of

GB = 1 << 30
LARGE = MachineLimits(1_048_576, 400 * GB, 500 * GB)
V2 = "[storage]\napi-version = 2\nenable-ttl = true\n"


@pytest.fixture
def spec_with(tmp_path, assumed_engine):
    def make(text=None, workload="bank", **options):
        if text is not None:
            (file := tmp_path / "tikv.toml").write_text(text)
            options["kv_config"] = file
        return make_spec(workload, **{"cluster": "docker", "client": "client-go", "nemesis": "none"} | options)

    return make


def set_up(spec, limits=LARGE):
    """Return the settings of a store by their keys, and the notes."""
    setup = StoreSetup(spec.docker, needs_of(spec), lambda: limits)
    return dict(each_setting(tomllib.loads(setup.config("tikv").decode()))), " ".join(setup.notes())


@pytest.mark.parametrize(
    ("text", "options", "limits", "added"),
    [
        ("", {}, MachineLimits(20_000), {"rocksdb.max-open-files": 1024, "raftdb.max-open-files": 1024}),
        ("", {}, MachineLimits(100_000), {"rocksdb.max-open-files": 1024}),
        (V2, {}, MachineLimits(100_000), {}),
        ("rocksdb.max-open-files = 5000", {}, MachineLimits(20_000), {"raftdb.max-open-files": 1024}),
        ("", {}, MachineLimits(None, 9 * GB, 80 * GB), {"storage.reserve-space": "0MB"}),
        ("storage.reserve-space = '7GB'", {}, MachineLimits(None, 9 * GB, 80 * GB), {}),
        ("storage.api-version = 2", {}, LARGE, {"storage.enable-ttl": True}),
        ("", {"read_from": "stale"}, LARGE, {"resolved-ts.advance-ts-interval": "1s"}),
        ("", {"workload": "levels"}, LARGE, {"resolved-ts.advance-ts-interval": "1s"}),
        ("resolved-ts.advance-ts-interval = '3s'", {"read_from": "stale"}, LARGE, {}),
        ("", {"nemesis": "clock"}, LARGE, {"raftstore.raft-store-max-leader-lease": "8647ms"}),
        ("raftstore.raft-election-timeout-ticks = 20", {"nemesis": "clock"}, LARGE, {}),
    ],
)
def test_only_necessary_keys_are_added_and_each_is_printed(spec_with, text, options, limits, added):
    settings, notes = set_up(spec_with(text, **options), limits)
    assert settings == dict(each_setting(tomllib.loads(text))) | added
    assert all(key in notes for key in added)
    assert bool(notes) == bool(added)


def test_options_print_the_keys_that_they_change(spec_with):
    text = "[raftstore]\nraft-heartbeat-ticks = 3\nstore-pool-size = 1\n[storage]\napi-version = 1\n"
    settings, notes = set_up(spec_with(text, deep=True, api_version=2))
    assert (settings["raftstore.raft-heartbeat-ticks"], settings["storage.api-version"]) == (2, 2)
    assert "raftstore.raft-heartbeat-ticks = 2 instead of 3" in notes
    assert "storage.api-version = 2 instead of 1" in notes
    assert "store-pool-size" not in notes


@pytest.mark.parametrize(
    ("text", "options", "version", "keyspace"),
    [
        (V2, {}, 2, "DEFAULT"),
        (None, {"api_version": 2}, 2, "DEFAULT"),
        (None, {"keyspace": "shop"}, 2, "shop"),
        (V2, {"keyspace": "shop"}, 2, "shop"),
        (V2, {"api_version": 1}, 1, ""),
    ],
)
def test_servers_and_clients_agree_on_the_api_version(spec_with, text, options, version, keyspace):
    plan = plan_run(spec_with(text, **options))
    settings, _ = set_up(plan.spec)
    assert (settings["storage.api-version"], settings["storage.enable-ttl"]) == (version, version == 2)
    assert Access.of(plan.spec).keyspace == keyspace
    created = tomllib.loads(plan.cluster.setup.config("pd").decode()).get("keyspace")
    assert created == ({"pre-alloc": ["shop"]} if keyspace == "shop" else None)


def test_the_keyspace_of_another_cluster_in_a_file_does_not_change_a_new_one():
    file = {"cluster": "pd://127.0.0.1:1", "keyspace": "shop"}
    spec = spec_of("bank", {"cluster": "docker", "nemesis": ()}, file)
    assert (spec.keyspace, spec.docker.kv_layers) == ("", ())


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        ("storage.enable-ttl = true", {}, "storage.enable-ttl on API version 1"),
        ("storage.api-version = 1", {"keyspace": "shop"}, "--api-version 2"),
        (None, {"keyspace": "a b"}, "--keyspace must be"),
        (V2, {"client": "tikv-client"}, "--client client-go"),
        ("[storage", {}, "not valid TOML"),
    ],
)
def test_what_cannot_work_is_refused_before_anything_starts(spec_with, text, options, message):
    with pytest.raises(UsageError, match=message):
        plan_run(spec_with(text, **options))


def test_raw_keys_may_have_a_ttl_on_version_1(spec_with):
    assert plan_run(spec_with("storage.enable-ttl = true", "raw")).cluster.setup.serves_only_raw_keys()


@pytest.mark.parametrize(("nemesis", "warns"), [("kill", True), ("none", False)])
def test_one_replica_gets_a_warning_before_the_start(spec_with, tmp_path, nemesis, warns):
    (file := tmp_path / "pd.toml").write_text("[replication]\nmax-replicas = 1\n")
    assert ("max-replicas" in set_up(spec_with(pd_config=file, nemesis=nemesis))[1]) == warns


@pytest.mark.parametrize(
    ("in_file", "options", "replicas"),
    [("5", {}, 5), ("5", {"replicas": 4}, 4), ("5", {"nemesis": "kill"}, 5)],
)
def test_faults_are_drawn_for_the_replicas_in_the_file_of_pd(spec_with, tmp_path, in_file, options, replicas):
    (file := tmp_path / "pd.toml").write_text(f"[replication]\nmax-replicas = {in_file}\n")
    plan = plan_run(spec_with(pd_config=file, kv=5, **{"nemesis": "raft"} | options))
    assert topology_of(plan.spec, plan.cluster, plan.workload, plan.selection).replicas == replicas


@pytest.mark.parametrize(("lease", "is_safe"), [("9s", False), ("8s700ms", False), ("8s600ms", True), ("50ms", True)])
def test_a_lease_without_a_margin_allows_no_drift(spec_with, lease, is_safe):
    assert (why_no_drift({"raftstore": {"raft-store-max-leader-lease": lease}}) == "") == is_safe
    plan = plan_run(spec_with(f"raftstore.raft-store-max-leader-lease = '{lease}'", nemesis="all", time_limit="6m"))
    if "clock" in plan.spec.nemesis:  # it needs root
        assert ("clock-drift" in plan.selection.kinds) == is_safe
        assert ("lease" in plan.selection.skipped.get("clock-drift", "")) != is_safe


@pytest.mark.parametrize(("limit", "is_blamed"), [(20_000, True), (1_048_576, False), (None, False)])
def test_a_failed_start_is_blamed_on_open_files_only_if_they_are_too_many(spec_with, limit, is_blamed):
    spec = spec_with("rocksdb.max-open-files = 400000")
    reason = StoreSetup(spec.docker, needs_of(spec), lambda: MachineLimits(limit)).why_too_many_files()
    assert ("rocksdb.max-open-files" in reason) == is_blamed


@pytest.mark.parametrize(
    ("output", "is_refusal"),
    [
        ('failed to validate config: invalid configuration: "election timeout 10000 ms is less than lease"', True),
        ("thread 'main' panicked at main.rs:188:17:\ninvalid auto generated configuration file /c, err invalid", True),
        ("unknown configuration options: server.graceful-shutdown-timeout", False),
        ("flag provided but not defined: -config-check", False),
        ("config check successful", False),
    ],
)
def test_the_check_of_tikv_counts_only_for_what_stops_a_store(output, is_refusal):
    assert refusal_in(output) == (output.splitlines()[-1] if is_refusal else "")


@pytest.mark.parametrize("deep", [False, True])
@pytest.mark.parametrize("tick_ms", [200, 333, 1000])
def test_every_tick_has_a_lease_that_is_safe_while_clocks_drift(spec_with, tick_ms, deep):
    own = '[raftstore]\nraft-election-timeout-ticks = 5\nraft-store-max-leader-lease = "4s"\n'
    spec = spec_with(own, tick_ms=tick_ms, deep=deep)
    settings, notes = set_up(spec)
    assert settings["raftstore.raft-base-tick-interval"] == f"{tick_ms}ms"
    assert StoreSetup(spec.docker, needs_of(spec)).why_no_drift() == ""
    assert "--tick-ms changes keys" in notes
    assert ("1720ms" in notes) == (tick_ms == 200)


def test_five_replicas_reach_pd_and_need_five_stores(spec_with):
    spec = spec_with(replicas=5, deep=True)
    of_pd = tomllib.loads(StoreSetup(spec.docker, needs_of(spec)).config("pd").decode())
    assert (of_pd["replication"]["max-replicas"], spec.docker.kv) == (5, 6)
    with pytest.raises(UsageError, match="add --kv 5"):
        spec_with(replicas=5)
