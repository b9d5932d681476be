"""Outages in searches: the rounds of ``explore``, and the variants of ``shrink``."""

import pytest

from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.outage import OUTAGES, reasons_against_outages
from quorumquake.harness.explore.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.explore.simulated.draw import RunSearch
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.shrink.real.search import Variant
from quorumquake.harness.shrink.real.variants import VariantScenarios, options_in_docker
from tests.support.rounds import draw_of, plan_round

GIVEN = {"client": "client-go"}


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def turns(**given):
    reasons = reasons_against_outages(plan_round(RoundOrder(0, Recipe("bank", 1), 90, GIVEN | given), "runs"))
    return tuple(name for name, reason in reasons.items() if not reason)


def test_outages_come_between_the_other_rounds():
    tally = RoundsTally(1, "bank", {}, nemeses=(*usual_nemeses(), "outage"), themes={"outage": tuple(OUTAGES)})
    drawn = [draw_next(tally) for _ in range(12)]
    assert [number for number, recipe in enumerate(drawn, 1) if recipe.theme in OUTAGES] == [2, 4, 7, 10]
    usual = [draw_of("guided", tally, number) for number in range(8)]
    assert [recipe for recipe in drawn if recipe.theme not in OUTAGES] == usual


@pytest.mark.long
def test_a_search_for_outages_has_each_in_turn_and_in_a_short_round():
    tally = RoundsTally(1, None, GIVEN, nemeses=("kill", "churn", "outage"), themes={"outage": turns()})
    drawn = [draw_next(tally) for _ in tally.themes["outage"]]
    assert {recipe.theme for recipe in drawn} == set(tally.themes["outage"])
    for recipe in drawn:
        length_s = sort_of(recipe).length_s(RoundOrder(1, recipe, 600, GIVEN))
        plan = plan_round(RoundOrder(1, recipe, length_s, GIVEN), "runs")
        assert plan.spec.time_limit_s <= 130
        assert [fault.kind for fault in plan.schedule.faults if fault.kind in OUTAGE_KINDS] == [
            OUTAGES[recipe.theme].kind
        ]


def test_a_small_cluster_has_fewer_turns():
    assert {OUTAGES[name].role for name in turns(pd=1)} == {"tikv"}
    assert "a store is replaced" not in turns(kv=3)
    assert not turns(pd=1, kv=1)


@pytest.mark.parametrize("theme", ["", "a store is dead"])
@pytest.mark.parametrize("kinds", [{"kill"}, {"kill", "outage-kill"}])
def test_a_real_run_with_an_outage_has_variants(theme, kinds):
    recipe = Recipe("bank", 1, ("kill", "outage"), theme=theme, sort="outage")
    spec = plan_round(RoundOrder(1, recipe, 126, GIVEN), "runs").spec
    scenarios = VariantScenarios(spec, options_in_docker(spec, {}, {}) | {"time-limit": spec.time_limit_s})
    assert set(scenarios.possible_kinds(kinds)) == kinds
    assert {fault.kind for fault in scenarios.scenario(Variant(frozenset(kinds))).spec.faults} == kinds


def test_a_simulated_search_has_time_for_its_outages():
    search = RunSearch(make_spec("bank", nemesis="outage,kill", seed=1), frozenset(), set(), [])
    assert all(plan_run(search.spec(number)).schedule.faults for number in range(5))
