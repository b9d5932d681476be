"""The checker of scans, on histories that are written by hand and on those of a store that is a dict."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.store.scans import find_wrong_scans
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from tests.checkers.collections.writing import Writer
from tests.support.properties import examples

KEYS = 4
ALL = [[key, 0] for key in range(KEYS)]
WITHOUT_1 = [pair for pair in ALL if pair[0] != 1]


def toggle(number, key, there, outcome="ok", **notes):
    """A toggle that found the value ``there``, or None. Without an outcome it never ends."""
    value = {"id": number, "keys": [key]}
    return "toggle", value, value | {"found": [] if there is None else [[key, there]]}, outcome, notes


def scan(found, f="read", notes=None, **asked):
    value = {"start": 0, "end": KEYS, "limit": 9, "reverse": False} | asked
    return f, value, value | {"found": found}, "ok", notes or {}


def anomalies(*steps):
    writer = Writer()
    for process, (f, value, result, outcome, notes) in enumerate(steps):
        writer.begin(process, f, value)
        if outcome:
            writer.end(process, result, outcome).ops[-1].ext = notes
    return [name for name, *_ in find_wrong_scans(History.from_ops(writer.ops, PlainEncoder()))]


@pytest.mark.parametrize(
    ("outcome", "if_there", "if_absent"),
    [("ok", ["returned-key"], []), ("fail", [], ["skipped-key"]), ("info", [], []), (None, [], [])],
)
def test_the_outcome_of_a_deletion_decides(outcome, if_there, if_absent):
    assert anomalies(toggle(1, 1, 0, outcome), scan(ALL)) == if_there
    assert anomalies(toggle(1, 1, 0, outcome), scan(WITHOUT_1)) == if_absent


def test_a_deletion_of_unknown_outcome_excuses_only_the_value_that_it_read():
    again = toggle(1, 1, 0, "info"), toggle(2, 1, None)
    assert anomalies(*again, scan(WITHOUT_1)) == ["skipped-key"]
    assert anomalies(*again, scan(ALL)) == ["stale-read"]


def test_a_key_that_several_reads_miss_is_lost_unless_another_one_finds_it():
    misses = scan(WITHOUT_1[::-1], reverse=True), scan(WITHOUT_1)
    assert anomalies(*misses) == ["lost-key"] * 2
    assert anomalies(*misses, scan(ALL)) == ["skipped-key"] * 2


@pytest.mark.parametrize(("ts", "if_there", "if_absent"), [(9, [], ["skipped-key"]), (10, ["returned-key"], [])])
def test_timestamps_decide_for_a_stale_read(ts, if_there, if_absent):
    def read(found):
        return scan(found, "stale-read", {"start_ts": ts}, start=1, end=2)

    steps = toggle(1, 1, 0, commit_ts=3), toggle(2, 1, None, commit_ts=5), toggle(3, 1, 2, commit_ts=10)
    assert anomalies(*steps, read([[1, 2]])) == if_there
    assert anomalies(*steps, read([])) == if_absent


@pytest.mark.parametrize(
    ("steps", "anomaly"),
    [
        ([scan(ALL, end=3)], "wrong-scan"),
        ([scan(ALL, start=1)], "wrong-scan"),
        ([scan(ALL, limit=3)], "wrong-scan"),
        ([scan(ALL, reverse=True)], "wrong-scan"),
        ([scan([ALL[0], *ALL])], "wrong-scan"),
        ([scan([["other", 0]], limit=1)], "wrong-scan"),
        ([scan([[0, "damaged"]], limit=1)], "garbage-read"),
        ([toggle(1, 0, 0), toggle(2, 0, None, "fail"), scan([[0, 2]], limit=1)], "G1a"),
        ([toggle(1, 0, 0), scan([[0, 2]], limit=1), toggle(2, 0, None)], "future-read"),
    ],
)
def test_other_wrong_answers(steps, anomaly):
    assert anomalies(*steps) == [anomaly]


@pytest.mark.long
@settings(max_examples=examples(200))
@given(st.lists(st.integers(0, KEYS - 1)), st.integers(1, KEYS), st.booleans(), st.data())
def test_only_the_right_keys_pass_as_the_answer(toggled, limit, reverse, data):
    store, steps = dict(ALL), []
    for number, key in enumerate(toggled, 1):
        steps.append(toggle(number, key, store.get(key)))
        if store.pop(key, None) is None:
            store[key] = number
    keys = data.draw(st.sets(st.integers(0, KEYS - 1), max_size=limit))
    answer = [[key, store.get(key, 0)] for key in sorted(keys, reverse=reverse)]
    right = [list(pair) for pair in sorted(store.items(), reverse=reverse)][:limit]
    assert anomalies(*steps, scan(right, limit=limit, reverse=reverse)) == []
    assert bool(anomalies(*steps, scan(answer, limit=limit, reverse=reverse))) == (answer != right)
