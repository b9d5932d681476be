"""``--rate auto``: which runs have it, and what they record. ``--dry-run`` shows that, also without Docker."""

import json
import shlex

import pytest

from quorumquake.harness.gate.command import _runs, read_gate
from quorumquake.harness.run import auto_rate
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.scenario import read_scenario
from tests.compat.conftest import call

DEEP = ("--cluster", "docker", "--client", "client-go", "--deep", "--time-limit", "3m", "--seed", "1")


@pytest.fixture(autouse=True)
def _large_machine_without_docker(monkeypatch, tmp_path):
    monkeypatch.setattr(auto_rate, "usable_cores", lambda: 64)
    monkeypatch.chdir(tmp_path)


def load_of(*words):
    """Return the rate and the concurrency in the command that a dry run prints."""
    done = call("run", *words, "--dry-run")
    assert done.code == 0, done
    command = shlex.split(done.out.splitlines()[0])
    return float(command[command.index("--rate") + 1]), int(command[command.index("--concurrency") + 1])


def test_a_deep_run_in_docker_chooses_its_load():
    rate, concurrency = load_of("bank", *DEEP)
    assert (rate > 500, concurrency) == (True, auto_rate.MOST_CLIENTS)
    assert load_of("bank", *DEEP, "--rate", "auto", "--concurrency", "3") == (rate, 3)


@pytest.mark.parametrize(
    ("words", "load"),
    [
        (("bank", *DEEP, "--rate", "20"), (20, 10)),
        (("bank", *DEEP, "--concurrency", "4"), (75, 4)),
        (("recovery", *DEEP), (75, 10)),
        (("bank", "--cluster", "docker", "--client", "client-go"), (75, 10)),
        (("bank", "--deep"), (75, 10)),
    ],
)
def test_other_runs_keep_their_load(words, load):
    assert load_of(*words) == load


def test_gates_and_programs_keep_their_load(tmp_path):
    options = '[options]\ncluster = "docker"\nclient = "client-go"\ndeep = true\n'
    (tmp_path / "gate.toml").write_text(f'workloads = ["bank"]\nnemesis = ["kill"]\n{options}')
    specs = [spec for _, spec in _runs(read_gate(tmp_path / "gate.toml"), 1, {})]
    specs.append(make_spec("bank", cluster="docker", deep=True, nemesis="kill"))
    assert {(spec.rate, spec.concurrency) for spec in specs} == {(75, 10)}


def test_a_gate_that_asks_for_it_gets_the_ceiling_of_the_wider_deep_bank(tmp_path):
    options = 'cluster = "docker"\nclient = "client-go"\ndeep = true\nrate = "auto"\ntime-limit = "3m"\n'
    (tmp_path / "gate.toml").write_text(f'workloads = ["bank"]\n[options]\n{options}')
    with without_engine(lambda _: None):
        _, spec = next(_runs(read_gate(tmp_path / "gate.toml"), 1, {}))
    assert (spec.rate, spec.concurrency) == load_of("bank", *DEEP)


def test_a_scenario_keeps_the_chosen_load_on_another_machine(tmp_path, monkeypatch):
    load = load_of("bank", *DEEP, "--save-scenario", tmp_path / "run.toml")
    monkeypatch.setattr(auto_rate, "usable_cores", lambda: 1)
    spec = read_scenario(tmp_path / "run.toml", {}).spec
    assert (spec.rate, spec.concurrency) == load


def test_the_ceiling_falls_with_the_cost_of_the_check_but_not_below_the_usual_rate():
    def rate(workload, own=None, time_limit="1m"):
        return make_spec(workload, own, rate="auto", time_limit=time_limit).rate

    assert rate("register") > rate("bank") > rate("bank", {"accounts": 400}) >= rate("set", time_limit="2h") == 75
    assert make_spec("bank", rate="auto").concurrency == 10  # a simulated run does not depend on the machine


def test_a_dry_run_says_what_it_assumed_but_a_run_needs_the_engine():
    planned = call("run", "bank", *DEEP, "--dry-run", "--format", "json")
    assert planned.err.count("no Docker engine") == 1, planned
    assert {"partition", "network", "deaf-leader"} <= {fault["kind"] for fault in json.loads(planned.out)["faults"]}
    assert call("run", "bank", *DEEP).code == 4
    assert call("run", "bank", "--cluster", "docker:mine", "--dry-run").code == 4


@pytest.mark.parametrize(
    ("words", "load"),
    [
        (DEEP, "spread"),
        ((*DEEP, "--workload-opt", "load=uniform"), "uniform"),
        ((*DEEP, "--rate", "20"), "uniform"),
        (("--rate", "auto"), "uniform"),
    ],
)
def test_only_a_chosen_load_on_real_servers_is_spread(words, load):
    assert f"load={load}" in call("run", "bank", *words, "--dry-run").out.splitlines()[0]
