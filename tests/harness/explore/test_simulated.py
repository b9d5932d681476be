"""The search for runs that break a promise: what it draws, and that its result depends on the seed alone."""

import json
import xml.etree.ElementTree as ET
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path

import pytest

from quorumquake.harness.campaigns import trial
from quorumquake.harness.campaigns.trial import RunTrial, SimulatedTrial
from quorumquake.harness.campaigns.workers import MANY, ThisThread, Worker
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.simulated import command, source
from quorumquake.harness.explore.simulated.draw import GENERATION, RunSearch
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.support import properties


def search(fixed=(), workload="append", **options):
    return RunSearch(make_spec(workload, nemesis="all", **{"seed": 3, **options}), frozenset(fixed), set(), [])


def generation(drawing, number=0, size=GENERATION):
    return [drawing.spec(number * GENERATION + offset) for offset in range(size)]


def test_runs_differ_and_leave_some_faults_out():
    runs = generation(search())
    assert len({spec.seed for spec in runs}) == GENERATION
    everything = set(search().base.nemesis)
    assert set().union(*(spec.nemesis for spec in runs)) == everything
    assert all(len(spec.nemesis) < len(everything) for spec in runs[:5])
    for field in ("latency", "nodes", "concurrency", "commit", "read_from", "locks", "time_limit_s", "rate"):
        assert len({getattr(spec, field) for spec in runs}) > 1, field
    for spec in runs[:20]:
        plan_run(spec)


@pytest.mark.parametrize(
    "workload",
    [name for name in WORKLOADS if name not in {"http", "placement", "raw", "schema", "storm", "table", "weak-reads"}],
)
def test_all_workloads_accept_what_is_drawn(workload):
    specs = generation(search(workload=workload, seed=zlib.crc32(workload.encode())), size=5 * properties.SEEDS)
    assert {plan_run(spec).workload.name for spec in specs} == {workload}


def test_given_options_stay():
    runs = generation(search(["commit", "nodes", "option.keys"], commit="async", nodes=4, workload_options={"keys": 3}))
    assert {(spec.commit, spec.nodes, spec.workload_options["keys"]) for spec in runs} == {("async", 4, 3)}
    assert len({spec.workload_options["length"] for spec in runs}) > 1


def test_runs_that_reach_new_states_are_changed_and_tried_again():
    steered, blind = search(), search()
    for number in range(GENERATION):
        steered.merge(number, {"late-prewrite": 1} if number == 7 else {})
        blind.merge(number, {})
    assert generation(steered) == generation(blind)
    parent = blind.spec(7)
    children = [one for one, other in zip(generation(steered, 1), generation(blind, 1), strict=True) if one != other]
    assert len(children) > GENERATION // 4
    fields = parent.__dataclass_fields__
    for child in children:
        assert sum(getattr(child, field) != getattr(parent, field) for field in fields) <= 5


