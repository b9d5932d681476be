"""What --deep and --value-size change in a run, and where they are refused."""

import tomllib

import pytest

from quorumquake.cluster.api.errors import LostValue
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import FAIL, INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.gate.command import GateFile, _runs
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.reports.words.verdicts import modes_used
from tests.harness.config.test_options import parse

DOCKER = {"cluster": "docker", "client": "client-go", "nemesis": "none"}
CALM = {"seed": 1, "nemesis": "none", "rate": 30, "time_limit": 3}


def test_deep_is_a_set_of_defaults():
    spec = make_spec("bank", deep=True, **DOCKER)
    assert (spec.locks, spec.commit, spec.read_from, spec.value_size, spec.docker.kv) == (*["mixed"] * 4, 4)
    own = make_spec("bank", deep=True, commit="two-phase", value_size="none", kv=3, **DOCKER)
    assert (own.commit, own.padded_to, own.docker.kv) == ("two-phase", "", 3)
    assert [parse(variant.command_line()) for variant in (spec, own)] == [spec, own]
    plan_run(make_spec("tso", deep=True))  # it has no transactions


@pytest.mark.parametrize(("given", "size"), [("256", "256"), (300, "300"), ("40KB", "40960"), ("1m", "1048576")])
def test_a_value_size_has_a_unit_or_none(given, size):
    assert make_spec("bank", value_size=given).value_size == size


@pytest.mark.parametrize("given", ["0", "-1", "1.5MB", "0.5", "long", True])
def test_other_value_sizes_are_refused(given):
    with pytest.raises(UsageError, match="value-size"):
        make_spec("bank", value_size=given)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"deep": True, "cluster": "pd://127.0.0.1:1", "client": "client-go"}, "on your own cluster, use --value-size"),
        ({"deep": True, "cluster": "postgresql://me@127.0.0.1:1/test"}, "--deep is for TiKV"),
        ({"value_size": 300, "cluster": "mysql://me@127.0.0.1:1/test"}, "--value-size is for TiKV"),
        ({"deep": True, "target": "asgi:a:b", "nemesis": "none"}, "does not work with --target"),
        ({"deep": True, **DOCKER, "client": "tikv-client"}, "add --client client-go"),
    ],
)
def test_what_cannot_be_deep_is_refused_before_any_connection(options, words):
    with pytest.raises(UsageError, match=words):
        plan_run(make_spec("bank", **options))


def test_the_deep_settings_lie_over_ours_and_over_those_of_the_user(tmp_path):
    file = tmp_path / "tikv.toml"
    file.write_text("rocksdb.writecf = { write-buffer-size = '1GB', compression-per-level = ['no'] }\n[gc]\nx = 1.5\n")

    def config(role="tikv", **options):
        return tomllib.loads(config_of(make_spec("bank", **DOCKER, **options).docker, role).decode())

    ours, theirs = config(deep=True), config(deep=True, kv_config=file)
    assert (
        ours["rocksdb"]["writecf"]["write-buffer-size"] == theirs["rocksdb"]["writecf"]["write-buffer-size"] == "64KB"
    )
    assert (ours["log"]["level"], ours["storage"]["reserve-space"]) == ("info", "0MB")
    assert (theirs["gc"]["x"], theirs["rocksdb"]["writecf"]["compression-per-level"]) == (1.5, ["no"])
    assert config("pd", deep=True) == config("pd")
    file.write_text("this is no TOML\n")
    with pytest.raises(UsageError, match=str(file)):
        config(deep=True, kv_config=file)


@pytest.mark.long
def test_faults_at_a_leader_outlast_an_election():
    def shortest(**options):
        plans = [
            plan_run(make_spec("bank", nemesis="partition,kill,pause", seed=seed, **options)) for seed in range(20)
        ]
        faults = [fault for plan in plans for fault in plan.schedule.faults if fault.stop < 59 * SECOND]
        aims = ("region-leader", "pd-leader", "one")
        return [min(fault.duration for fault in faults if fault.plan["on"] == aim) // SECOND for aim in aims]

    assert shortest(deep=True) == [8, 10, 1]
    assert max(shortest()) < 4


@pytest.mark.parametrize("workloads", [["bank"], ["scans", "bank"]])
def test_a_deep_gate_has_the_workload_scans_once(workloads):
    own = {"workload-opt": {"accounts": 9}, "fail-fast": True} if workloads == ["bank"] else {}
    for options, typed in (({"deep": True}, {}), ({}, {"deep": True})):
        specs = [spec for _, spec in _runs(GateFile(workloads, options=own | options), 1, typed)]
        assert sorted((plan_run(spec).spec.workload, spec.deep) for spec in specs) == [("bank", True), ("scans", True)]
    assert [spec.workload for _, spec in _runs(GateFile(workloads), 1, {})] == workloads


@pytest.mark.long
def test_a_short_deep_run_is_valid_and_names_what_it_missed():
    results, _ = simulate_and_judge(make_spec("register", deep=True, **CALM))
    (warning,) = results.warnings
    assert (results.valid, "stale reads" in warning, "garbage collection" in warning) == (True, True, True)
    assert "follower" in modes_used(results)
    results, _ = simulate_and_judge(make_spec("register", read_from="mixed", **CALM))
    assert results.valid == "unknown"


@pytest.mark.long
def test_the_padding_stays_out_of_the_history():
    plain, long = (simulate_and_judge(make_spec("append", value_size=size, **CALM))[0] for size in ("", "2KB"))
    assert (long.valid, long.history_sha256) == (True, plain.history_sha256)


def test_a_value_with_a_wrong_last_byte_is_an_anomaly(monkeypatch):
    right = Mvcc.value
    monkeypatch.setattr(Mvcc, "value", lambda *args: (value := right(*args)) and value[:-1] + b"!")
    spec = make_spec("register", value_size=300, **CALM | {"time_limit": 1})
    plan = plan_run(spec)
    monkeypatch.setattr(type(plan.workload), "final_operations", lambda _: [])
    assert simulate_and_judge(spec)[0].anomaly_names() == ["damaged-value"]


@pytest.mark.parametrize(
    ("ts", "collected_before", "found"), [(19, True, []), (20, True, ["lost-value"]), (19, False, ["lost-value"])]
)
def test_a_lost_value_is_an_anomaly_at_or_above_the_safe_point(ts, collected_before, found):
    collect = [Op(0, 0, 0, kind, "collect", {"safe_point": 20}) for kind in (INVOKE, OK)]
    read = Op(0, 0, 1, INVOKE, "read", {"ts": ts})
    failed = [read, read.replace(type=FAIL, error=[LostValue.word, "DefaultNotFound"])]
    history = History.from_ops([*collect, *failed] if collected_before else [*failed, *collect], PlainEncoder())
    assert judge(history, make_spec("time-travel", **DOCKER)).anomaly_names() == found
