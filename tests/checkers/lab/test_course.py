"""Which calm time of a lab serves as a baseline."""

import pytest

from quorumquake.checkers.lab.course import Course
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.costs import Group
from quorumquake.harness.records.drill.entries import Ended
from quorumquake.harness.records.orders import Rate


def group(start, end, why_unsettled="", *, is_over=True):
    return Group(start * SECOND, [1], Ended(end * SECOND, "fault-1", why_unsettled=why_unsettled), is_over)


@pytest.mark.parametrize(
    ("rates", "groups", "time", "expected"),
    [
        ({0: 20}, [], 14, {}),
        ({0: 20}, [], 15, {20: (4, 14)}),
        ({0: 20}, [], 100, {20: (69, 99)}),
        ({0: 20}, [group(20, 50)], 60, {20: (4, 19)}),
        ({0: 20}, [group(20, 50)], 70, {20: (54, 69)}),
        ({0: 20}, [group(20, 50), group(90, 120)], 20, {20: (4, 19)}),
        ({0: 20}, [group(5, 50, "no leader")], 200, {}),
        ({0: 20}, [group(5, 50, is_over=False)], 200, {}),
        ({0: 20, 10: 20}, [], 20, {20: (4, 19)}),
        ({0: 20, 20: 40}, [], 30, {20: (4, 19)}),
        ({0: 20, 20: 40, 40: 20}, [], 45, {20: (4, 19), 40: (24, 39)}),
        ({0: 20, 30: 40}, [group(10, 50)], 70, {40: (54, 69)}),
    ],
)
def test_a_baseline_is_the_latest_calm_time_at_its_rate(rates, groups, time, expected):
    course = Course([Rate(at * SECOND, rate) for at, rate in rates.items()], groups)
    found = course.baselines(time * SECOND)
    assert {rate: (begin // SECOND, end // SECOND) for rate, (begin, end) in found.items()} == expected
