"""Reading and writing EDN."""

import math
import random

import msgspec
import pytest
from hypothesis import example, given, settings

from quorumquake.harness.core.op import Op
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.format import Malformed
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers import jepsen as edn_history
from quorumquake.harness.history.importers.edn import END, EdnError, Unfinished, read_value
from quorumquake.harness.history.importers.edn_spelling import respell
from quorumquake.harness.history.importers.jepsen import Edn
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import random_ops
from tests.harness.history.importers.edn_texts import edn_histories
from tests.support.properties import examples

THOROUGH = settings(derandomize=True, deadline=None, max_examples=examples(120))


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("nil", None),
        ("true", True),
        (":append", "append"),
        (":a/b", "a/b"),
        ("foo/bar", "foo/bar"),
        ("-12", -12),
        ("+12", 12),
        ("12N", 12),
        ("9223372036854775807", 2**63 - 1),
        ("-9223372036854775808", -(2**63)),
        ("9223372036854775808", 2**63),
        ("null", None),
        ("0x1F", 31),
        ("1.5", 1.5),
        ("2.50M", 2.5),
        ("-1e-3", -0.001),
        ("1/2", 0.5),
        ("##Inf", None),
        ("##NaN", None),
        ("\\a", "a"),
        ("\\newline", "\n"),
        ("\\space", " "),
        ("\\u00e9", "é"),
        ("\\é", "é"),
        ("\\{", "{"),
        ('"a\\n\\t\\"\\\\b"', 'a\n\t"\\b'),
        ('"two\nlines"', "two\nlines"),
        ('"\\ud83d\\ude00 \\101"', "😀 A"),
        ('#"a\\.b"', "a\\.b"),
        ("[1 [2 :x] (3 nil)]", [1, [2, "x"], [3, None]]),
        ("(1, 2,,3)", [1, 2, 3]),
        ("[1[2]:a]", [1, [2], "a"]),
        ("#{3 1 2}", [1, 2, 3]),
        ('#{"b" :a 2 [1]}', [2, "a", "b", [1]]),
        ('{:a 1, b 2 "c" 3}', {"a": 1, "b": 2, "c": 3}),
        ("{0 10, 1 5}", {"0": 10, "1": 5}),
        ("{nil 1 true 2 [1] 3}", {"null": 1, "true": 2, "[1]": 3}),
        ('#inst "2020-01-01"', "2020-01-01"),
        ("#jepsen.history.Op{:a 1}", {"a": 1}),
        ("#jepsen.independent.Tuple{:key 3 :value [1 2]}", [3, [1, 2]]),
        ("#jepsen.independent/tuple [3 4]", [3, 4]),
        ("#:db{:a 1 :b/c 2}", {"db/a": 1, "b/c": 2}),
        ('#object[java.lang.Foo 0x1a "x"]', ["java.lang.Foo", 26, "x"]),
        ("#a #b 5", 5),
        ("[1 #_2 3]", [1, 3]),
        ("[1 #_ #_ 2 3 4]", [1, 4]),
        ("[#_[1 {:a 2}]]", []),
        ("{:a #_b 1}", {"a": 1}),
        ("; first\n #_x ,[1 ; one\n 2]", [1, 2]),
    ],
)  # fmt: skip
def test_values_are_parsed(text, value):
    for behind in ("\n", " 5", "]", " #"):
        found, end = read_value((text + behind).encode())
        assert found == value
        assert type(found) is type(value)
        assert end == len(text.encode())


@pytest.mark.parametrize("text", ["", "  ,\n", "; nothing", "#_ 5 ", "#_[1 2] ; nothing"])
def test_an_empty_input_has_no_value(text):
    assert read_value(text.encode())[0] is END


@pytest.mark.parametrize(
    "text",
    ["[1}", "(1]", "{:a}", "007", "1x", "[1e999]", "1/0", "1" * 5000, "-" + "1" * 4400 + "N",
     "@x", "`x", "^a", '"\\q"', "\\foo", "\\ud800", "[#_]", "[#a]", "#=(x)", "#<x>", "[" * 501 + "]" * 501,
     "1/" + "9" * 4400]
)  # fmt: skip
def test_malformed_edn_is_an_error(text):
    with pytest.raises(EdnError):
        read_value(text.encode() + b" ")


