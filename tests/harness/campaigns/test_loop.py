"""When the loop of a campaign begins a trial, saves its tally, and ends. The trials only pass virtual time."""

from functools import partial

import pytest

from quorumquake.harness.campaigns.loop import Counted, Limits, Source, carry_out
from quorumquake.harness.campaigns.trial import Trial
from quorumquake.harness.campaigns.workers import ThisThread
from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.campaigns.trial import RunOutcome


class Timed(Source):
    """Trials that take ``trial_s`` each. ``counted`` says by their places which ones do not simply end."""

    def __init__(self, clock, trial_s, counted=None):
        self._clock, self._trial_s, self._counted = clock, trial_s, counted or {}
        self.recorded = 0
        self.saved = []  # how many trials each saved tally had

    def draw(self, worker):
        return partial(self._trial, self._trial_s)

    def _trial(self, seconds):
        self._clock.sleep(seconds)
        return seconds

    def record(self, place, outcome, worker):
        self.recorded += 1
        return self._counted.get(place, Counted.ENDED)

    def save(self):
        self.saved.append(self.recorded)


def carried_out(source, limits, capacity=1):
    worker = ThisThread()
    worker.capacity = capacity
    assert not carry_out(source, [worker], limits, must_stop=lambda: False)
    return source


@pytest.mark.parametrize(("limit_s", "trials"), [(0, 1), (30, 3), (31, 4)])
def test_only_the_first_trial_begins_after_the_time_limit(virtual_clock, limit_s, trials):
    virtual_clock.sleep(1000)
    assert carried_out(Timed(virtual_clock, 10), Limits(time_s=limit_s)).recorded == trials


@pytest.mark.parametrize(("in_order", "trials"), [(False, 3), (True, 1)])
def test_a_time_limit_discards_running_trials_only_if_their_order_counts(virtual_clock, in_order, trials):
    source = Timed(virtual_clock, 10)
    source.in_order = in_order
    assert carried_out(source, Limits(time_s=25), capacity=5).recorded == trials


def test_a_trial_that_did_not_take_place_does_not_count(virtual_clock):
    assert carried_out(Timed(virtual_clock, 1, {0: Counted.NOT, 1: Counted.FOUND}), Limits(trials=3)).recorded == 4


def test_a_search_can_end_at_its_first_finding(virtual_clock):
    assert carried_out(Timed(virtual_clock, 1, {2: Counted.FOUND}), Limits(9, until_found=True)).recorded == 3


def test_the_tally_is_saved_a_second_after_a_change_and_at_the_end(virtual_clock):
    assert carried_out(Timed(virtual_clock, 0.25), Limits(trials=12)).saved == [5, 10, 12]


def test_a_finding_is_saved_at_once(virtual_clock):
    assert carried_out(Timed(virtual_clock, 0, {1: Counted.FOUND}), Limits(trials=5)).saved == [2, 5]


def test_a_stop_ends_the_loop_and_saves_the_tally(virtual_clock):
    source = Timed(virtual_clock, 0)
    assert carry_out(source, [ThisThread()], Limits(trials=9), must_stop=lambda: source.recorded >= 2)
    assert source.saved == [2]


@pytest.mark.parametrize(("own_s", "took_s"), [(0, 7), (3, 3)])
def test_a_trial_is_timed_unless_it_has_timed_itself(virtual_clock, own_s, took_s):
    class Slow(Trial):
        def carry_out(self):
            virtual_clock.sleep(7)
            return RunOutcome(ExitCode.VALID, "", "", "", took_s=own_s)

    virtual_clock.sleep(1000)
    assert Slow()().took_s == took_s
