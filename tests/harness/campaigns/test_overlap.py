"""A single job whose trials overlap, in real processes. tests/servers/docker/test_jobs.py has real clusters."""

import asyncio
import os
import signal
import tempfile
import threading
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.harness.campaigns.job_plan import Demand, plan_jobs
from quorumquake.harness.campaigns.loop import Counted, Limits, Listed, carry_out
from quorumquake.harness.campaigns.overlap import OverlappingWorker
from quorumquake.harness.campaigns.processes import _ProcessExecutor
from quorumquake.harness.campaigns.workers import ThisThread, Worker
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.handover import Handover, current_handover, with_handover
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.explore.rounds import one_round
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.announcement import CHECKING
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.system.memory import GB
from quorumquake.harness.system.slot import Slot, current_slot

DEMAND = Demand(4 * GB, 18, "198.18.0.0/24")


@pytest.mark.parametrize(
    ("memory", "subnet", "trials", "subnets"),
    [
        (8 * GB, DEMAND.subnet, 2, ["198.18.0.0/24", "198.18.1.0/24"]),
        (8 * GB, "10.9.0.0/26", 2, ["10.9.0.0/27", "10.9.0.32/27"]),
        (8 * GB, "10.9.0.0/27", 2, []),
        (7 * GB, DEMAND.subnet, 2, []),
        (0, DEMAND.subnet, 2, []),  # not known
        (8 * GB, DEMAND.subnet, 1, []),
    ],
)
def test_trials_overlap_only_with_room_for_two_clusters(memory, subnet, trials, subnets):
    plan = plan_jobs(Capacity((0, 1), memory), DEMAND._replace(subnet=subnet), most=trials)
    assert [slot.subnet for slot in plan.overlapping] == subnets
    assert all((slot.jobs, slot.cores) == (1, ()) for slot in plan.overlapping)


@pytest.fixture
def worker(tmp_path, monkeypatch):
    files = tmp_path / "files"
    files.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(files))
    with _ProcessExecutor(2, 10, threading.Event()) as executor:
        yield OverlappingWorker(Worker(executor), (Slot(subnet="a"), Slot(subnet="b")))
    assert not list(files.iterdir())


def trial(log, name, probes_until="", checks_until="", *, starts=True):
    """Write the steps of a trial to the log. Two of them last until another trial has written a certain line."""

    def step(what, until=""):
        with log.open("a") as file:
            file.write(f"{name} {what}\n")
        deadline = time.monotonic() + 60
        while until not in log.read_text():
            assert time.monotonic() < deadline
            time.sleep(0.01)

    handover = current_handover()
    step("starts")
    if starts:
        asyncio.run(handover.wait())
        step("loads")
        handover.end_load()
        step("probes", probes_until)
        time.sleep(0.3 if probes_until else 0)  # a trial that does not wait would now begin
        step("has probed")
        handover.end_test()
        step("checks", checks_until)
    return current_slot().subnet


def steps_of(worker, log, *trials):
    subnets = {}
    carry_out(Listed(trials, subnets.__setitem__), [worker], must_stop=lambda: False)
    lines = log.read_text().splitlines()
    return lambda *steps: [line for line in lines if line in steps] == list(steps), subnets


def test_the_next_trial_starts_during_the_probes_and_tests_during_the_check(worker, tmp_path):
    log = tmp_path / "log"
    first = partial(trial, log, "first", probes_until="second starts", checks_until="second loads")
    in_order, subnets = steps_of(worker, log, first, partial(trial, log, "second"))
    assert in_order("first loads", "second starts", "first has probed", "second loads")
    assert subnets == {0: "a", 1: "b"}


def test_a_trial_that_fails_to_start_lets_no_later_one_test_early(worker, tmp_path):
    log = tmp_path / "log"
    first = partial(trial, log, "first", probes_until="third starts")
    second = partial(trial, log, "second", starts=False)
    in_order, subnets = steps_of(worker, log, first, second, partial(trial, log, "third"))
    assert in_order("third starts", "first has probed", "third loads")
    assert subnets == {0: "a", 1: "b", 2: "b"}


def die():
    os.kill(os.getpid(), signal.SIGKILL)


def test_a_killed_trial_ends_the_search_and_leaves_no_file(worker):
    with pytest.raises(EnvironmentFailure, match="was killed"):
        carry_out(Listed([die], print), [worker], must_stop=lambda: False)


def test_a_finding_ends_the_search_without_the_trial_that_has_started_meanwhile(worker, tmp_path):
    class Finding(Listed):
        def record(self, place, outcome, worker):
            super().record(place, outcome, worker)
            return Counted.FOUND

    log, ended = tmp_path / "log", {}
    trials = [partial(trial, log, "first", "second starts"), partial(trial, log, "second", "the search has ended")]
    carry_out(Finding(trials, ended.__setitem__), [worker], Limits(until_found=True), must_stop=lambda: False)
    log.write_text("the search has ended")
    assert ended == {0: "a"}


def test_a_run_lets_the_next_cluster_start_after_its_faults_and_test_after_its_last_read(tmp_path):
    class Watching(Watcher):
        def observe(self, op):
            stages[op.is_final].add((handover.is_loading, handover.testing.exists()))

        def say(self, sentence):
            stages[sentence].add((handover.is_loading, handover.testing.exists()))

    stages, handover = defaultdict(set), Handover(tmp_path / "loading", tmp_path / "testing")
    handover.loading.touch()
    handover.testing.touch()
    plan = plan_run(make_spec("bank", seed=1, nemesis="kill", time_limit=2, out=str(tmp_path)))
    with_handover(handover, partial(run, replace(plan, needs_report=lambda *_: False), Watching()))
    assert (stages[False], stages[True], stages[CHECKING]) == ({(True, True)}, {(False, True)}, {(False, False)})


def test_a_round_does_not_begin_if_the_one_before_has_taken_its_time(tmp_path, monkeypatch, capsys):
    def wait_with_logs(_, order, scratch):
        RunFolder.create(Path(scratch), "bank", "seed1")
        asyncio.run(current_handover().wait())

    monkeypatch.setattr(DeepRun, "run", wait_with_logs)
    monkeypatch.setattr(one_round, "_LATE_S", 0)
    tally = RoundsTally(1, "bank", {}, nemeses=("kill",))
    source = Rounds(tmp_path, tally, 60, (), deadline=time.monotonic() + 60)
    outcome = with_handover(Handover(before=tmp_path), source.draw(ThisThread()))
    assert (source.record(0, outcome, ThisThread()), tally.rounds) == (Counted.NOT, [])
    assert "round 1 did not begin: the round before it has used up the time" in capsys.readouterr().err
