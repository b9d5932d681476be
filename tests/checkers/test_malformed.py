"""Malformed histories of every kind end with a usage error that names the line: no anomaly, and no crash."""

import contextlib
import copy
import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from tests.support.properties import examples

START = [[0, 10, 0, 0, -1], [1, 10, 0, 0, -1]]
MOVED = [[0, 5, 1, 1, 0], [1, 15, 1, 1, 0]]
BACK = [[0, 6, 2, 3, 1], [1, 14, 2, 3, 1]]
AMOUNT = {"from": 0, "to": 1, "amount": 5}
FIRST = {"id": 1} | AMOUNT
SECOND = {"id": 3, "from": 1, "to": 0, "amount": 1}
BACK_AGAIN = {"id": 4, "of": 1, "ts": 9, "accounts": [0, 1]}

# Sound histories: what is done, the value of the invocation, and that of the completion.
SOUND = {
    "register": [("write", ["x", 1], ["x", 1]), ("cas", ["x", [1, 2]], ["x", [1, 2]]), ("read", ["x", None], ["x", 2])],
    "kv": [("put", ["x", "a"], ["x", "a"]), ("append", ["x", "b"], ["x", "b"]), ("get", ["x", None], ["x", "ab"])],
    "set": [("add", 1, 1), ("add", 2, 2), ("read", None, [1, 2])],
    "counter": [("add", 5, 5), ("add", -1, -1), ("read", None, 4)],
    "queue": [("enqueue", 1, 1), ("enqueue", 2, 2), ("dequeue", None, 1), ("drain", None, [2])],
    "lock": [("acquire", None, None), ("release", None, None)],
    "timestamps": [("ts", None, 5), ("ts", None, 6), ("ts", None, 8)],
    "bank-totals": [("transfer", AMOUNT, AMOUNT), ("read", None, [5, 15]), ("read", None, [5, 15])],
    "bank": [
        ("transfer", FIRST, FIRST | {"ts": 5, "read": START, "write": MOVED, "commit_ts": 9}),
        ("read", {"id": 2}, {"id": 2, "ts": 12, "read": MOVED}),
        ("transfer", SECOND, SECOND | {"ts": 15, "read": MOVED, "write": BACK, "commit_ts": 19}),
        ("readback", BACK_AGAIN, BACK_AGAIN | {"read": MOVED}),
    ],
    "list-append": [
        ("txn", [["append", "x", 1]], [["append", "x", 1]]),
        ("txn", [["r", "x", None], ["append", "x", 2]], [["r", "x", [1]], ["append", "x", 2]]),
    ],
    "rw-register": [
        ("txn", [["w", "x", 1]], [["w", "x", 1]]),
        ("txn", [["r", "x", None], ["w", "x", 2]], [["r", "x", 1], ["w", "x", 2]]),
    ],
}


def entries(kind):
    """Return the entries of a valid history."""
    halves = [
        (type_, f, value) for f, *both in SOUND[kind] for type_, value in zip(("invoke", "ok"), both, strict=True)
    ]
    return [
        {"index": index, "time": index, "process": 0, "type": type_, "f": f, "value": copy.deepcopy(value)}
        for index, (type_, f, value) in enumerate(halves)
    ]


def write(path, ops):
    path.write_text("".join(json.dumps(op) + "\n" for op in ops))
    return path


# Of each kind: the line (from 1), the path to a value there, what stands there instead, and the error.
MALFORMED = [
    ("queue", 8, [], None, "None is not a list of elements"),
    ("queue", 8, [0], None, "it has no value"),
    ("set", 6, [], 7, "7 is not a list of elements"),
    ("timestamps", 4, [], [5, 1], "some timestamps have two parts and some have one"),
    ("timestamps", 4, [], None, "it has no value"),
    ("counter", 6, [], 1.5, "1.5 is not an integer"),
    ("register", 6, [0], "y", "a read returned another key than requested"),
    ("kv", 6, [0], "y", "a read returned another key than requested"),
    ("bank", 3, ["id"], 1, "its id, 1, is that of the operation at index 0"),
    ("bank", 3, ["id"], 2**40, "it completes the operation 1099511627776 with another id, 2"),
    ("bank-totals", 4, [], None, "None is no map of balances"),
]


def put(ops, line, path, value):
    node, steps = ops[line - 1], ["value", *path]
    for step in steps[:-1]:
        node = node[step]
    node[steps[-1]] = value


@pytest.mark.parametrize("case", MALFORMED, ids=str)
def test_a_malformed_operation_is_a_usage_error_with_the_line(tmp_path, capsys, case):
    kind, line, path, value, said = case
    ops = entries(kind)
    put(ops, line, path, value)
    code = invoke(["check", "--kind", kind, str(write(tmp_path / "history.jsonl", ops))])
    captured = capsys.readouterr()
    assert (code, captured.out) == (ExitCode.USAGE, "")
    # A completion with another id is found at its own line, whichever of the two was changed.
    assert f"line {line + said.startswith('it completes')}: {said}" in captured.err


def test_a_duplicated_id_is_detected_among_sparse_ids(tmp_path):
    ops = entries("bank")
    for line, number in ((1, 10**12), (3, 10**12)):
        put(ops, line, ["id"], number)
    with pytest.raises(UsageError, match=r"line 3: its id, 1000000000000, is that of the operation at index 0"):
        judge_file(write(tmp_path / "history.jsonl", ops), "bank")


JUNK = st.sampled_from([
    None,
    0,
    1,
    -1,
    3,
    2**70,
    2**63 - 1,
    -(2**63),
    True,
    1.5,
    "",
    "x",
    [],
    {},
    [1],
    [[1, 2]],
    [None],
])


def places(value, path=()):
    yield path
    pairs = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for step, inner in pairs:
        yield from places(inner, (*path, step))


@pytest.mark.long
@settings(max_examples=examples(200), deadline=None, derandomize=True)
@given(st.data(), st.sampled_from(sorted(KINDS)))
def test_no_value_crashes_a_checker(tmp_path_factory, data, kind):
    ops = entries(kind)
    line = data.draw(st.integers(1, len(ops)))
    put(ops, line, data.draw(st.sampled_from(list(places(ops[line - 1]["value"])))), data.draw(JUNK))
    file = write(tmp_path_factory.mktemp("values") / "history.jsonl", ops)
    with contextlib.suppress(UsageError):
        results, _ = judge_file(file, kind)
        assert [verdict.note for verdict in results.verdicts if "crashed" in verdict.note] == []


@pytest.mark.parametrize("kind", KINDS)
def test_the_histories_are_valid_without_the_error(tmp_path, kind):
    results, _ = judge_file(write(tmp_path / "history.jsonl", entries(kind)), kind)
    assert results.valid is True
