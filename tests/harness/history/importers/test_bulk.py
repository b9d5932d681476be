"""Reading many operations at once gives the same result as reading them one by one."""

from array import array

import msgspec
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import INVOKE, NEMESIS, Op
from quorumquake.harness.history.format import _decode_all, _parse_lines
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import RegisterEncoder, assert_same, random_ops
from tests.support.properties import examples


class Bulk(RegisterEncoder):
    """The same encoder for many operations at once. It counts the calls of ``encode``."""

    def __init__(self) -> None:
        self.single = 0

    def encode(self, op: Op):
        self.single += 1
        return super().encode(op)

    def encode_many(self, ops):
        rows = [op.value[1:] if op.process != NEMESIS else [] for op in ops]
        keys = [op.value[0] if op.process != NEMESIS else -1 for op in ops]
        positions = [position for row in rows for position in range(len(row))]
        numbers = array("q", [number for row in rows for number in row])
        return [keys], np.array([len(row) for row in rows], np.int16), [positions, numbers]


def text_of(ops) -> bytes:
    return b"".join(msgspec.json.encode(op.replace(index=index)) + b"\n" for index, op in enumerate(ops))


def test_an_encoder_of_many_gives_the_same_columns():
    ops = random_ops(0, 500)
    bulk = Bulk()
    assert_same(History.from_ops(ops, bulk), History.from_ops(ops, RegisterEncoder()))
    assert bulk.single == 0


@pytest.mark.parametrize("value", [["a"], [], 5, None, [1, 2**63], {"a": 1}, [1, 2.5], [1, "2"]])
def test_an_error_in_one_operation_names_its_line(value):
    ops = [op for op in random_ops(3, 300) if op.process != NEMESIS]
    ops[222] = ops[222].replace(value=value)
    said = []
    for encoder in (Bulk(), RegisterEncoder()):
        with pytest.raises(UsageError, match="line 223: ") as caught:
            History.from_ops(ops, encoder)
        said.append(str(caught.value))
    assert said[0] == said[1]


@pytest.mark.parametrize(
    "wrong",
    [
        ([], [0], []),
        ([[1]], [0], [[]]),
        ([[1]], b"\0" * 8, [[], []]),
        ([[1]], [1], [[1], []]),
        ([[1, 2]], [0], [[], []]),
        ([[1.5]], [0], [[], []]),
    ],
)
def test_an_inconsistent_encoder_is_not_reported_as_a_bad_file(wrong):
    class Wrong(Bulk):
        def encode_many(self, ops):
            return wrong

    with pytest.raises((ValueError, TypeError), match=r"wrong number|not integers|float"):
        History.from_ops([Op(0, 0, 0, INVOKE, "read", [1])], Wrong())


def test_long_histories_are_the_same_over_many_blocks(monkeypatch):
    monkeypatch.setattr("quorumquake.harness.history.source._BLOCK", 1000)
    ops = random_ops(7, 400)
    history = History.from_ops(ops, Bulk())
    monkeypatch.undo()
    assert_same(history, History.from_ops(ops, Bulk()))
    assert list(history.ops()) == [op.replace(index=index) for index, op in enumerate(ops)]
    assert history.op(399) == ops[399].replace(index=399)


def one_by_one(text):
    source = Source.of(text, "it")
    blocks = list(_parse_lines(source, text, 0, 0, 0))
    assert not source.warnings
    return blocks


PARTS = st.sampled_from([
    b"\n",
    b"}\n{",
    b"{",
    b"}",
    b",",
    b'"',
    b" ",
    b"\r",
    b"-1",
    b'"nemesis"',
    b'"info"',
    b"null",
    b"1e3",
    b"9" * 20,
    b"\xff",
])


@pytest.mark.long
@given(st.integers(0, 20), st.data())
@settings(derandomize=True, deadline=None, max_examples=examples(200))
def test_reading_damaged_blocks_agrees_with_reading_lines(seed, data):
    text = text_of(random_ops(seed, 6))
    for _ in range(data.draw(st.integers(1, 3))):
        at = data.draw(st.integers(0, len(text)))
        text = text[:at] + data.draw(PARTS) + text[at + data.draw(st.integers(0, 3)) :]
    at_once = _decode_all(text, 0, 0, 0) if text else None
    if at_once is not None:
        (by_line,) = one_by_one(text)
        assert list(at_once.ops) == list(by_line.ops)
        for name in ("time", "process", "type", "lengths"):
            np.testing.assert_array_equal(getattr(at_once, name), getattr(by_line, name))
