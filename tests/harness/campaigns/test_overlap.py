"""A single job whose trials overlap. tests/servers/docker/test_jobs.py has real clusters."""

import tempfile
from collections import defaultdict
from concurrent.futures import BrokenExecutor, Executor, Future

import pytest
from msgspec.structs import replace

from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.harness.campaigns.job_plan import Demand, plan_jobs
from quorumquake.harness.campaigns.overlap import OverlappingWorker
from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import Watcher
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


class Held(Executor):
    """Keeps each task until the test lets it run."""

    def __init__(self):
        self.tasks = []

    def submit(self, task):
        self.tasks.append((task, Future()))
        return self.tasks[-1][1]

    def end(self, place):
        task, future = self.tasks[place]
        future.set_result(task())
        return future.result()


@pytest.fixture
def overlapping(tmp_path, monkeypatch):
    """A worker with two slots, and its executor. It must leave no file."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(slots, "_entered", [Slot()])
    executor = Held()
    yield OverlappingWorker(Worker(executor), (Slot(subnet="a"), Slot(subnet="b"))), executor
    assert not list(tmp_path.iterdir())


def test_the_next_trial_starts_during_the_check_and_no_earlier(overlapping):
    """The second trial does not say when it has tested, and the first outlasts it."""
    worker, executor = overlapping
    worker.submit(current_slot)
    assert not worker.has_room(1)
    executor.tasks[0][0].slot.end_test()
    assert (worker.has_room(1), worker.has_room(2)) == (True, False)
    worker.submit(current_slot)
    assert not worker.has_room(1)
    assert executor.end(1).subnet == "b"
    assert worker.has_room(1)
    worker.submit(current_slot)
    assert (executor.end(2).subnet, executor.end(0).subnet) == ("b", "a")


def test_a_killed_trial_fails_its_worker_and_leaves_no_file(overlapping):
    worker, _ = overlapping
    future = worker.submit(current_slot)
    future.set_exception(BrokenExecutor())
    with pytest.raises(EnvironmentFailure, match="was killed"):
        worker.poll(future)


def test_a_run_lets_the_next_trial_start_between_its_last_operation_and_its_check(tmp_path, monkeypatch):
    class Watching(Watcher):
        def observe(self, op):
            stages["operations"].add(slot.is_testing)

        def begin_check(self):
            stages["check"].add(slot.is_testing)

    stages, slot = defaultdict(set), Slot(testing=tmp_path / "testing")
    monkeypatch.setattr(slots, "_entered", [slot])
    slot.begin_test()
    plan = plan_run(make_spec("bank", seed=1, nemesis="kill", time_limit=1, rate=20, out=str(tmp_path)))
    run(replace(plan, needs_report=lambda *_: False), Watching())
    assert (stages["operations"], stages["check"]) == ({True}, {False})
