"""The nemesis of a long run: overdue faults cost no time, and splits and merges go on."""

from collections import Counter

import pytest

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import INVOKE, NEMESIS, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.executor import late_splits
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology
from tests.support.executors import executor_of


def test_the_executor_looks_only_at_the_first_overdue_fault_of_each_kind(monkeypatch):
    faults = [PlannedFault(number, ("kill", "pause")[number % 2], number, SECOND, {}) for number in range(1, 2000)]
    generator = executor_of(Schedule(tuple(faults)), one_at_a_time=True)
    asked = []
    monkeypatch.setattr(generator, "_is_ready", lambda entry, _: asked.append(entry.fault.id) or entry.fault.id == 2)

    def ask(time):
        return generator.next(Context(time, (NEMESIS,), {NEMESIS: NEMESIS}, Streams(1)))

    ask(0)
    assert ask(SECOND).value["id"] == 2
    assert ask(SECOND).time > SECOND
    assert asked == [1, 2, 1, 4]


def test_each_merge_gets_a_split_and_failing_merges_get_few(monkeypatch):
    monkeypatch.setattr(late_splits, "LONG_RUN", 1)
    merge = PlannedFault(2, "merge", 0, 0, {"key": 0})
    schedule = Schedule((PlannedFault(1, "split", 0, 0, {"key": 0}), merge))
    splits, some_left = (late_splits.LateSplits(schedule, Topology((), (), keys)) for keys in (1, 2))
    assert not splits.after(merge, SECOND, verified=True)
    for each in (splits, some_left):
        each.observe(Op(0, 0, 0, INVOKE, "read", None))
    assert not some_left.after(merge, SECOND, verified=True)
    assert [split.id for split in splits.after(merge, SECOND, verified=True)] == [3, 4]
    assert [failures for failures in range(1, 100) if splits.after(merge, SECOND, verified=False)] == [16, 32, 64]


@pytest.mark.long
def test_splits_and_merges_go_on_only_in_a_long_run(judged, monkeypatch):
    def verified() -> Counter[str]:
        options = {"time_limit": 80, "nemesis_interval": 0.3, "rate": 3, "nodes": 3}
        results, history = judged(workload="register", seed=1, nemesis="schedule", **options)
        assert results.valid is True
        done = [op for op in history.nemesis_ops() if op.value.get("evidence", {}).get("verified")]
        return Counter(op.f for op in done if op.time > 50 * SECOND)

    assert not verified().keys() & {"split", "merge"}
    monkeypatch.setattr(late_splits, "LONG_RUN", 50)
    late = verified()
    assert min(late["split"], late["merge"]) >= 3
