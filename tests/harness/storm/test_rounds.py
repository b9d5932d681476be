"""When a search draws storms, and which runs they become."""

import pytest

from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next, draw_sample
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.storm.rounds import Storms

pytestmark = pytest.mark.usefixtures("assumed_engine")


def surveyed(workload, given, version="8.5.4"):
    tally = RoundsTally(1, workload, given, nemeses=given.get("nemesis", usual_nemeses()))
    offer = Storms().offer(RoundOrder(0, draw_sample(tally), 90, given, version=version), None, tally.nemeses)
    tally.themes = {"storm": offer.themes}
    return tally, offer.notes


def recipes(rounds, workload=None, **given):
    tally, _ = surveyed(workload, given)
    for number in range(rounds):
        tally.rounds.append(Round(number + 1, draw_next(tally), ExitCode.VALID, testing_s=90))
    return [played.recipe for played in tally.rounds]


def test_the_third_round_is_a_storm_and_a_later_one_has_five_replicas():
    drawn = recipes(14)
    assert drawn[2].workload == "storm"
    assert [recipe.options["replicas"] for recipe in drawn if recipe.workload == "storm"] == [3, 5]


@pytest.mark.parametrize("given", [{"workload": "bank"}, {"nemesis": ("kill",)}, {"commit": "async"}, {"kv": 3}])
def test_a_search_for_something_else_has_no_storm(given):
    assert "storm" not in {recipe.workload for recipe in recipes(4, **given)}


@pytest.mark.parametrize(
    ("given", "version", "words"),
    [({"kv": 3}, "8.5.4", "spare store"), ({"small-limits": "load-splits"}, "8.5.4", "replace"), ({}, "6.5.0", "old")],
)
def test_a_search_says_why_it_has_no_storm(given, version, words):
    _, (note,) = surveyed(None, given, version)
    assert words in note


def test_explore_storm_has_only_storms_and_keeps_the_options_of_the_rules(tmp_path):
    given = {"nemesis": ("kill",), "broken-rules": "fail", "commit": "async"}
    for recipe in recipes(3, "storm", **given):
        spec = Storms().plan(RoundOrder(1, recipe, 90, given), str(tmp_path)).spec
        assert (spec.workload, spec.nemesis, spec.broken_rules, spec.commit) == ("storm", ("kill",), "fail", "async")
        assert spec.docker.kv == recipe.options["replicas"] + 1


def test_explore_storm_refuses_a_wrong_nemesis_before_its_first_round():
    with pytest.raises(UsageError, match="does not work with the nemesis churn"):
        surveyed("storm", {"nemesis": ("churn",)})