def test_a_run_that_fails_is_a_finding(monkeypatch):
    monkeypatch.setattr(trial, "simulate_run", lambda _plan: 1 // 0)
    outcome = SimulatedTrial(make_spec("append", seed=1))()
    assert (outcome.code, outcome.findings[0].name) == (ExitCode.INTERNAL, "ZeroDivisionError")


@pytest.fixture
def explore(tmp_path, monkeypatch, capsys):
    """The command with trials that take no time, and a finding in every 40th. Returns its exit code and its JSON."""

    def simulate(self):
        seed = self.spec.seed
        findings = [Finding("lost-update", "", "")] if seed % 40 == 0 else []
        counts = {"operations": self.spec.latency, "unknown": 1}
        states = {"late-prewrite": seed % 99 + 1}
        return RunOutcome(ExitCode(len(findings)), "", "", "lost", measures=counts, findings=findings, states=states)

    class Stopped(Worker):
        """A worker that Ctrl-C stops after ``left`` runs."""

        def poll(self, future):
            outcome = super().poll(future)
            self.left -= outcome is not None
            if self.left < 0:
                raise KeyboardInterrupt
            return outcome

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(SimulatedTrial, "carry_out", simulate)
    monkeypatch.setattr(RunTrial, "carry_out", lambda self: RunOutcome(0, f"runs/append/{self.spec.seed}", "", ""))
    monkeypatch.setattr(source, "_shortest", lambda spec, _: spec)
    monkeypatch.setattr(command, "processes", lambda **_: ThreadPoolExecutor(1))

    def call(*words, threads=1, stopped_after=None):
        with ThreadPoolExecutor(threads) as executor:
            worker = Worker(executor, MANY) if stopped_after is None else Stopped(executor, MANY)
            worker.left = stopped_after
            monkeypatch.setattr(command, "workers", lambda *_, **__: nullcontext([worker]))
            code = guarded(lambda: invoke(["explore", *map(str, words), "--format", "json"]))
        printed = capsys.readouterr()
        return code, json.loads(printed.out) if printed.out else printed.err

    return call


SEARCH = ("append", "--seed", 3)


def result(summary):
    return {name: value for name, value in summary.items() if name != "folder"}


def test_the_result_does_not_depend_on_the_number_of_workers(explore):
    (_, one), (_, many) = explore(*SEARCH, "--runs", 120), explore(*SEARCH, "--runs", 120, threads=7)
    assert one["runs"] == 120
    assert one["findings"]
    assert result(one) == result(many)


def test_until_found_stops_at_the_first_finding(explore):
    (_, one), (_, many) = explore(*SEARCH, "--until-found"), explore(*SEARCH, "--until-found", threads=5)
    assert result(one) == result(many)
    assert [finding["number"] for finding in one["findings"]] == [one["runs"]]


def test_a_time_limit_does_not_wait_for_the_rest_of_a_generation(explore, virtual_clock, monkeypatch):
    simulate = SimulatedTrial.carry_out
    monkeypatch.setattr(SimulatedTrial, "carry_out", lambda trial: virtual_clock.sleep(60) or simulate(trial))
    assert explore(*SEARCH, "--time-limit", "1m")[1]["runs"] == 1


def test_after_ctrl_c_a_search_goes_on_as_an_unbroken_one_would(explore):
    options = (*SEARCH, "--commit", "async", "--workload-opt", "keys=3")
    _, whole = explore(*options, "--runs", 130)
    _, begun = explore(*options, stopped_after=70)
    assert (begun["runs"], begun["interrupted"]) == (70, True)
    code, continued = explore("--resume", "runs/explore/latest", "--runs", 60, "--junit", "junit.xml")
    assert (code, result(continued)) == (ExitCode.ANOMALY, result(whole))
    assert continued["folder"] == begun["folder"]
    cases = ET.parse("junit.xml").findall("testcase")
    assert {case.get("name"): len(case) for case in cases} == {"lost-update": 1, "explore": 0}
    assert invoke(["report", begun["folder"]]) == ExitCode.VALID
    assert "lost-update" in Path(begun["folder"], "report.html").read_text()


@pytest.mark.parametrize(
    "words", [("--commit", "async"), ("bank",), ("--cluster", "docker"), ("--seed", 4), ("--kv", 4)]
)
def test_a_continued_search_keeps_its_options(explore, words):
    _, begun = explore(*SEARCH, "--runs", 1)
    code, message = explore("--resume", begun["folder"], *words)
    assert (code, str(words[0]) in message) == (ExitCode.USAGE, True)


@pytest.mark.usefixtures("explore")
def test_a_plain_search_says_that_it_is_simulated_and_how_to_search_tikv(monkeypatch, capsys):
    monkeypatch.setattr(command, "workers", lambda *_, **__: nullcontext([ThisThread()]))
    assert invoke(["explore", "register", "--runs", "1", "--seed", "1"]) == ExitCode.VALID
    out, err = capsys.readouterr()
    for text in (" ".join(err.splitlines()[:2]), out):
        assert "simulated" in text
        assert "explore --cluster docker" in text


def test_a_search_needs_no_folder(explore):
    Path("runs").touch()
    code, summary = explore(*SEARCH, "--runs", 2)
    assert (code, summary["runs"], summary["folder"]) == (ExitCode.VALID, 2, "")
