"""Campaigns with several jobs, without Docker. tests/servers/docker/test_jobs.py has real clusters."""

import json
import os
import threading
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.harness.campaigns import jobs, loop
from quorumquake.harness.campaigns.job_plan import Demand
from quorumquake.harness.campaigns.processes import _ProcessExecutor
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.campaigns.workers import SlotWorker, ThisThread, Worker
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.one_round import RoundResult
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.rounds.time_limit import TimeLimit
from quorumquake.harness.gate import command as gate
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.system import slot as slots
from quorumquake.harness.system.memory import GB
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.harness.campaigns.tasks import whereabouts
from tests.support.suites import PROCESSES

DEMAND = Demand(4 * GB, 18, "198.18.0.0/24")
LARGE = Capacity(tuple(range(16)), 100 * GB, is_local=False)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("explore --cluster docker --jobs 257", "256"),
        ("run bank --cluster docker --seeds 1-2 --jobs 0", "256"),
        ("gate gate.toml --jobs all", "256"),
        ("explore bank --jobs 2", "--jobs needs --cluster docker"),
        ("explore bank --dry-run", "--dry-run needs --cluster docker"),
        ("run bank --seeds 1-2 --jobs 2", "--jobs needs --cluster docker"),
        ("run bank --cluster docker --jobs 2", "--jobs needs --seeds or --repeat"),
        ("gate gate.toml --jobs 2", "--jobs needs --cluster docker"),
        ("guarantees --only transfers --jobs 2", "--jobs needs --cluster docker"),
        ("guarantees --only transfers --cluster pd://127.0.0.1:1 --dry-run --jobs 2", "--jobs needs --cluster docker"),
    ],
)
def test_a_wrong_use_of_the_option_is_one_sentence(tmp_path, monkeypatch, capsys, words, message):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "gate.toml").write_text('workloads = ["bank"]\noptions = {cluster = "sim"}')
    assert guarded(lambda: invoke(words.split())) == ExitCode.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line


def test_each_machine_has_its_own_plan_and_one_that_cannot_be_measured_keeps_a_job(monkeypatch, capsys):
    def measure():
        if capacities:
            return capacities.pop()
        raise EnvironmentFailure("no probe starts")

    capacities = [LARGE, LARGE]
    monkeypatch.setattr(jobs, "measure_capacity", measure)
    executor = ThreadPoolExecutor(1)  # so they measure in this order
    machines = [Worker(executor) for _ in "abc"]
    machines[1].address, machines[1].most_jobs = "tcp://b", 2
    with executor:
        plans = jobs.plan_machines(machines, DEMAND, 0)
    assert [worker.address for worker in jobs.side_by_side(plans)] == [*[""] * 4, *["tcp://b"] * 2, ""]
    _, second, third = capsys.readouterr().err.splitlines()
    assert second.startswith("tcp://b: 2 jobs")
    assert "threads" in second
    assert "no probe starts" in third
    jobs.show_plans(plans, "json")
    shown = json.loads(capsys.readouterr().out)["machines"]
    assert [machine["jobs"] for machine in shown] == [4, 2, 1]
    assert shown[0]["slots"][1] == {"subnet": "198.18.1.0/24", "cores": [4, 5, 6, 7]}


@pytest.mark.long
def test_a_process_enters_its_slot_and_serves_no_other():
    allowed = os.sched_getaffinity(0)
    first, last = (Slot(2, (core,), subnet=name) for core, name in ((min(allowed), "a"), (max(allowed), "b")))
    with _ProcessExecutor(1, 0, threading.Event()) as executor:
        machine = Worker(executor)
        workers = (SlotWorker(machine, first), SlotWorker(machine, last), machine, SlotWorker(machine, first))
        seen = [worker.submit(whereabouts).result() for worker in workers]
    assert [place[:2] for place in seen[:3]] == [(first, {min(allowed)}), (last, {max(allowed)}), (Slot(), allowed)]
    assert seen[3] == seen[0]


def test_a_gate_fills_its_jobs_with_several_repetitions(tmp_path, monkeypatch, capsys):
    def carry_out(trial):
        together.wait(60)  # it breaks unless four runs have begun
        return RunOutcome(ExitCode.VALID, "", "Valid", str(trial.spec.seed))

    together = threading.Barrier(4)
    monkeypatch.setattr(RunTrial, "carry_out", carry_out)
    monkeypatch.setattr(jobs, "measure_capacity", lambda: LARGE)
    monkeypatch.setattr(jobs, "engine_answers", lambda: True)
    monkeypatch.setattr(slots, "_entered", [Slot()])
    monkeypatch.setattr(PROCESSES, lambda *, simulated, jobs: ThreadPoolExecutor(jobs))
    monkeypatch.setattr("quorumquake.harness.campaigns.suite.announce_notes", lambda *_: None)
    file = tmp_path / "gate.toml"
    file.write_text('workloads = ["bank", "set"]\nnemesis = ["none"]\nseeds = "1-4"\n[options]\ncluster = "docker"')
    with without_engine(print):
        assert gate.run_gate(file, {"jobs": 0, "out": str(tmp_path)}, None) == ExitCode.VALID
    assert "4 jobs" in capsys.readouterr().err


def test_an_idle_job_is_not_offered_a_trial_again_until_one_has_ended():
    """Drawing a round takes much CPU time, and near the end of a search most jobs are idle."""

    class Slow(Worker):
        polls = 0

        def submit(self, task):
            future = Future()
            future.set_result(task())
            return future

        def poll(self, future):
            self.polls += 1
            return future.result() if self.polls > 5 else None

    class Counting(loop.Listed):
        def draw(self, worker):
            asked.append(worker)
            return super().draw(worker)

    asked, busy, idle = [], Slow(None), ThisThread()
    loop.carry_out(Counting([lambda: 1], lambda *_: None), [busy, idle], must_stop=lambda: False)
    assert asked == [busy, idle, busy, idle]


def orders(folder, number, earlier=(), **options):
    source = Rounds(
        folder, RoundsTally(1, None, {}, nemeses=usual_nemeses(), rounds=list(earlier)), None, (), **options
    )
    return source, [source.draw(ThisThread()).args[0] for _ in range(number)]


@pytest.mark.usefixtures("virtual_clock")
def test_rounds_are_not_shortened_for_sorts_that_other_jobs_take(tmp_path):
    (alone,), (shared,) = (orders(tmp_path, 1, limit=TimeLimit(400), jobs=jobs)[1] for jobs in (1, 16))
    assert (alone.length_s, shared.length_s) == (60, 120)


def test_jobs_share_the_time_that_is_saved_for_shrinking(tmp_path):
    earlier = [Round(1, Recipe("bank", 1, sort="guided"), ExitCode.VALID, testing_s=800)]
    assert [order.shrink_s for order in orders(tmp_path, 4, earlier, jobs=4)[1]] == [50] * 4


def test_a_pull_that_all_first_rounds_wait_for_does_not_lengthen_the_later_ones(tmp_path):
    source, first = orders(tmp_path, 4, jobs=4)
    for place, order in enumerate(first):
        ended = Round(order.number, order.recipe, ExitCode.VALID, testing_s=120, overhead_s=300)
        source.record(place, RoundResult(ended), ThisThread())
    assert source.draw(ThisThread()).args[0].length_s < 200
