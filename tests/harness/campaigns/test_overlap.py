"""A single job whose trials overlap, in real processes. tests/servers/docker/test_jobs.py has real clusters."""

import os
import signal
import tempfile
import threading
import time
from collections import defaultdict
from functools import partial

import pytest
from msgspec.structs import replace

from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.harness.campaigns.job_plan import Demand, plan_jobs
from quorumquake.harness.campaigns.loop import Listed, carry_out
from quorumquake.harness.campaigns.overlap import OverlappingWorker
from quorumquake.harness.campaigns.processes import _ProcessExecutor
from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.run.announcement import CHECKING
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.system import slot as slots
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


def trial(log, name, checks_until=""):
    """Write the steps of a trial to the log. Its check lasts until another trial has written a certain line."""

    def step(what, until=""):
        with log.open("a") as file:
            file.write(f"{name} {what}\n")
        deadline = time.monotonic() + 60
        while until not in log.read_text():
            assert time.monotonic() < deadline
            time.sleep(0.01)

    step("starts")
    time.sleep(0.5)  # a trial that does not wait would now start
    step("has tested")
    if checks_until:
        current_slot().end_test()
    step("checks", checks_until)
    return current_slot().subnet


def test_the_next_trial_starts_during_the_check_and_no_earlier(worker, tmp_path):
    """The second trial does not say when it has tested, and the first outlasts it."""
    log, subnets = tmp_path / "log", {}
    trials = [partial(trial, log, *words) for words in (("first", "third starts"), ("second",), ("third",))]
    carry_out(Listed(trials, subnets.__setitem__), [worker], must_stop=lambda: False)
    steps = [line for line in log.read_text().splitlines() if not line.endswith("checks")]
    assert steps == [f"{name} {what}" for name in ("first", "second", "third") for what in ("starts", "has tested")]
    assert subnets[0] != subnets[1] == subnets[2]


def die():
    os.kill(os.getpid(), signal.SIGKILL)


def test_a_killed_trial_ends_the_search_and_leaves_no_file(worker):
    with pytest.raises(EnvironmentFailure, match="was killed"):
        carry_out(Listed([die], print), [worker], must_stop=lambda: False)


def test_a_run_lets_the_next_trial_start_between_its_last_operation_and_its_check(tmp_path, monkeypatch):
    class Watching(Watcher):
        def observe(self, op):
            stages["operations"].add(slot.is_testing)

        def say(self, sentence):
            stages[sentence].add(slot.is_testing)

    stages, slot = defaultdict(set), Slot(testing=tmp_path / "testing")
    monkeypatch.setattr(slots, "_entered", [slot])
    slot.begin_test()
    plan = plan_run(make_spec("bank", seed=1, nemesis="kill", time_limit=2, out=str(tmp_path)))
    run(replace(plan, needs_report=lambda *_: False), Watching())
    assert (stages["operations"], stages[CHECKING]) == ({True}, {False})
