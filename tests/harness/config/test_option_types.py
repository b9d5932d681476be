"""Sizes mean the same in every option, and a refusal states the true bounds."""

import math
import re
import tomllib

import pytest

from quorumquake.harness.config.option_types import (
    DURATION,
    LARGEST,
    MEMORY,
    MOMENT,
    ROUND_TRIPS,
    SEEDS,
    VALUE_SIZE,
    whole_number,
)
from quorumquake.harness.config.preload import PRELOAD, Preload
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.errors import UsageError


@pytest.mark.parametrize("unit", ["G", "GB", "GiB", " gb"])
def test_a_size_is_the_same_in_every_option(unit):
    assert Preload.of(PRELOAD.read(f"2{unit}", "")).size == MEMORY.read(f"2{unit}", "") == 2 << 30
    assert VALUE_SIZE.read(f"2{unit.upper().replace('G', 'K')}", "") == "2048"


@pytest.mark.parametrize(
    ("kind", "beyond", "bound"),
    [
        (DURATION, "31d", "30d"),
        (MOMENT, "721h", "30d"),
        (whole_number(0), 10**19, str(LARGEST)),
        (SEEDS, str(10**19), str(LARGEST)),
        (SEEDS, "1-100001", "100000"),
        (PRELOAD, "1025G", "1T"),
        (VALUE_SIZE, "1025K", "1MB"),
    ],
)
def test_a_refusal_states_a_bound_that_is_accepted(kind, beyond, bound):
    with pytest.raises(UsageError, match=re.escape(bound)):
        kind.read(beyond, "--option")
    assert kind.read(bound, "--option")


def test_a_round_trip_with_a_fraction_is_told_the_cause():
    with pytest.raises(UsageError, match="whole milliseconds"):
        ROUND_TRIPS.read("20ms,north-south=1.5ms", "--round-trips")


def test_toml_holds_every_float():
    values = [math.inf, -math.inf, math.nan, 1e300, 0.5]
    assert repr(tomllib.loads(f"a = {toml_value(values)}")["a"]) == repr(values)
