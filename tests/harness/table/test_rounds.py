"""When a search draws the table, and what its rounds have."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.left_out import leave_out_triggers
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally

pytestmark = pytest.mark.usefixtures("assumed_engine")


def search(workload, given, rounds=10):
    """Return the specs of the rounds of the table, and the first sentences of the search."""
    given = {"version": "v8.5.8"} | given
    tally = RoundsTally(1, workload, given, nemeses=("kill", "partition") if workload else usual_nemeses())
    said = " ".join(leave_out_triggers(tally))
    for number in range(rounds):
        tally.rounds.append(Round(number + 1, draw_next(tally), ExitCode.VALID, testing_s=90))
    recipes = [drawn.recipe for drawn in tally.rounds if drawn.recipe.workload == "table"]
    return [sort_of(recipe).spec(RoundOrder(1, recipe, 90, given)) for recipe in recipes], said


@pytest.mark.parametrize(
    ("given", "has_table"), [({}, True), ({"change-feed": True}, False), ({"value-size": "mixed"}, False)]
)
def test_a_search_draws_the_table_unless_an_option_rules_it_out(given, has_table):
    assert bool(search(None, given)[0]) == has_table


@pytest.mark.parametrize(("version", "has_engine"), [("v8.5.8", True), ("v8.1.2", False)])
def test_rounds_draw_the_engine_where_the_release_has_it(version, has_engine):
    specs, _ = search("table", {"version": version})
    assert any(spec.workload_options["engine_mb"] for spec in specs) == has_engine
    assert not any(spec.value_size or spec.change_feed for spec in specs)


@pytest.mark.parametrize(
    ("given", "lookups", "words"),
    [
        ({"only-new": True}, "off", "index lookups in the store"),
        ({"only-new": True, "workload-opt": {"lookups": "on"}}, "on", "your options ask for index lookups"),
    ],
)
def test_only_new_leaves_lookups_out_and_says_so(given, lookups, words):
    specs, said = search("table", given, rounds=2)
    assert {spec.workload_options["lookups"] for spec in specs} == {lookups}
    assert words in said
