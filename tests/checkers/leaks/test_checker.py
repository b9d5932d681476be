"""When the readings of an idle store prove a leak, and when a sound store could have given them."""

import pytest
from msgspec.structs import replace

from quorumquake.checkers.leaks.checker import judge_leaks, standing_of
from quorumquake.harness.records.leaks import HOLDINGS
from quorumquake.harness.records.usage import Usage
from tests.support.leaks import BOUND_S, reading, record

SECONDS = range(0, 50, 2)


def state(holding, amount_at=lambda _: 3, fields_at=lambda _: {}, seconds=SECONDS):
    readings = [reading(second, held={holding: amount_at(second)}, **fields_at(second)) for second in seconds]
    return standing_of(holding, readings, 1000 * BOUND_S).state


@pytest.mark.parametrize("holding", HOLDINGS)
def test_each_holding_that_stays_is_one_leak_of_its_store(holding):
    leaks = judge_leaks(record({holding: 3}))
    (leak,) = leaks.found
    assert leak.name == HOLDINGS[holding].anomaly
    assert "kv1 still had 3 after 48 s" in leak.explanation
    assert "kv2" not in leak.explanation
    assert (leaks.released[holding], leaks.not_judged) == (["kv2"], {})


def test_a_sound_record_has_no_leak_and_the_highest_usage():
    leaks = judge_leaks(record())
    assert (leaks.found, leaks.not_judged, set(leaks.released)) == ([], {}, set(HOLDINGS))
    assert leaks.peaks == {"memory": 2 * 10**8, "threads": 90, "files": 202, "disk": 10**7}


@pytest.mark.parametrize("at", [0, 24, 48])
def test_one_reading_of_zero_is_enough(at):
    assert state("commands", lambda second: int(second != at)) == "released"


@pytest.mark.parametrize("seconds", [range(0, BOUND_S, 2), [0, 20, 40, 60]])
def test_a_leak_needs_the_whole_bound_and_five_readings(seconds):
    assert state("commands", seconds=seconds) == "open"


def test_a_store_that_is_still_draining_has_not_leaked():
    assert state("ranges", lambda second: 500 - 64 * (second // 10)) == "open"
    assert state("ranges", lambda second: 500 + second) == "leaked"


def test_a_restart_begins_the_bound_again():
    assert state("commands", fields_at=lambda second: {"process": int(second > 10)}) == "open"


@pytest.mark.parametrize(("holding", "expected"), [("replicas", "open"), ("ranges", "open"), ("commands", "leaked")])
def test_changes_of_regions_excuse_only_what_they_create(holding, expected):
    assert state(holding, fields_at=lambda second: {"regions": second // 20}) == expected


@pytest.mark.parametrize("oldest_s", [0, 300])
def test_new_snapshots_and_a_stale_gauge_are_no_leak(oldest_s):
    assert state("engine-snapshots", fields_at=lambda _: {"oldest_s": oldest_s}) == "open"


def test_a_count_of_replicas_needs_one_that_the_store_shows():
    assert state("replicas", fields_at=lambda _: {"named": {}}) == "open"


def test_a_missing_gauge_is_not_zero():
    entries = record(seconds=[0])
    entries[-1] = replace(entries[-1], held={}, unseen={"commands": "the store lacks the gauge"})
    leaks = judge_leaks(entries)
    assert (leaks.released["commands"], leaks.not_judged["commands"]) == (["kv2"], "kv1: the store lacks the gauge")


def test_a_run_that_ends_early_has_not_judged():
    assert "before its bound of 46 s" in judge_leaks(record({"replicas": 1}, [0])).not_judged["replicas"]
    leaks = judge_leaks([Usage(0, "kv1", threads=3)])
    assert (leaks.released, set(leaks.not_judged), leaks.peaks) == ({}, set(HOLDINGS), {"threads": 3})
