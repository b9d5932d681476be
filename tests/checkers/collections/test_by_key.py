"""Many sets, counters or queues in one history, against a check of each by itself."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.kinds import COUNTER, QUEUE, SET
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.verdict import worst
from tests.checkers.collections.writing import Writer, interleaved, judge
from tests.support.properties import examples

KINDS = {
    "set": (SET, ("add", "read")),
    "counter": (COUNTER, ("add", "read")),
    "queue": (QUEUE, ("enqueue", "dequeue", "drain")),
}


def histories(name):
    """Draw the operations on two keys."""
    adds = KINDS[name][1][0]
    elements = st.integers(1, 4)

    def begin(draw, number):
        f = draw(st.sampled_from(KINDS[name][1]))
        return f, [draw(st.sampled_from(["a", 7])), number if f == adds else None]

    def finish(draw, f, value, kind):
        if f == adds or kind != "ok":
            return value
        single = f == "dequeue" or name == "counter"
        return [value[0], draw(elements if single else st.lists(elements, max_size=3))]

    return interleaved(begin, finish, most=8)


@pytest.mark.long
@pytest.mark.parametrize("name", KINDS)
@settings(max_examples=examples(60), derandomize=True, deadline=None)
@given(st.data())
def test_keys_are_judged_as_histories_of_their_own(name, data):
    ops = data.draw(histories(name))
    kind = KINDS[name][0]
    found = []
    for key in dict.fromkeys(op.value[0] for op in ops):
        places = [at for at, op in enumerate(ops) if op.value[0] == key]
        alone = judge(kind, [ops[at].replace(index=new, value=ops[at].value[1]) for new, at in enumerate(places)])
        found.append((alone, places))
    together = judge(kind, ops)
    assert together.valid == worst(alone.valid for alone, _ in found)
    assert sum(together.counts.values()) == sum(sum(alone.counts.values()) for alone, _ in found)
    involved = sorted([places[op] for op in each.ops] for alone, places in found for each in alone.anomalies)
    assert sorted(each.ops for each in together.anomalies) == involved


def test_an_explanation_names_the_key():
    world = Writer().do(0, "add", [1, 5]).do(0, "add", [2, 6]).do(0, "read", [1, None], [1, [5]])
    (anomaly,) = judge(SET, world.do(1, "read", [2, None], [2, []]).ops).anomalies
    assert "key 2" in anomaly.explanation


@pytest.mark.parametrize(
    "world",
    [
        Writer().do(0, "add", [1, 5]).do(0, "add", 6),
        Writer().do(0, "add", [1, 5]).do(0, "read", None, [5]),
        Writer().do(0, "add", 5).do(0, "read", [1, None], [1, [5]]),
    ],
)
def test_all_operations_have_a_key_or_none_has(world):
    with pytest.raises(UsageError, match="some operations have a key, and some have none"):
        judge(SET, world.ops)


def test_a_read_must_return_the_key_that_was_requested():
    with pytest.raises(UsageError, match="another key than requested"):
        judge(SET, Writer().do(0, "add", [1, 5]).do(0, "read", [1, None], [2, [5]]).ops)
