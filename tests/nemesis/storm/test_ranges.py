"""The ranges of a storm on a model of regions."""

import asyncio
from collections import Counter

import pytest

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.raft_tally import RaftTally
from quorumquake.harness.history.run_folder import RunFolder
from tests.support.storm_model import MissedMergeSticks, Regions

MISSES_MERGE = "split b; lose a to 2; merge a b"


@pytest.fixture
def folder(tmp_path):
    return RunFolder(tmp_path)


@pytest.mark.long
def test_sound_regions_heal_after_each_drawn_program_and_keep_no_rule(folder):
    model = Regions()
    outcomes = Counter(each.outcome for each in model.blow(folder, seconds=120, ranges=4))
    assert outcomes.keys() == {"healed", "unfinished"}
    assert outcomes["unfinished"] <= 4
    assert outcomes["healed"] > 100
    assert model.rules == {}


def test_a_stuck_range_is_parked_with_its_states_while_the_other_goes_on(folder):
    model = MissedMergeSticks()
    stuck, *others = model.blow(folder, MISSES_MERGE)
    victim = stuck.stores[1]
    assert (stuck.range, stuck.outcome, stuck.disturbed) == (0, "parked", 2)
    assert stuck.obstacles == [f"region 1 on {victim}: it has applied index 8 of 9"]
    assert stuck.replicas[1][victim].applied == 8
    assert model.ground.parked.keys() == model.ground.resting == {0}
    assert {each.range for each in others} == {1}
    assert others[-1].start > 29 * SECOND


def test_drawn_programs_find_that_bug(folder):
    assert "parked" in {each.outcome for each in MissedMergeSticks().blow(folder, seconds=120, ranges=1)}


@pytest.mark.parametrize(("is_killed", "outcome"), [(False, "healed"), (True, "restarted")])
def test_a_suspect_that_recovers_passes_only_without_a_restart(folder, is_killed, outcome):
    class Recovers(MissedMergeSticks):
        async def routes(self, member):
            if (now := self.ground.clock.now()) > 20 * SECOND:
                self.stuck.clear()
                self.ground.last_death = now if is_killed else -1
            return await super().routes(member)

    model = Recovers()
    first = model.blow(folder, MISSES_MERGE)[0]
    assert (first.outcome, len(first.obstacles)) == (outcome, 1)
    assert not model.ground.parked
    assert not model.ground.resting


def test_members_change_as_written_but_two_voters_stay_and_the_third_returns(folder):
    model = Regions()
    first = model.blow(folder, "swap a 2 4; remove a 3; remove a 4", seconds=2, ranges=1)[0]
    assert [[roles.get(store) for store in first.stores] for roles in model.orders[:3]] == [
        ["voter", "learner", "voter", "voter"],
        ["voter", "learner", None, "voter"],
        ["voter", "voter", None, "voter"],
    ]
    assert [step.failure for step in first.steps] == ["", "", "too few voters would be left"]


@pytest.mark.parametrize(("answer", "failure"), [("busy", "PD refused: busy"), ("", "not done within 3 s")])
def test_a_program_goes_on_after_an_order_without_effect(folder, answer, failure):
    class Deaf(Regions):
        async def order_split(self, *_):
            return answer

    model = Deaf()
    first = model.blow(folder, "split b; lead a 2", seconds=4, ranges=1)[0]
    assert [step.failure for step in first.steps] == [failure, ""]
    assert (1,) in model.orders  # PD takes no other order until this one is withdrawn


class SlowRelay(Regions):
    """Obeys at once, but answers a second later, as on a busy machine."""

    async def remove_raft_rule(self, rule):
        self.rules.pop(rule.id, None)
        await asyncio.sleep(1)
        return RaftTally()


@pytest.mark.parametrize("seconds", [0.5, 1.5, 2.5])
def test_no_rule_stays_if_the_storm_ends_while_a_program_removes_its_rules(folder, seconds):
    regions = SlowRelay()
    regions.blow(folder, "lose a to 2; lose a from 2; hold a to 3; lose a from 3", seconds, ranges=1)
    assert not regions.rules
