"""The fault ``frozen-leader``: the order of its effects, and its evidence."""

import contextlib

import msgspec
import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.faults import Place
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.nemesis.effects import Paused
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import draw_schedule
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology

TOPOLOGY = Topology(("pd1",), ("kv1", "kv2", "kv3"), keys=1)


class Stage:
    """PD gives these answers in turn, and then repeats the last. An answer names the leader, or is an error."""

    def __init__(self, *answers, followers=("kv2", "kv3")):
        self.answers, self.followers, self.effects = list(answers), followers, []

    async def place_of(self, _key):
        answer = self.answers.pop(0) if self.answers[1:] else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return Place(7, answer, list(self.followers), [], "", {}, {})

    @contextlib.asynccontextmanager
    async def under(self, effects):
        self.effects.append((effects, len(self.answers)))
        yield Evidence(verified=True)

    def perform(self):
        situation = Situation(self, TOPOLOGY, [b"k"], under=self.under)
        with contextlib.closing(VirtualLoop()) as loop:
            return loop.run_until_complete(FAULTS["frozen-leader"].perform({"key": 0}, situation))


def test_the_leader_wakes_after_the_election_and_hears_no_store():
    stage = Stage("kv1", "kv1", OSError("PD is silent"), "kv1", "kv3")
    targets, evidence = stage.perform()
    (asleep, _), ((awake,), answers_left) = stage.effects
    assert (targets, evidence.verified, evidence.measured["new_leader"]) == (["kv1"], True, "kv3")
    assert Paused("kv1") in asleep
    assert (set(awake.cut.links), answers_left) == ({("kv2", "kv1"), ("kv3", "kv1")}, 1)


def test_the_fault_does_not_count_without_a_new_leader():
    assert not Stage("kv1").perform()[1].verified


def test_a_region_that_could_elect_no_leader_is_left_alone():
    stage = Stage("kv1", followers=["kv2"])
    with pytest.raises(NotApplicable):
        stage.perform()
    assert not stage.effects


@pytest.mark.parametrize(("replicas", "is_drawn"), [(1, False), (3, True)])
def test_the_schedule_has_it_only_with_three_replicas(replicas, is_drawn):
    topology = msgspec.structs.replace(TOPOLOGY, replicas=replicas)
    schedule = draw_schedule(["frozen-leader"], topology, Streams(1), interval_ns=SECOND, limit_ns=60 * SECOND)
    assert bool(schedule.faults) is is_drawn
