"""The comparison of two drills, and how often its test errs."""

import functools
import random
from collections import Counter

import pytest
from msgspec.structs import replace
from scipy.stats import mannwhitneyu

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.shifts import judge_shift, repeats_for_a_shift
from quorumquake.harness.records.drill.table import Row, Seconds
from quorumquake.reports.statistics.rank_test import can_differ
from tests.harness.drill.cases import SKIPPED, SPOILT, drill, repeat, row

DRAWS = 200


def failovers(draw, repeats, tick_s=1.0, regions=5):
    """In each region, the first of two followers stands after 10 to 20 ticks. Then the client needs up to 2 s."""

    def one():
        elected = max(min(draw.randrange(10, 20), draw.randrange(10, 20)) for _ in range(regions))
        seconds = (elected + draw.random()) * tick_s + draw.uniform(0, 2)
        return Figure(seconds - 0.25, seconds + 0.25)

    return [one() for _ in range(repeats)]


@functools.cache
def rates(repeats=8, tick_s=1.0, regions=5):
    draw = random.Random(1)
    pairs = [[failovers(draw, repeats, tick, regions) for tick in (1.0, tick_s)] for _ in range(DRAWS)]
    found = Counter(judge_shift(a, b, 1.0, 6).judgement for a, b in pairs)
    return Counter({judgement: times / DRAWS for judgement, times in found.items()})


@pytest.mark.parametrize(
    ("case", "judgement", "least", "most"),
    [
        ({}, "equal", 0.95, 1),
        ({"regions": 1}, "equal", 0.6, 0.8),  # one election varies more than the last of five
        ({"regions": 1}, "worse", 0, 0.01),
        ({"tick_s": 0.5}, "better", 0.99, 1),
        ({"tick_s": 1.3}, "equal", 0, 0.05),  # just beyond the margin
        ({"tick_s": 0.5, "repeats": 4}, "more-repeats", 1, 1),
    ],
    ids=str,
)
def test_how_often_modelled_elections_get_a_judgement(case, judgement, least, most):
    assert least <= rates(**case)[judgement] <= most


def test_the_rank_test_agrees_with_scipy():
    draw = random.Random(2)
    seen = set()
    for _ in range(25):
        a, b = ([draw.uniform(0, 10) + shift for _ in range(draw.randint(3, 9))] for shift in (0, 5))
        is_higher = mannwhitneyu(b, a, alternative="greater", method="exact").pvalue <= 0.025
        tested = judge_shift(*([Figure(value, value) for value in side] for side in (a, b)), 0, 1)
        assert (tested.judgement == "worse") == is_higher
        seen.add(is_higher)
    assert len(seen) == 2


def times(*seconds, width=0.2):
    return [Figure(least, None if width is None else least + width) for least in seconds]


@pytest.mark.parametrize(
    ("a", "b", "judgement"),
    [
        (times(10) * 8, times(11) * 8, "equal"),  # certain, but not relevant
        (times(10) * 8, times(40, width=None) * 8, "worse"),
        (times(30) * 8, times(5, width=None) * 8, "unknown"),
        (times(40, width=None) * 8, times(60, width=None) * 8, "unknown"),
        (times(10) * 8, times(10) * 7 + times(40, width=None), "unknown"),
        (times(0, width=20) * 8, times(0, width=20) * 8, "unknown"),
        (times(10, width=5) * 8, times(14, width=5) * 8, "more-repeats"),
        (times(10) * 2, times(10) * 2, "more-repeats"),
    ],
)
def test_bounds_cause_no_claim(a, b, judgement):
    assert judge_shift(a, b, 1.0, 6).judgement == judgement


@pytest.mark.parametrize(("later", "tests", "judgement"), [(10, 6, "equal"), (30, 6, "worse"), (30, 72, "worse")])
def test_the_advised_repeats_suffice_and_fewer_do_not(later, tests, judgement):
    def judged(repeats):
        return judge_shift(times(10) * repeats, times(later) * repeats, 1.0, tests)

    needed = judged(1).repeats_needed
    assert (judged(needed - 1).judgement, judged(needed).judgement) == ("more-repeats", judgement)


def compared(a, b):
    return comparison_of(a, b, ("a", "b"))


def judgements(comparison):
    return {name: figure.judgement for name, figure in comparison.rows[0].columns.items()}


def test_a_worse_figure_fails_and_the_changed_setting_is_named():
    old = drill(*[repeat(row(), SKIPPED)] * 6)
    new = drill(*[repeat(row(down=(20, 20.5)), SKIPPED)] * 6, latency=3)
    comparison = compared(old, new)
    assert comparison.code == ExitCode.ANOMALY
    assert Counter(judgements(comparison).values()) == {"worse": 1, "equal": 7}
    assert [compared.judgement for compared in comparison.rows] == ["worse", "unknown"]
    assert [(setting.name, setting.b) for setting in comparison.settings] == [("--latency", "3")]
    assert (compared(new, old).code, compared(new, old).rows[0].judgement) == (ExitCode.VALID, "better")
    assert compared(old, old).rows[0].judgement == "equal"


def test_one_loss_or_anomaly_needs_no_test():
    sound = [repeat(row())] * 8
    lossy = drill(*sound, repeat(row(lost=1)))
    assert judgements(compared(drill(*sound), lossy))["lost"] == "worse"
    assert judgements(compared(lossy, drill(*sound)))["lost"] == "unknown"
    crashed = drill(*sound, repeat(row(), code=ExitCode.ANOMALY, anomalies=["server-crash"]))
    assert compared(drill(*sound), crashed).code == ExitCode.ANOMALY


