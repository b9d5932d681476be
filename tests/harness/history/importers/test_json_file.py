"""JSON of other tools and people: any layout, and keys that are missing."""

import json

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import RegisterEncoder, assert_same, random_ops
from tests.support.properties import examples

ENTRIES = [
    {"index": 0, "time": 0, "process": 0, "type": "invoke", "f": "write", "value": {"text": '}\n{"\\', "list": [{}]}},
    {"index": 1, "time": 1, "process": 1, "type": "invoke", "f": "read"},
    {"index": 2, "time": 2, "process": 0, "type": "ok", "f": "write", "value": {"text": '}\n{"\\', "list": [{}]}},
]
OPS = [Op(**entry) for entry in ENTRIES]
LINES = [json.dumps(entry) for entry in ENTRIES]


def load(text: str | bytes, encoder=None) -> History:
    return History.load(Source.of(text.encode() if isinstance(text, str) else text, "it"), encoder)


def builtins_of(op: Op, index: int) -> dict:
    return msgspec.to_builtins(op.replace(index=index))


LAYOUTS = {
    "lines": "\n".join(LINES) + "\n",
    "no line break at the end": "\n".join(LINES),
    "a byte order mark": "\ufeff" + "\n".join(LINES),
    "Windows": "\r\n".join(LINES) + "\r\n",
    "blank lines": "\n\n" + "\n \t\n\n".join(LINES) + "\n\n\n",
    "one line": " ".join(LINES),
    "several lines each": "\n".join(json.dumps(entry, indent=2) for entry in ENTRIES) + "\n",
    "an array": json.dumps(ENTRIES),
    "a compact array": json.dumps(ENTRIES, separators=(",", ":")),
    "an array over many lines": json.dumps(ENTRIES, indent=1) + "\n",
    "an array of lines": "[\n" + ",\n".join(LINES) + "\n]\n",
    "sorted keys": "\n".join(json.dumps(entry, sort_keys=True) for entry in ENTRIES),
}


@pytest.mark.parametrize("name", LAYOUTS)
def test_the_layout_does_not_matter(name):
    history = load(LAYOUTS[name])
    assert list(history.ops()) == [history.op(index) for index in range(history.n)] == OPS
    assert history.pair.tolist() == [2, -1, 0]
    assert history.warnings == ["1 operation was still open at the end; the outcome is unknown"]
    assert (history.reading.format, history.reading.assumed) == ("JSON", [])


def test_keys_may_be_missing_and_others_are_kept():
    history = load(
        '{"type":"invoke","f":"get","key":"a","process":7,"client":"c1"}\n'
        '{"type":"info","f":"start","process":"killer"}\n'
        '{"type":"ok","f":"get","key":"a","value":"x","process":7,"index":9}\n'
    )
    assert list(history.ops()) == [
        Op(0, 0, 7, "invoke", "get", ["a", None], ext={"client": "c1"}),
        Op(1, 0, NEMESIS, "info", "start", ext={"process": "killer"}),
        Op(2, 0, 7, "ok", "get", ["a", "x"], ext={"index": 9}),
    ]
    assert history.number(2) == 9
    assert history.reading.assumed == ["order of the file instead of times"]


def test_numbers_may_be_texts_or_have_a_point():
    history = load(
        '{"type":"INVOKE","f":"a","process":"7","index":"0"}{"type":":ok","f":"a","process":7.0,"index":1.0}'
    )
    assert list(history.ops()) == [Op(0, 0, 7, "invoke", "a"), Op(1, 0, 7, "ok", "a")]


def test_clients_with_names_never_share_a_number_with_others():
    text = '{"type":"invoke","f":"read","process":"ann"}\n%s{"type":"invoke","f":"read","process":%s}\n'
    assert load(text % ("", '"ben"')).process.tolist() == [0, 1]
    assert load(text % ("", 0)).process.tolist() == [1_000_000, 0]
    assert load(text % (" " * 70_000, 0)).process.tolist() == [1_000_000, 0]


def test_times_that_go_back_and_gaps_in_the_indices():
    entries = [{**entry, "index": 3 * at + 1, "time": 9 - at} for at, entry in enumerate(ENTRIES)]
    history = load("\n".join(map(json.dumps, entries)))
    assert history.time.tolist() == [9, 9, 9]
    assert [history.number(at) for at in range(3)] == [1, 4, 7]
    assert history.reading.assumed == ["gaps in the indices"]


def test_halves_of_characters_stay_different():
    text = '{"type":"invoke","f":"add","value":"%s","process":%d}\n'
    history = load(text % (r"a \ud83d\ude00 \ud83d", 0) + text % (r"\ude00\\ud83d", 1) + text % (r"\u00eb", 2))
    assert [op.value for op in history.ops()] == ["a \N{GRINNING FACE} \\ud83d", "\\ude00\\ud83d", "ë"]
    assert "halves of characters as codes" in history.reading.assumed


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (LINES[0] + "\n\n5\n", ["line 3", "an operation is an object in braces"]),
        (LINES[0] + "\n[1]\n", ["line 2", "it is not a map"]),
        (LINES[0] + '\n{"a":1}\n', ["line 2", "it has no type"]),
        (LINES[0] + "\n\n" + LINES[0], ["line 3", "the index is 0 where one above 0 should be"]),
        (LINES[0] + "\n" + LINES[1].replace(":", "=", 1) + "\n" + LINES[2], ["line 2", "not JSON"]),
        (LINES[0] + "\n" + LINES[1][:-9] + "\n" + LINES[2] + "\n", ["line 2", "not JSON"]),
        (f"[{LINES[0]}]\n{LINES[1]}", ["line 2", "something follows the end of the array"]),
        (f"{LINES[0]}\n]", ["line 2", "not JSON"]),
        (LINES[0].replace("invoke", "begin"), ["line 1", "its type is 'begin', none of invoke, ok, fail, info"]),
        (LINES[0].encode() + b'\n{"type":"ok","f":"\xe9"}\n', ["line 2", "UTF-8"]),
        (("\ufeff" + LINES[0]).encode("utf-16-le"), ["line 1", "UTF-16"]),
    ],
)
def test_what_is_wrong_has_its_line(text, words):
    with pytest.raises(UsageError) as caught:
        load(text)
    assert all(word in str(caught.value) for word in words), str(caught.value)


def test_a_torn_end_is_a_warning():
    for text in (LAYOUTS["lines"][:-9], LAYOUTS["an array"][:-9]):
        history = load(text)
        assert history.n == 2
        assert "incomplete" in history.warnings[0]
    assert "closing bracket" in load(LAYOUTS["an array"][:-1]).warnings[0]


@given(st.integers(0, 50), st.sampled_from(["\n", "\n\n", " ", ",\n"]), st.booleans(), st.sampled_from([None, 1]))
@settings(derandomize=True, deadline=None, max_examples=examples(60))
def test_every_layout_gives_the_same_history(seed, between, in_array, indent):
    ops = random_ops(seed, 40)
    text = between.join(json.dumps(builtins_of(op, at), indent=indent) for at, op in enumerate(ops))
    assert_same(load(f"[{text}]" if in_array else text, RegisterEncoder()), History.from_ops(ops, RegisterEncoder()))
