"""A search knows a sort of round only by its entry in the list, also if the rounds of that sort are no runs."""

from pathlib import Path

import pytest

from quorumquake.harness.campaigns.tally import read_tally, write_tally
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.rounds import catalogue, draw
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.sort import Repeat, Sort
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.history.run_folder import RunFolder
from tests.support.rounds import search_in_memory


class MadeUp(Sort):
    """Its second round finds an anomaly, and its third round raises an exception."""

    name = "made-up"
    title = "made-up rounds"
    trials = "programs"
    weight = 9
    ruled_out_by = ("kv",)

    def can_draw(self, turn):
        return turn.drawn < 3

    def draw(self, turn):
        return Recipe("made up", turn.drawn)

    def run(self, order, scratch):
        if order.recipe.seed == 0:
            return Round(order.number, order.recipe, ExitCode.VALID, testing_s=90)
        if order.recipe.seed == 2:
            raise RuntimeError("the sender has died")
        (RunFolder.create(Path(scratch), "requests", "seed1").path / "requests.txt").write_text("prewrite")
        return Round(order.number, order.recipe, ExitCode.ANOMALY, [Finding("lost-write", "", "a write is lost")], 90)

    def repeat(self, finding, folder):
        return Repeat(folder / "requests.txt", ["send", str(folder / "requests.txt")])


def add_sort(monkeypatch):
    for module in (catalogue, draw):
        monkeypatch.setattr(module, "SORTS", (module.SORTS[0], MadeUp(), *module.SORTS[1:]))


def test_no_two_sorts_have_the_same_name():
    assert len({sort.name for sort in catalogue.SORTS}) == len(catalogue.SORTS)


def test_a_sort_whose_rounds_are_no_runs_is_drawn_carried_out_and_repeated(tmp_path, monkeypatch):
    add_sort(monkeypatch)
    summary = search_in_memory("made-up", tmp_path, 12)
    first, second, third = (round_.number for round_ in summary.progress if round_.workload == "made up")
    lost, failed = summary.findings
    assert (first, lost.rounds, lost.repeat) == (2, [second], f"quorumquake send {lost.scenario}")
    assert Path(lost.scenario).read_text() == "prewrite"
    assert (failed.rounds, failed.repeat) == ([third], "")
    assert "the sender has died" in failed.summary


@pytest.mark.parametrize(("given", "inserted"), [({}, 3), ({"kv": 5}, 0)])
def test_a_new_sort_leaves_the_other_sorts_their_rounds_also_across_a_resume(tmp_path, monkeypatch, given, inserted):
    def drawn(rounds):
        write_tally(
            tmp_path, RoundsTally(1, "bank", given, nemeses=usual_nemeses(), themes={"outage": ("a store is dead",)})
        )
        for _ in range(rounds):
            tally = read_tally(tmp_path, RoundsTally)
            yield draw.draw_next(tally)
            write_tally(tmp_path, tally)

    before = list(drawn(12))
    add_sort(monkeypatch)
    assert [recipe for recipe in drawn(12 + inserted) if recipe.sort != "made-up"] == before
