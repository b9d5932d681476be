"""The order of the sorts in a search, their shares of its time, and its end. The rounds only pass virtual time."""

import math
from collections import Counter

import pytest

from quorumquake.harness.backups.rounds import WithBackups
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.rounds import source, time_limit
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_sample
from quorumquake.harness.explore.rounds.length import fits, next_length_s
from quorumquake.harness.explore.rounds.one_round import RoundResult
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.outage import OUTAGES
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from tests.support.scripted_worker import Scripted
from tests.support.searches import rounds_text

pytestmark = pytest.mark.usefixtures("assumed_engine")

OPENING = ["bank", "single-requests", "storm", "focused", "programs", "backups"]
THEMES = {"storm": ("drawn programs",), "backups": ("backups",), "outage": tuple(OUTAGES)}


@pytest.fixture
def search(tmp_path, virtual_clock):
    def search(limit_s, change=lambda _: None, *, overhead_s=30, length_s=None, workload=None, most=math.inf):
        """Return the tally and the seconds that the search took. ``change`` may change each valid round."""
        began_s = virtual_clock.now_s
        tally = RoundsTally(1, workload, {"client": "client-go"} if workload else {}, nemeses=usual_nemeses())
        tally.themes = dict(THEMES)
        rounds = source.Rounds(tmp_path, tally, length_s, (), limit=time_limit.TimeLimit(limit_s))
        while tally.drawn < most and (task := rounds.draw(Scripted(None))):
            order = task.args[0]
            ended = Round(order.number, order.recipe, ExitCode.VALID, [], order.length_s, overhead_s)
            change(ended)
            virtual_clock.sleep(ended.testing_s + ended.overhead_s)
            rounds.record(order.number - 1, RoundResult(ended), Scripted(None))
        return tally, virtual_clock.now_s - began_s

    return search


def sorts_in(tally):
    return [round_.recipe.sort for round_ in tally.rounds]


def test_a_named_workload_begins_with_a_usual_round(search):
    assert sorts_in(search(600, workload="register")[0])[:2] == ["guided", "outage"]


@pytest.mark.parametrize(("limit_s", "overhead_s"), [(300, 20), (600, 40), (1200, 30)])
def test_a_search_uses_its_time_and_ends_within_it(search, limit_s, overhead_s):
    assert limit_s - 100 < search(limit_s, overhead_s=overhead_s)[1] <= limit_s


def test_ten_minutes_have_the_best_sorts_and_name_the_others(search, tmp_path):
    tally, _ = search(600)
    assert sorts_in(tally) == OPENING
    summary = summarise_search(tmp_path, tally, ExitCode.VALID)
    assert summary.untried == ["outages", "the table", "other workloads"]
    assert "outages" in rounds_text(summary)


@pytest.mark.parametrize("slow", [{1: 400}, {2: 125}, {1: 125, 2: 60}, {6: 90}])
def test_a_build_or_a_pull_lengthens_no_round(search, slow):
    def prepare(ended):
        ended.overhead_s = slow.get(ended.number, ended.overhead_s)

    usual, prepared = (search(3000, change, overhead_s=20, most=8)[0].rounds for change in (lambda _: None, prepare))
    assert [round_.testing_s for round_ in prepared] == [round_.testing_s for round_ in usual]


def test_a_build_does_not_count_as_a_cost_of_the_first_sort(search):
    def build(ended):
        ended.overhead_s += 400 * (ended.number == 1)

    usual, built = search(1200, overhead_s=35)[0], search(1600, build, overhead_s=35)[0]
    assert sorts_in(built)[: len(usual.rounds)] == sorts_in(usual)
    assert fits(sort_of(built.rounds[0].recipe), built.rounds[:1], 120, None)


@pytest.mark.parametrize("machines", [["a", "b", "c"], [""] * 3], ids=["three machines", "resumed twice"])
def test_the_first_round_of_each_machine_and_each_start_may_build(tmp_path, machines):
    tally = RoundsTally(1, None, {}, nemeses=usual_nemeses())
    for place, address in enumerate(machines):
        if not address or not place:
            rounds = source.Rounds(tmp_path, tally, None, ())
        worker = Scripted(None)
        worker.address = address
        order = rounds.draw(worker).args[0]
        ended = Round(order.number, order.recipe, ExitCode.VALID, [], order.length_s, 125)
        rounds.record(place if address else 0, RoundResult(ended), worker)
    assert next_length_s(tally.rounds) == 90


@pytest.mark.parametrize(("limit_s", "lengths"), [(1, [200]), (500, [200, 200])])
def test_a_fixed_length_stays_and_the_first_round_always_begins(search, limit_s, lengths):
    assert [round_.testing_s for round_ in search(limit_s, length_s=200)[0].rounds] == lengths


@pytest.mark.long
@pytest.mark.parametrize("fertile", ["storm", "backups"])
def test_an_hour_prefers_the_sort_that_reaches_most_and_starves_none(search, fertile):
    def reach(ended):
        ended.states = [f"{ended.number} {number}" for number in range(20 if ended.recipe.sort == fertile else 1)]

    tally, _ = search(3600, reach)
    seconds = Counter()
    for round_ in tally.rounds:
        seconds["bank" if round_.recipe.workload == "bank" else ""] += round_.testing_s
    assert 0.24 <= seconds["bank"] / seconds.total() < 0.45
    counts = Counter(sorts_in(tally))
    assert counts[fertile] > 1.5 * counts["focused"]
    assert min(Counter(sorts_in(search(7200, reach)[0])).values()) >= 2


def test_only_a_new_anomaly_earns_a_sort_another_round(search):
    def storms_after_the_opening(anomaly_of):
        def find(ended):
            if ended.recipe.sort == "storm":
                ended.code, ended.findings = ExitCode.ANOMALY, [Finding(anomaly_of(ended.number), "", "")]

        return sorts_in(search(2400, find)[0]).count("storm")

    assert storms_after_the_opening(lambda number: f"anomaly {number}") > storms_after_the_opening(lambda _: "same") + 1


def test_a_sort_that_fails_at_once_does_not_take_the_search(search):
    def fail(ended):
        if ended.recipe.sort == "programs":
            ended.code, ended.testing_s, ended.overhead_s = ExitCode.INTERNAL, 0, 30

    assert sorts_in(search(2400, fail)[0]).count("programs") <= 5


def test_some_rounds_have_backups_and_faults_of_their_storage(search):
    recipes = [recipe.recipe for recipe in search(3600, length_s=60)[0].rounds]
    assert {recipe.sort for recipe in recipes if recipe.options.get("backups")} == {"backups"}
    assert {recipe.sort for recipe in recipes if "backup-storage" in recipe.nemeses} == {"backups"}


def test_a_search_says_why_it_has_no_backups():
    themes, (note,) = WithBackups().offer(
        RoundOrder(0, draw_sample(RoundsTally(1, None, {})), 90, {}, version="6.5.0"), None, ()
    )
    assert (themes, "6.5.0" in note) == ((), True)
