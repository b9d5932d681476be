"""The search of ``shrink`` for real runs, against a seeded model of a bug that shows only by chance."""

import random
from dataclasses import dataclass, field

import pytest

from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.shrink.real.causes import EARLIER, NEARBY, TOUCHED, suspicion_of
from quorumquake.harness.shrink.real.search import OVERHEAD_S, Repeat, Variant, VariantSearch

KINDS = [f"kind{number}" for number in range(24)]
LENGTH_S = 150
SIMPLER = [("commit", "two-phase"), ("read-from", "leader"), ("commit", "async")]


@dataclass
class Bug:
    """It needs some kinds of faults and async commits. With them, a run fails by ``chance``, after 1 to 2 minutes."""

    seed: int = 0
    needs: int = 1
    chance: float = 0.8
    noticed: float = 0.7  # the chance that the story names a needed kind; it always names two kinds by accident
    kinds: int = len(KINDS)
    left_s: float = 45 * 60
    runs: list = field(default_factory=list)

    def __post_init__(self):
        self.random = random.Random(self.seed)
        self.all = KINDS[: self.kinds]
        self.cause = self.random.sample(self.all, self.needs)
        self.bystanders = self.random.sample(self.all, 2)

    def suspicion(self):
        found = {kind: NEARBY if self.random.random() < 0.3 else EARLIER for kind in self.all}
        found |= {kind: TOUCHED if self.random.random() < self.noticed else NEARBY for kind in self.cause}
        return found | dict.fromkeys(self.bystanders, TOUCHED)

    def chance_of(self, variant):
        return self.chance * (variant.kinds >= set(self.cause) and SIMPLER[0] not in variant.changes)

    def repeat(self, variant, is_fresh):
        failed = self.random.random() < self.chance_of(variant)
        self.left_s -= OVERHEAD_S + (self.random.uniform(60, 120) if failed else LENGTH_S)
        self.runs.append((variant, is_fresh))
        return Repeat(failed, self.suspicion() if failed else {})

    def search(self):
        return VariantSearch(self.suspicion(), SIMPLER, self.repeat, lambda: self.left_s, LENGTH_S)


def reaches_goal(bug):
    search = bug.search()
    search.run()
    assert bug.left_s >= 0
    fresh = search.fresh.get(search.best(), [])
    return len(search.best().kinds) <= 3 and len(fresh) == 5 and sum(repeat.failed for repeat in fresh) >= 3


@pytest.mark.long
@pytest.mark.parametrize(("needs", "noticed", "least"), [(1, 0.7, 17), (2, 0.7, 14), (1, 0, 16)])
def test_most_searches_confirm_three_kinds_in_45_minutes(needs, noticed, least):
    assert sum(reaches_goal(Bug(seed, needs, noticed=noticed)) for seed in range(20)) >= least


def test_the_faults_that_touched_the_finding_come_first_and_the_selecting_run_does_not_count():
    bug = Bug(chance=1, noticed=1)
    assert reaches_goal(bug)
    touching = Variant(frozenset([*bug.cause, *bug.bystanders]))
    assert bug.runs[:6] == [(touching, False), *[(touching, True)] * 5]


def test_with_time_to_spare_only_what_the_bug_needs_remains_and_the_search_ends():
    bug = Bug(needs=2, chance=1, noticed=0, kinds=10, left_s=1e6)
    search = bug.search()
    search.run()
    assert search.best() == Variant(frozenset(bug.cause), frozenset(SIMPLER[1:]))
    assert len(bug.runs) < 40


def test_a_finding_that_never_returns_leaves_the_run_whole():
    bug = Bug(chance=0, kinds=4, left_s=1e6)
    search = bug.search()
    search.run()
    assert search.best() == Variant(frozenset(bug.all))
    assert len(bug.runs) < 25


def test_a_variant_that_failed_by_luck_is_given_up():
    class Lucky(Bug):
        def chance_of(self, variant):
            return super().chance_of(variant) if self.runs else 1

    bug = Lucky(needs=2, chance=1, noticed=0, kinds=8, left_s=1e4)
    bug.bystanders = [kind for kind in bug.all if kind not in bug.cause][:3]
    assert reaches_goal(bug)
    assert bug.runs.count((bug.runs[0][0], True)) == 3


def test_one_run_without_the_finding_rules_nothing_out():
    class Unlucky(Bug):
        def chance_of(self, variant):
            return super().chance_of(variant) if self.runs else 0

    assert reaches_goal(Unlucky(chance=1, noticed=1))


def test_a_storm_shrinks_to_the_needed_steps_of_the_program_that_fails():
    def repeat(variant, _is_fresh):
        return Repeat({"split b", "merge a b"} <= {step.text for step in variant.steps})

    programs = ["idle; split b", "wait; split b; write a; merge a b; deliver"]
    search = VariantSearch({"kill": NEARBY}, [], repeat, lambda: 3600, LENGTH_S, programs=programs)
    search.run()
    assert search.best() == Variant(frozenset(), frozenset({("program", "split b; merge a b")}))
    assert len(search.fresh[search.best()]) == 5


def test_the_fault_closest_to_the_finding_is_the_most_suspect():
    faults = [InjectedFault(kind, 0, 9, True, True, [], {}, {}, True) for kind in ("clock", "kill", "pause")]
    suspicion = suspicion_of(Anomaly("lost", [], "one is gone"), faults, ["pause", "kill"])
    assert suspicion["pause"] > suspicion["kill"] > suspicion["clock"]