@pytest.mark.parametrize("text", [b'"\xff"', b"[\xff]", b"\\\xff "])
def test_invalid_utf8_is_an_error(text):
    with pytest.raises(EdnError):
        read_value(text)


@pytest.mark.parametrize(
    "text",
    [
        b'{:a [1 #_2 "x\\n" \\u0041] #tag #{:b} (3) #"r" ; c\n :k/w ##Inf 1.5e3 nil #:n{x 1}}',
        '["é" :é \\é]'.encode(),
    ],
)
def test_a_truncated_value_is_detected(text):
    for size in range(1, len(text)):
        with pytest.raises(Unfinished):
            read_value(text[:size])


@pytest.mark.long
def test_an_unterminated_string_is_detected_quickly():
    with pytest.raises(Unfinished):
        read_value(b'"' + b"a\\n" * 300_000)
    with pytest.raises(Unfinished):
        read_value(b"[" + b";;;\n" * 300_000)


# Respelt as JSON, and token by token.


def respelt_values(text: bytes):
    """Return the values of the pieces that are JSON, after checking that the parser finds the same."""
    values = []
    pieces, ends = respell(text)
    for start, end, json in zip([0, *ends], ends, pieces, strict=False):
        try:
            values.append(msgspec.json.decode(json))
        except msgspec.MsgspecError, UnicodeDecodeError:
            continue
        assert repr((values[-1], end)) == repr(read_value(text, start))
    return values


def test_any_row_of_tokens_is_respelt_correctly_or_spoilt():
    tokens = [*'{}[]:;\\"#1\n   ', ":a", ":a ", "nil", '"{"', '" :"', "{}", "-0", "#_", "#jepsen.history.Op"]
    draw = random.Random(0)
    rows = ("".join(draw.choices(tokens, k=draw.randrange(6))) for _ in range(examples(5000)))
    texts = (draw.choice(["{%s}", "{:a [%s]}", "{:a %s}", "{1 [%s] :b 2}"]) % row for row in rows)
    assert sum(len(respelt_values(text.encode())) for text in texts) > examples(5000) // 10


@pytest.mark.parametrize(
    "value",
    [
        '{"a":nil}',
        '{"a":5}',
        '{"a":true}',
        '{"a":"b"}',
        "{:a:nil}",
        '["a":r ]',
        "[null]",
        '["}\n{"]',
        "[:ok:5]",
        '{"a" :ok}',
        '["nil :r , "]',
        '["#jepsen.history.Op{"]',
        '[" " "" "a:b"]',
        "[1 ,, 2]",
        "{:value {:f :value :r :w}}",
        "[nil :nilly]",
        "{0 1}5",
        "[{0 1}:r]",
        "{{0 1} 5}",
        "{-0 1}",
        "{:r{0 1}}",
        "{0 1, 0 2}",
        '{"\x01" "\x02"}',
        '{:a "{{"}',
        '[:",  "]',
        "{1.50 1}",
        "[:a#jepsen.history.Op{}]",
        '[" #jepsen.history.Op{"]',
        pytest.param("[" * 500 + "]" * 500, id="too deep"),
    ],
)
def test_text_that_resembles_json_is_parsed_correctly(value):
    plain = b"{:index 3, :time 5, :type :ok, :process 0, :f :read, :value [[:r 1 nil] {:a 1, :b [2]}]}\n"
    line = b"{:index 4, :time 5, :type :ok, :process 0, :f :read, :value %b}\n" % value.encode()
    values = respelt_values(plain + line + plain)
    assert values[0] == values[-1] == read_value(plain)[0]  # to spoil everything would be correct, too


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("{0 10, 1 -20}", {"0": 10, "1": -20}),
        ("{0 10 1 20}", {"0": 10, "1": 20}),
        ("[{-3 nil}, {4 5}]", [{"-3": None}, {"4": 5}]),
        ('[{1 2} "{3 4} :r"]', [{"1": 2}, "{3 4} :r"]),
        ('{"n1" :a, :b [1 :c 2]}, :extra {}', {"n1": "a", "b": [1, "c", 2]}),
        ("#jepsen.history.Op{:a\n  1} ; a [comment\n", {"a": 1}),
    ],
)
def test_maps_of_plain_values_are_read_fast(value, expected):
    line = b"{:index 4, :time 5, :type :ok, :process 0, :f :read, :value %b}\n" % value.encode()
    odd = b'{:value [#{1 2 3} "\\"" \\[]}\n'
    assert [each["value"] for each in respelt_values(line + odd + line)] == [expected, expected]


