"""``run`` and ``gate`` mix the ways to commit in Docker, and whatever names its own way keeps it."""

import dataclasses
import json

import pytest

from quorumquake.harness.check.one_history import required_modes
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.gate import command as gate
from quorumquake.harness.gate.file import GateFile
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of, unused_modes
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.run.stored import features_of, judge
from quorumquake.workloads.bank import Bank
from quorumquake.workloads.parts.modes import MIXED_COMMITS
from quorumquake.workloads.parts.registry import make_workload

DOCKER = {"cluster": "docker", "nemesis": ()}


class Own(Bank):
    """A workload of a user."""


def default_run(workload="bank", file=None, **typed):
    return spec_of(workload, DOCKER | typed, file or {}, may_mix_commits=True)


def required(spec):
    return required_modes(features_of(spec), make_workload(spec.workload, spec.workload_options, "check"))


def saved(tmp_path, *words):
    path = tmp_path / "saved.toml"
    assert invoke(["run", "bank", "--cluster", "docker", "--dry-run", "--save-scenario", str(path), *words]) == 0
    return path


def test_the_default_tries_all_ways_and_requires_none():
    spec = default_run()
    assert (spec.commit, required(spec)) == ("mixed", ())
    assert "--commit" not in spec.command_line()
    assert "commit" not in unused_modes(spec)
    assert "stale" in unused_modes(spec)
    assert required(default_run(commit="mixed")) == MIXED_COMMITS


@pytest.mark.parametrize(
    ("workload", "options"),
    [
        ("bank", {"commit": "two-phase"}),
        ("bank", {"file": {"commit": "two-phase"}}),
        ("bank", {"client": "tikv-client"}),
        ("bank", {"cluster": "sim"}),
        ("bank", {"cluster": "pd://127.0.0.1:1"}),
        ("tso", {}),
        ("payments", {"drill": ("store-dies",)}),
        (f"{__name__}:Own", {}),  # it may insert and delete one key, which meets tidb#69832
    ],
)
def test_other_runs_commit_in_two_phases(workload, options):
    assert default_run(workload, **options).commit == "two-phase"


@pytest.mark.parametrize(("options", "commit"), [({}, "mixed"), ({"commit": "async"}, "async")])
def test_a_gate_mixes_unless_its_file_chooses(options, commit):
    file = GateFile(["bank"], ("none",), options={"cluster": "docker", **options})
    assert [spec.commit for _, spec in gate._runs(file, 1, {})] == [commit]


def test_a_saved_scenario_keeps_its_ways_and_that_they_are_optional(tmp_path):
    path = saved(tmp_path)
    spec = read_scenario(path, {}).spec
    assert (spec.commit, required(spec)) == ("mixed", ())
    assert required(read_scenario(path, {"commit": "mixed"}).spec) == MIXED_COMMITS
    assert required(read_scenario(saved(tmp_path, "--commit", "mixed"), {}).spec) == MIXED_COMMITS


def test_what_was_saved_without_a_way_to_commit_has_two_phases(tmp_path):
    path = tmp_path / "old.toml"
    path.write_text('scenario = 1\nworkload = "bank"\ncluster = "docker"\nfaults = []\n')
    assert read_scenario(path, {}).spec.commit == "two-phase"
    stored = json.loads(json.dumps(vars(dataclasses.replace(default_run(), docker=None))))
    old = RunSpec.of({name: value for name, value in stored.items() if "commit" not in name})
    assert "--commit two-phase" in old.command_line()


def test_a_way_that_never_happened_is_only_a_warning():
    asked = make_spec("bank", {"read_share": 100}, commit="mixed", nemesis="none", time_limit=2, seed=1)
    history = simulate_run(plan_run(asked))
    assert judge(history, asked).valid == "unknown"
    results = judge(history, dataclasses.replace(asked, added_commits=True))
    assert results.valid is True
    assert any("one-phase" in warning for warning in results.warnings)
