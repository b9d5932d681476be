import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.checkers.kinds import LIST_APPEND, RW_REGISTER
from quorumquake.checkers.txn.columns import (
    DIVERGING,
    READ,
    UNREAD,
    WRITE,
    ListAppendEncoder,
    RwRegisterEncoder,
    micro_ops_of,
    transactions_of,
)
from quorumquake.checkers.txn.list_anomalies import lists_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.history import History
from quorumquake.harness.history.interning import NIL
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.history.run_folder import COLUMNS, HISTORY


def op(kind, value, process=0, index=0):
    return Op(index, 0, process, kind, "txn", value)


def rows(encoder, kind, value, process=0):
    fields, flat = encoder.encode(op(kind, value, process))
    assert fields == ()
    return [tuple(flat[at : at + 3]) for at in range(0, len(flat), 3)]


def test_registers():
    encoder = RwRegisterEncoder()
    value = [["w", 1, 5], ["r", 2, None], ["r", 1, 5]]
    assert rows(encoder, "invoke", [["w", 1, 5], ["r", 2, None], ["r", 1, None]]) == [(WRITE, 1, 5)]
    assert rows(encoder, "ok", value) == [(WRITE, 1, 5), (READ, 2, NIL), (READ, 1, 5)]
    assert rows(encoder, "info", value, 1) == [(WRITE, 1, 5), (UNREAD, 2, 0), (READ, 1, 5)]


def test_a_completion_without_a_value_has_that_of_its_invocation():
    encoder = ListAppendEncoder()
    encoder.encode(op("invoke", [["append", 1, 2], ["r", 1, None]]))
    assert rows(encoder, "info", None) == [(WRITE, 1, 2), (UNREAD, 1, 0)]


@pytest.mark.long
@given(st.lists(st.tuples(st.integers(0, 1), st.sampled_from(["ok", "info"]), st.lists(st.integers(1, 4), max_size=5))))
def test_every_list_can_be_rebuilt_from_the_rows(reads):
    ops = []
    for process, (key, kind, value) in enumerate(reads):
        ops += [op("invoke", [["append", 7, process], ["r", key, None]], process)]
        ops += [op(kind, [["append", 7, process], ["r", key, value]], process)]
    # The last read returns all writes, so transactions of unknown outcome took effect as well.
    ops += [op("invoke", [["r", 7, None]], 999), op("ok", [["r", 7, list(range(len(reads)))]], 999)]
    history = History.from_ops(ops, ListAppendEncoder())
    txns = transactions_of(history)
    table = micro_ops_of(history, txns)
    lists = lists_of(table, txns.status >= 0)
    keys = {int(code): number for number, code in enumerate(table.keys)}
    for txn, (key, _, value) in enumerate(reads):
        at = [row for row in range(len(table.what)) if table.txn[row] == txn and lists.what[row] in (READ, DIVERGING)]
        (row,) = at
        assert table.key[row] == keys[key]
        assert table.value[lists.elements(table, row)].tolist() == value
        if lists.what[row] == DIVERGING:
            start = lists.timelines.start[keys[key]]
            whole = table.value[lists.timelines.element[start : lists.timelines.start[keys[key] + 1]]].tolist()
            assert value != whole[: len(value)]
            assert value[: lists.common[row]] == whole[: lists.common[row]]


SHAPES = [
    (5, "a transaction must be a list"),
    ({"a": 1}, "a transaction must be a list"),
    ([["append", 1]], "a micro-operation must be"),
    ([["cas", 1, 2]], "a micro-operation must be"),
    ([5], "a micro-operation must be"),
    ([["r", 1, 5]], "a read must return a list"),
    ([["append", 1, [2]]], "neither a number nor a string"),
    ([["append", 1, None]], "writes nil"),
]


@pytest.mark.parametrize(("value", "why"), SHAPES)
def test_other_shapes_are_refused_in_words(value, why):
    encoder = ListAppendEncoder()
    with pytest.raises(ValueError, match=why):
        encoder.encode(op("ok", value))