def test_what_is_missing_is_not_equal():
    sound = [repeat(row(), row("pd-dies"))] * 8
    never_whole = drill(*sound, repeat(row(whole_again=None), row("pd-dies")))
    assert judgements(compared(drill(*sound), never_whole))["whole-again"] == "unknown"
    assert compared(drill(*sound), drill(*[repeat(row(), SPOILT)] * 8)).code == ExitCode.UNKNOWN
    assert compared(drill(repeat(row())), drill(repeat(row("pd-dies")))).code == ExitCode.UNKNOWN


@pytest.mark.parametrize(
    ("other", "words", "unjudged"),
    [
        (repeat(row(), payments=200), "loads differ", {"in-doubt"}),
        (repeat(row(lasted=20)), "failure times differ", {"in-doubt", "failed", "slow", "whole-again", "failed-after"}),
    ],
)
def test_other_loads_and_failure_times_are_named_and_blame_no_cluster(other, words, unjudged):
    comparison = compared(drill(*[repeat(row())] * 5), drill(*[other] * 5))
    assert any(words in note for note in comparison.notes)
    assert {name for name, judgement in judgements(comparison).items() if judgement == "unknown"} == unjudged


def test_the_times_of_a_crowded_machine_are_not_compared():
    old = drill(*[repeat(row())] * 5)
    slow, lossy = (replace(repeat(row(down=(20, 20.5), lost=lost)), crowding="others") for lost in (0, 1))
    assert compared(old, drill(*[slow] * 5)).code == ExitCode.UNKNOWN
    assert compared(old, drill(*[lossy] * 5)).code == ExitCode.ANOMALY


def test_figures_that_need_more_repeats_are_no_pass():
    comparison = compared(drill(repeat(row())), drill(repeat(row())))
    assert (comparison.code, comparison.headline[:7]) == (ExitCode.UNKNOWN, "Unknown")


@pytest.mark.parametrize("other", [[row()], [row(), Row("pd-dies", "skipped", "PD has 1 member")]])
def test_a_row_that_only_one_side_has_measured_is_named_and_no_pass(other):
    whole, partial = drill(*[repeat(row(), row("pd-dies"))] * 8), drill(*[repeat(*other)] * 8)
    for comparison in (compared(whole, partial), compared(partial, whole)):
        assert comparison.code == ExitCode.UNKNOWN
        assert "pd-dies" in comparison.headline


@pytest.mark.parametrize("changes", [{"whole_again": None}, {"state": "until-repair"}])
def test_what_only_b_lacks_is_no_pass_and_what_both_lack_is_named(changes):
    sound, lacking = (drill(*[repeat(changed_row, SKIPPED)] * 8) for changed_row in (row(), row(**changes)))
    assert compared(sound, lacking).code == ExitCode.UNKNOWN
    alike = compared(lacking, lacking)
    assert alike.code == ExitCode.VALID
    assert all(words in alike.headline for words in ("1 cannot be judged", "disk-full"))


def test_if_both_drills_lose_transfers_their_numbers_are_compared():
    few, many = (drill(*[repeat(row("majority-lost", lost=lost), lost=lost)] * 8) for lost in (30, 300))
    assert (compared(few, many).code, compared(few, few).code) == (ExitCode.ANOMALY, ExitCode.VALID)
    assert "240 transfers lost" in compared(few, few).headline


def test_a_better_figure_leads_the_headline_although_others_need_more_repeats():
    def side(down):
        return drill(*[repeat(row(down=(down, down + 1), whole_again=Seconds(whole, whole))) for whole in (2, 30) * 3])

    comparison = compared(side(18), side(7))
    assert (comparison.code, comparison.headline[:11]) == (ExitCode.UNKNOWN, "B is better")


def asking(columns, *repeats):
    made = drill(*repeats)
    return replace(made, settings=made.settings | {"--judge": columns})


def test_only_the_columns_that_both_drills_named_are_judged_and_a_loss_always_is():
    usual, slower = [repeat(row())] * 6, [repeat(row(whole_again=Seconds(40, 41)))] * 6
    comparison = compared(asking("down", *usual), asking("down", *slower))
    assert (comparison.code, judgements(comparison)["whole-again"]) == (ExitCode.VALID, "not-judged")
    assert "only down" in comparison.headline
    assert compared(drill(*usual), asking("down", *slower)).code == ExitCode.ANOMALY
    assert compared(asking("down", *usual), asking("down", *usual, repeat(row(lost=1)))).code == ExitCode.ANOMALY
    lacking = asking("whole-again", *[repeat(row(whole_again=None))] * 6)
    assert compared(lacking, lacking).code == ExitCode.UNKNOWN


@pytest.mark.parametrize("tests", [1, 7])
def test_the_repeats_for_one_odd_run_suffice_and_fewer_do_not(tests):
    def judged(repeats):
        return judge_shift(times(18) * repeats, times(7) * (repeats - 1) + times(60, width=None), 1.0, tests).judgement

    repeats = repeats_for_a_shift(tests, odd=1)
    assert (judged(repeats - 1), judged(repeats)) == ("more-repeats", "better")


def test_a_figure_that_cannot_differ_gets_no_judgement_however_it_is_split():
    assert can_differ([(times(10), times(11.3))], 1.0)
    figures = times(0, 0, 0, 0, 1.1, 1.1, 1.1, 1.1)
    assert not can_differ([(figures[::2], figures[1::2])], 1.0)
    for a, b in ((figures[:4], figures[4:]), (figures[4:], figures[:4])):
        assert judge_shift(a, b, 1.0, 1).judgement not in ("worse", "better")
