"""A deep run in Docker has more faults than ``all``, unless its options name faults."""

import dataclasses
import shlex

import pytest

from quorumquake.checkers.run.coverage import Coverage, Shown
from quorumquake.harness.deep.feature import ADDED
from quorumquake.harness.gate.command import _runs, read_gate
from quorumquake.harness.run.plan import make_spec, plan_run, unused_modes

DEEP = {"cluster": "docker", "client": "client-go", "deep": True, "seed": 1, "time_limit": "3m"}


@pytest.mark.servers
@pytest.mark.usefixtures("docker_engine")
class TestInDocker:
    def test_each_is_either_planned_or_named_as_missing(self):
        plan = plan_run(make_spec("bank", **DEEP))
        assert {"requests", "open-locks"} <= {fault.kind for fault in plan.schedule.faults}
        assert all((name in plan.spec.nemesis) != bool(plan.selection.skipped.get(name)) for name in ADDED)
        assert "--nemesis" not in shlex.split(plan.spec.command_line())

    def test_the_bank_is_wider_unless_the_options_name_faults_or_its_size(self):
        sizes = [
            make_spec("bank", own, **DEEP | other).workload_options["accounts"]
            for own, other in (({}, {}), ({"total": 10}, {}), ({}, {"nemesis": "all"}))
        ]
        assert sizes == [40, 8, 8]

    @pytest.mark.parametrize("other", [{"nemesis": "all"}, {"nemesis": "kill"}, {"deep": False}])
    def test_named_faults_and_other_runs_stay(self, other):
        assert not set(ADDED) & set(make_spec("bank", **DEEP | other).nemesis)

    @pytest.mark.parametrize(
        ("line", "adds"), [("", True), ('nemesis = ["all"]', False), ('limits = ["p50 < 1s"]', False)]
    )
    def test_a_gate_gets_them_without_faults_and_limits_of_its_own(self, tmp_path, line, adds):
        options = '[options]\ncluster = "docker"\nclient = "client-go"\ndeep = true\n'
        (tmp_path / "gate.toml").write_text(f'workloads = ["bank"]\n{line}\n{options}')
        assert {"requests" in spec.nemesis for _, spec in _runs(read_gate(tmp_path / "gate.toml"), 1, {})} == {adds}


def test_the_simulated_cluster_gets_none():
    assert make_spec("bank", deep=True).nemesis == make_spec("bank", deep=True, nemesis="all").nemesis


@pytest.mark.parametrize(("optional", "valid"), [(("requests",), True), ((), "unknown")])
def test_only_a_fault_that_the_user_named_must_occur(optional, valid):
    coverage = Coverage(main=0, faults={"requests": ("requests",)}, optional=optional)
    assert coverage.judge(Shown(), []).valid == valid


def test_a_plain_run_on_tikv_names_what_it_never_used():
    plain = make_spec("bank", cluster="docker", client="client-go", nemesis="none", commit="async")
    assert all(each in unused_modes(plain) for each in ("one-phase", "followers", "stale", "--deep"))
    assert "async" not in unused_modes(plain)
    assert "--deep" not in unused_modes(dataclasses.replace(plain, cluster="pd://127.0.0.1:1"))
    assert unused_modes(dataclasses.replace(plain, commit="mixed", read_from="mixed")) == ""
    assert unused_modes(make_spec("bank")) == ""
