"""When a run with a certain anomaly gives up the phases after its main phase."""

from unittest import mock

import pytest

from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import StopMode
from quorumquake.harness.features import give_up
from quorumquake.harness.run.plan import make_spec
from tests.harness.features.alone import unjoined


@pytest.fixture
def is_certain(monkeypatch):
    """Stands for the check of the history so far."""
    monkeypatch.setattr(give_up, "Check", mock.Mock())
    monkeypatch.setattr(give_up, "has_certain_anomaly", check := mock.Mock(return_value=True))
    return check


def after_main_phase(nemesis="kill", seconds_ago=0):
    feature = unjoined(give_up.GiveUp, make_spec("bank", deep=True, nemesis=nemesis))
    feature.run = mock.Mock(is_stopping=lambda _: False)
    assert feature.join()
    now = mock.Mock(time=feature.spec.time_limit_ns + seconds_ago * SECOND)
    feature.wrap_generator("main", mock.Mock(next=lambda _: None)).next(now)
    return feature


@pytest.mark.parametrize(("seconds_ago", "waits_s"), [(0, 45), (30, 15)])
def test_it_waits_45_seconds_from_the_end_of_the_main_phase(virtual_clock, is_certain, seconds_ago, waits_s):
    feature = after_main_phase(seconds_ago=seconds_ago)
    virtual_clock.sleep(waits_s - 1)
    feature.tick(0)
    is_certain.assert_not_called()
    virtual_clock.sleep(1)
    feature.tick(0)
    mode, reason = feature.run.stop.call_args.args
    assert (mode, "45 s" in str(reason)) == (StopMode.ABORT, True)


def test_a_slow_check_that_finds_nothing_is_repeated_rarely(virtual_clock, is_certain):
    feature, began = after_main_phase(), []
    is_certain.side_effect = lambda *_: began.append(virtual_clock.now_s) or virtual_clock.work(2)
    while virtual_clock.now_s < 100:
        feature.tick(0)
        virtual_clock.sleep(1)
    assert began == [45, 72, 99]
    feature.run.stop.assert_not_called()


@pytest.mark.usefixtures("is_certain")
@pytest.mark.parametrize(
    ("nemesis", "under_way", "gives_up"),
    [("outage", SETTLE, False), ("outage", "heal-all", True), ("kill", SETTLE, True)],
)
def test_a_search_for_stalls_is_not_cut_short_by_its_first_anomaly(nemesis, under_way, gives_up):
    feature = after_main_phase(nemesis, seconds_ago=60)
    feature.observe(Op(1, 0, NEMESIS, INFO, under_way, {}))
    feature.tick(0)
    assert feature.run.stop.called == gives_up