@pytest.mark.parametrize("kind", [LIST_APPEND, RW_REGISTER])
@pytest.mark.parametrize(
    "completed",
    [
        [["r", 1, None]],
        [["r", 1, None], ["X", 2, 4]],
        [["r", 2, None], ["X", 2, 3]],
        [["X", 2, 3], ["r", 1, None]],
        [["r", 1, None], ["X", 2, 3], ["X", 2, 4]],
    ],
)
def test_a_completion_must_match_its_invocation(kind, completed):
    write = "append" if kind is LIST_APPEND else "w"

    def named(value):
        return [[write if f == "X" else f, key, what] for f, key, what in value]

    asked = named([["r", 1, None], ["X", 2, 3]])
    History.from_ops([op("invoke", asked), op("ok", asked)], kind.encoder())
    with pytest.raises(UsageError, match=r"line 2: the micro-operations of the completion are not those of its invo"):
        History.from_ops([op("invoke", asked), op("ok", named(completed))], kind.encoder())


def test_keys_and_operations_are_recognised():
    lists, registers = LIST_APPEND.recognises, RW_REGISTER.recognises
    for value, of_lists, of_registers in [
        ([["append", 1, 2]], True, False),
        ([["r", 1, [2]]], True, False),
        ([["r", 1, []], ["r", 2, None]], True, False),
        ([["w", 1, 2]], False, True),
        ([["r", 1, 2]], False, True),
        ([["r", 1, None]], None, None),
        ([], None, None),
        ([1, 2], False, False),
        ([["cas", 1, 2]], False, False),
        (3, False, False),
        (None, False, False),
    ]:
        assert lists(op("ok", value)) is of_lists
        assert registers(op("ok", value)) is of_registers


def test_incomplete_columns_are_rebuilt(tmp_path):
    """The next encoder knows nothing of the lists that the first one had seen."""
    with Recorder(tmp_path / HISTORY, tmp_path / COLUMNS, ListAppendEncoder()) as recorder:
        for asked, done in [
            ([["append", 1, 1], ["append", 1, 2]], None),
            ([["r", 1, None]], [["r", 1, [1, 2]]]),
            ([["append", 1, 3]], None),
        ]:
            recorder.record(op("invoke", asked))
            recorder.record(op("ok", done or asked))
    with (tmp_path / HISTORY).open("ab") as file:
        for index, kind, value in [(6, "invoke", None), (7, "ok", [1, 2, 3])]:
            file.write(msgspec.json.encode(op(kind, [["r", 1, value]], index=index)) + b"\n")
    history = History.load(tmp_path, ListAppendEncoder())
    assert history.rows["value"].tolist() == History.from_ops(history.ops(), ListAppendEncoder()).rows["value"].tolist()
    (checker,) = LIST_APPEND.checkers()
    assert checker.check(history, CheckContext()).valid is True


def test_encoding_many_operations_agrees_with_encoding_each():
    ops = [op("invoke", [["append", 1, 2], ["r", "x", None]]), op("ok", [["append", 1, 2], ["r", "x", ["a", "b"]]])]
    ops += [op("info", None, "nemesis"), op("invoke", [["r", 1, None]]), op("info", None)]
    single, many = ListAppendEncoder(), ListAppendEncoder()
    _, counts, columns = many.encode_many(ops)
    expected = [single.encode(each)[1] for each in ops]
    assert [len(rows) // 3 for rows in expected] == list(counts)
    assert [number for rows in expected for number in rows] == [
        int(x) for row in zip(*columns, strict=True) for x in row
    ]
    # What is refused leaves no trace: the operations before it can be encoded again, up to the one that is wrong.
    bad = [op("ok", [["r", 1, None]]), op("invoke", [["r", 1, None]]), op("ok", [["r", 2, None]])]
    many.encode_many([op("invoke", [["r", 1, None]])])
    for _ in range(2):
        with pytest.raises(ValueError, match="not those of its invocation"):
            many.encode_many(bad)
    many.encode_many(bad[:2])
