"""The one reader of durations."""

import pytest

from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.time import MILLISECOND, SECOND


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (60, 60 * SECOND),
        ("0", 0),
        (" 90 s ", 90 * SECOND),
        ("8600ms", 8600 * MILLISECOND),
        ("1d2h30m0s", 95_400 * SECOND),
        ("1m5ms", 60_005 * MILLISECOND),
        ("1.5\N{MICRO SIGN}s", 1500),
        ("12.345678901s", 12_345_678_901),
    ],
)
def test_the_forms_of_users_and_servers_are_read(text, expected):
    assert parse_duration(text) == expected


@pytest.mark.parametrize("text", ["", "s", "-1s", "1m30", "1,5s", "1s or 2s", "2M", "inf", "1e999", "9" * 400, True])
def test_other_texts_are_no_durations(text):
    assert parse_duration(text) is None