def fields_of(record):
    """Return a record without the fields that an ``Entry`` may lack."""
    record = msgspec.to_builtins(record)
    return {name: it for name, it in record.items() if it not in (None, -1, "")} if isinstance(record, dict) else record


def all_of(text: bytes):
    """Return the operations, the error, the warnings and the spans."""
    source = Source.of(text, "it")
    ops, spans, error = [], [], None
    try:
        for block in Edn().records(source):
            ops += map(fields_of, block.values)
            at = block.start
            for length in block.lengths.tolist():
                spans.append((at, at + length))
                at += length
    except Malformed as problem:
        error = (problem.at, problem.args[0])
    return ops, spans, error, source.warnings


def only_tokens(monkeypatch):
    monkeypatch.setattr(edn_history, "respell", lambda _: ([], []))


@pytest.mark.long
@given(edn_histories().map(str.encode))
@THOROUGH
@example(b"{:type :invoke :value [[:r 1 nil]]}\n")
def test_respelling_agrees_with_parsing_tokens(text):
    with pytest.MonkeyPatch.context() as patch:
        fast = all_of(text)
        only_tokens(patch)
        slow = all_of(text)
    assert fast[0] == slow[0]
    assert fast[2] == slow[2]
    assert fast[3] == slow[3] or fast[2] is not None
    form = Edn()
    for (start, end), op in zip(fast[1], fast[0], strict=True):
        assert fields_of(form.record(text[start:end])) == op
        assert text[start:end][form.lead(text[start:end]) :][:1] in (b"{", b"#")


def test_a_history_on_one_line_is_read_like_many_lines():
    lines = [edn_line(op).rstrip() for op in History.from_ops(random_ops(0, 200)).ops()]
    lines[150] = lines[150].replace(b":value ", b":value [{:a 1} {:b 2} {:index 3}], :was ")
    many = all_of(b"\n".join(lines))
    assert len(many[0]) == len(lines)
    for one in (b"[" + b" ".join(lines) + b"]", b"(#jepsen.history.Op" + b" #jepsen.history.Op".join(lines) + b" )\n"):
        assert all_of(one)[0] == many[0]
        assert all_of(one)[2:] == many[2:]


def test_many_different_keywords_are_parsed():
    lines = [b"{:type :invoke, :process %d, :f :f%d, :value :v%d}\n" % (at, at, at) for at in range(3000)]
    ops = all_of(b"".join(lines))[0]
    assert [op["value"] for op in ops] == [f"v{at}" for at in range(3000)]


@pytest.mark.long
@given(edn_histories().map(str.encode))
@THOROUGH
def test_the_block_size_does_not_change_the_result(text):
    with pytest.MonkeyPatch.context() as patch:
        large = all_of(text)
        patch.setattr(edn_history, "_BLOCK", 40)
        small = all_of(text)
    assert small[0] == large[0]
    assert small[2] == large[2]


# Our own, as EDN.


def test_edn_is_written_like_jepsens():
    op = Op(3, 17, 4, "ok", "txn", [["append", 9, 2], ["r", 9, [1, 2]], ["w", "x", None]], ["timeout", "1 s"], "n1")
    assert edn_line(op.replace(ext={"clock-skew": 1.5, "b": True})) == (
        b"{:index 3, :time 17, :type :ok, :process 4, :f :txn, "
        b':value [[:append 9 2] [:r 9 [1 2]] [:w "x" nil]], :error [:timeout "1 s"], :node "n1", '
        b":clock-skew 1.5, :b true}\n"
    )
    nemesis = Op(0, 0, "nemesis", "info", "start-network", {"0": 10, "-1": 5, "007": 1, "a b": [], "c": "d"})
    assert edn_line(nemesis) == (
        b"{:index 0, :time 0, :type :info, :process :nemesis, :f :start-network, "
        b':value {0 10, -1 5, "007" 1, "a b" [], :c "d"}}\n'
    )
    assert b":ext {:index 5}" in edn_line(op.replace(ext={"index": 5}))
    with pytest.raises(ValueError, match="not a JSON value"):
        edn_line(op.replace(value={1}))
    assert math.pi == Edn().record(edn_line(op.replace(value=math.pi)))["value"]
