"""Which operations of a foreign nemesis begin a fault, and which end it."""

import pytest

from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import read_faults, with_faults
from quorumquake.harness.history.history import History

ISOLATED = ["isolated", {"n1": ["n2"], "n2": ["n1"]}]


def operations(text, values=()):
    """Two entries for each name in ``text``, 10 ns apart."""
    ops = []
    for f in text.split():
        for value in (None, dict(values).get(f)):
            ops.append(Op(len(ops), 10 * len(ops), NEMESIS, INFO, f, value))
    return ops


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        # Each fault with the times of its begin and its end; the end of the history is 999.
        ("start-partition stop-partition", ["partition 0-30"]),
        ("stop-partition start-partition stop-partition", ["partition 20-50"]),
        ("start stop start", ["unnamed fault 0-30", "unnamed fault 40-999"]),
        ("stop", []),
        ("cold-keys heal-all settle", []),  # a run of our own without a fault
        ("kill start pause resume", ["kill 0-30", "pause 40-70"]),
        ("kill-pd kill-kv start-kv start-pd", ["kill-pd 0-70", "kill-kv 20-50"]),
        (
            "kill-a restart-a start-partition-ring stop-partition-ring",
            ["kill-a 0-30", "partition-ring 40-70"],
        ),
        ("stop-master kill-master start-master", ["stop-master 0-50", "kill-master 20-50"]),
        ("check-clock-offsets bump-clock strobe-clock reset-clock", ["bump-clock 20-70", "strobe-clock 40-70"]),
        ("start-skew stop-skew start-packet stop-packet", ["skew 0-30", "packet 40-70"]),
        (
            "shuffle-leader random-merge del-shuffle-leader del-random-merge",
            ["shuffle-leader 0-50", "random-merge 20-70"],
        ),
        ("start1 start2 stop1 stop2", ["unnamed fault 0-50", "unnamed fault 20-70"]),
        ("partition heal isolate recover", ["partition 0-30", "isolate 40-70"]),
        ("bitflip", ["bitflip 0-10"]),
    ],
)
def test_names_that_belong_together_are_one_fault(names, expected):
    faults = read_faults(operations(names), 999)
    assert [f"{fault.kind} {fault.start_ns}-{fault.end_ns}" for fault in faults] == expected


@pytest.mark.parametrize(
    ("names", "values", "expected"),
    [
        ("start stop", {"start": ISOLATED}, "partition of ['n1', 'n2']"),
        ("start stop", {"stop": "fully connected"}, "partition of []"),
        ("start stop", {"start": {"n3": "killed"}}, "kill of ['n3']"),
        ("start stop", {"start": {"latency": 300, "affected": ["n1"]}}, "latency of []"),
        ("kill start", {"kill": {"n1": "", "n2": ""}}, "kill of ['n1', 'n2']"),
    ],
)
def test_the_values_name_the_fault_and_its_nodes(names, values, expected):
    (fault,) = read_faults(operations(names, values), 999)
    assert f"{fault.kind} of {fault.targets}" == expected


def test_a_fault_lasts_until_all_of_its_nodes_have_recovered():
    ops = operations("kill start", {"kill": {"n1": "", "n2": ""}, "start": {"n1": ""}})
    assert [fault.end_ns for fault in read_faults(ops, 999)] == [999]


def force(names, at, *, times=True):
    """Return the faults in force when the client's operation after so many operations of the nemesis went wrong."""
    ops = operations(names)
    ops[2 * at : 2 * at] = [Op(0, 20 * at - 5, 1, type_, "read") for type_ in ("invoke", "ok")]
    ops = [op.replace(index=place, time=op.time if times else 0) for place, op in enumerate(ops)]
    (anomaly,) = with_faults([Anomaly("odd", [2 * at], "It is odd.")], History.from_ops(ops))
    return anomaly.faults and [fault.kind for fault in anomaly.faults]


@pytest.mark.parametrize("times", [True, False])
@pytest.mark.parametrize(
    ("names", "at", "expected"),
    [
        ("start-partition stop-partition", 1, ["partition"]),
        ("kill start kill", 1, ["kill"]),
        ("kill start kill", 2, []),
        ("stop-partition start-partition", 1, []),
        # It is unclear what is in force, so nothing is said. "None" would be wrong.
        ("kill start stop", 1, ["kill"]),
        ("kill start stop", 2, None),
        ("stop start", 1, None),
        ("move-tablet kill", 1, None),
        ("kill-pd start-pd move-tablet", 1, ["kill-pd"]),
        ("kill kill start-partition", 2, None),
    ],
)
def test_what_is_unclear_is_not_called_none(names, at, expected, times):
    assert force(names, at, times=times) == expected
