"""Outages in searches: the rounds of ``explore``, and the variants of ``shrink``."""

import pytest

from quorumquake.harness.campaigns.real_shrink.search import Variant
from quorumquake.harness.campaigns.real_shrink.variants import VariantScenarios, options_in_docker
from quorumquake.harness.campaigns.rounds.draw import draw_next, draw_recipe, usual_nemeses
from quorumquake.harness.campaigns.rounds.one_round import RoundOrder, fitted_length, plan_round
from quorumquake.harness.campaigns.rounds.outages import TURNS, reasons_against_turns
from quorumquake.harness.campaigns.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.campaigns.simulated.draw import RunSearch
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run

GIVEN = {"client": "client-go"}


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def turns(**given):
    reasons = reasons_against_turns(plan_round(RoundOrder(0, Recipe("bank", 1), 90, GIVEN | given), "runs"))
    return tuple(name for name, reason in reasons.items() if not reason)


def test_outages_come_between_the_other_rounds():
    tally = RoundsTally(1, "bank", {}, nemeses=(*usual_nemeses(), "outage"), outages=tuple(TURNS))
    drawn = [draw_next(tally) for _ in range(12)]
    assert [number for number, each in enumerate(drawn, 1) if each.focus in TURNS] == [2, 5, 8, 11]
    usual = [draw_recipe(tally, number, usual_nemeses()) for number in range(1, 9)]
    assert [each for each in drawn if each.focus not in TURNS] == usual


def test_a_search_for_outages_has_each_in_turn_and_in_a_short_round():
    tally = RoundsTally(1, None, GIVEN, nemeses=("kill", "churn", "outage"), outages=turns())
    drawn = [draw_next(tally) for _ in tally.outages]
    assert {each.focus for each in drawn} == set(tally.outages)
    for recipe in drawn:
        plan = plan_round(fitted_length(RoundOrder(1, recipe, 600, GIVEN)), "runs")
        assert plan.spec.time_limit_s <= 130
        assert [each.kind for each in plan.schedule.faults if each.kind in OUTAGE_KINDS] == [TURNS[recipe.focus].kind]


def test_a_small_cluster_has_fewer_turns():
    assert {TURNS[name].role for name in turns(pd=1)} == {"tikv"}
    assert "a store is replaced" not in turns(kv=3)
    assert not turns(pd=1, kv=1)


@pytest.mark.parametrize("focus", ["", "a store is dead"])
@pytest.mark.parametrize("kinds", [{"kill"}, {"outage-kill"}, {"kill", "outage-kill"}])
def test_a_real_run_with_an_outage_has_variants(focus, kinds):
    spec = plan_round(RoundOrder(1, Recipe("bank", 1, ("kill", "outage"), focus=focus), 126, GIVEN), "runs").spec
    scenarios = VariantScenarios(spec, options_in_docker(spec, {}, {}) | {"time-limit": spec.time_limit_s})
    assert set(scenarios.possible_kinds(kinds)) == kinds
    assert {fault.kind for fault in scenarios.scenario(Variant(frozenset(kinds))).spec.faults} == kinds


def test_a_simulated_search_has_time_for_its_outages():
    search = RunSearch(make_spec("bank", nemesis="outage,kill", seed=1), frozenset(), set(), [])
    assert all(plan_run(search.spec(number)).schedule.faults for number in range(5))
