"""``--nemesis deep``, and adding a fault to a set or taking one away. These tests only plan runs."""

import dataclasses
import shlex

import pytest

from quorumquake.checkers.run.fault_proofs import FaultProofs
from quorumquake.harness.cli import invoke
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.gate.command import _runs, read_gate
from quorumquake.harness.run.clusters import offer_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.nemesis.registry import NEMESES, NemesisOption, expand

DEEP = {"cluster": "docker", "deep": True, "time_limit": "3m", "seed": 1}


pytestmark = pytest.mark.usefixtures("assumed_engine")


def planned(nemesis=None, **options):
    return plan_run(make_spec("bank", **DEEP | options | ({"nemesis": nemesis} if nemesis else {})))


def required(spec):
    """Return the nemeses without whose faults the run would be unknown."""
    choice = FaultChoice.of(spec)
    proofs = FaultProofs([], {name: NEMESES[name].kinds for name in choice.nemesis}, choice.added, choice.named)
    return {reason.split()[4] for reason in proofs.missing()}


@pytest.mark.parametrize("options", [{"replicas": 2}, {"pd_config": "two.toml"}])
def test_deep_leaves_out_raft_faults_with_too_few_replicas(options, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "two.toml").write_text("replication.max-replicas = 2")
    plan = planned(**options)
    assert not {fault.kind for fault in plan.schedule.faults} & set(NEMESES["raft"].kinds)
    assert "replicas" in plan.selection.skipped["raft"]
    assert plan_run(plan.spec).schedule == plan.schedule
    with pytest.raises(UsageError, match="three replicas"):
        planned("deep,raft", **options)


@pytest.mark.parametrize(("cluster", "seed", "time_limit"), [("docker", 1, "45s"), ("sim", 3, "2m")])
def test_deep_plans_what_the_flag_plans(cluster, seed, time_limit):
    named, default = (planned(each, cluster=cluster, seed=seed, time_limit=time_limit) for each in ("deep", None))
    assert (named.spec, named.selection) == (default.spec, default.selection)
    assert named.schedule.faults == default.schedule.faults


@pytest.mark.long
@pytest.mark.parametrize("name", ["kill", "store-power-loss", "raft"])
def test_taking_one_away_leaves_the_others_and_their_rules(name):
    whole, less = planned("deep"), planned(f"deep,-{name}")
    kinds = NEMESES[name].kinds
    assert less.selection.kinds == tuple(kind for kind in whole.selection.kinds if kind not in kinds)
    assert set(kinds).isdisjoint(fault.kind for fault in less.schedule.faults)
    lacking = {what: why for what, why in whole.selection.skipped.items() if what not in (name, *kinds)}
    assert less.selection.skipped == lacking
    assert required(less.spec) == {"partition", "kill", "pause"} - {name}
    assert name not in FaultChoice.of(less.spec).wanted_additions
    assert less.spec.workload_options == whole.spec.workload_options
    assert plan_run(less.spec).schedule.faults == less.schedule.faults  # as ``replay`` does


def test_churn_stays_rare_without_raft():
    starts = [fault.start for fault in planned("deep,-raft", time_limit="10m").schedule.faults if fault.kind == "churn"]
    assert min(starts) >= 120 * SECOND
    assert len(starts) < len(planned("churn", time_limit="10m").schedule.faults)


@pytest.mark.parametrize("name", ["stop", "raft"])
def test_a_named_fault_is_required_and_stays_in_a_short_run(name):
    spec = planned(f"deep,{name}", time_limit="45s").spec
    assert {name, "requests", "churn"} <= set(spec.nemesis)
    assert "membership" in spec.left_out
    assert required(spec) - {"partition", "kill", "pause"} == {name}


@pytest.mark.parametrize("cluster", ["docker", "sim"])
def test_all_can_lose_a_fault_too(cluster):
    whole, less = (planned(each, cluster=cluster, deep=False, time_limit="10m").spec for each in ("all", "-kill,all"))
    assert less.nemesis == tuple(name for name in whole.nemesis if name != "kill")
    assert "--nemesis -" not in less.command_line()


@pytest.mark.long
@pytest.mark.parametrize("nemesis", ["-store-power-loss,delay,deep", "all,-kill"])
def test_the_printed_command_plans_the_same_run(nemesis, capsys):
    plan = planned(nemesis, time_limit="2m")
    assert invoke([*shlex.split(plan.spec.command_line())[1:], "--dry-run"]) == 0
    assert plan.schedule.describe() in capsys.readouterr().out


def test_a_search_draws_from_a_changed_set():
    option = NemesisOption.of(["deep", "-raft"])
    offer = offer_of(planned().spec, prepared_for=option.beyond_all())
    assert expand(["deep", "-raft"], *offer) == planned("deep,-raft", time_limit="10m").spec.nemesis


def test_a_gate_and_a_scenario_have_the_same_faults(tmp_path):
    options = '[options]\ncluster = "docker"\nclient = "client-go"\ndeep = true\ntime-limit = "3m"\n'
    (tmp_path / "gate.toml").write_text(f'workloads = ["bank"]\nnemesis = ["deep,-raft"]\n{options}')
    _, of_gate = next(_runs(read_gate(tmp_path / "gate.toml"), 1, {}))
    plan = planned(["deep", "-raft"])
    assert of_gate == dataclasses.replace(make_spec("bank", **DEEP, nemesis="deep,-raft"), out=of_gate.out)
    write_scenario(tmp_path / "a.toml", scenario_of(plan.spec, plan.schedule))
    again = plan_run(read_scenario(tmp_path / "a.toml", {}).spec)
    assert again.schedule.describe() == plan.schedule.describe()


@pytest.mark.parametrize(
    ("nemesis", "options", "words"),
    [
        ("deep", {"deep": False}, "needs --deep"),
        ("depe", {}, "did you mean 'deep'"),
        ("deep,-rfat", {}, "did you mean '-raft'"),
        ("deep,-", {}, "unknown nemesis"),
        ("-raft", {}, "only from a set"),
        ("kill,-raft", {}, "only from a set"),
        ("deep,raft,-raft", {}, "both raft and -raft"),
        ("deep,-all", {}, "omit -all"),
        ("all,-raft", {}, "all does not include raft"),
        ("deep,-disk-full", {}, "deep does not include disk-full"),
        ("all,-partition,-kill,-pause,-clock,-network,-pd,-schedule", {"cluster": "sim"}, "--nemesis none"),
        ("deep", {"cluster": "k8s://tikv/basic"}, "name each fault"),
    ],
)
def test_a_wrong_choice_is_a_usage_error(nemesis, options, words):
    with pytest.raises(UsageError, match=words):
        planned(nemesis, **options)
