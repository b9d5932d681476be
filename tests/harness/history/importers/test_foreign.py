"""Reading histories of other tools."""

import gzip
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import quorumquake as qq
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.history.columns import NEMESIS_CODE
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers.loading import each_op
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import RegisterEncoder, random_ops
from tests.harness.history.importers.edn_texts import edn_histories
from tests.support.properties import examples

CORPUS = Path(__file__).resolve().parents[3] / "corpus"
FORMATS = CORPUS / "formats"
FILES = sorted(path for path in CORPUS.rglob("*") if path.suffix in {".edn", ".log", ".txt"})
FILES = [path for path in FILES if path.parent.name != "verdicts"]  # not all of these have a line for each entry
SMALL = [path for path in FILES if "elle-verdicts" not in path.parts]


def load(text: str | bytes, encoder=None) -> History:
    return History.load(Source.of(text.encode() if isinstance(text, str) else text, "it"), encoder)


def refuses(text: str | bytes, *words: str) -> None:
    with pytest.raises(UsageError) as caught:
        load(text)
    said = str(caught.value)
    assert said.isprintable()
    assert all(word in said for word in words), said


# The corpus.


@pytest.mark.parametrize("path", SMALL, ids=lambda path: path.name)
def test_each_format_of_the_corpus_is_read(path):
    history = History.load(path)
    lines = [line for line in path.read_text().splitlines() if line and not line.startswith(";")]
    assert history.n == len(lines)
    assert history.warnings == []
    ops = list(history.ops())
    assert ops == [history.op(index) for index in range(history.n)]
    for op, line in zip(ops, lines, strict=True):
        assert f":{op.type}" in line
        assert f":{op.f}" in line or path.name == "no-processes.edn"


@pytest.mark.parametrize("path", [FORMATS / "write-skew.edn", FORMATS / "register.log"])
def test_the_first_operations_can_be_read_alone(path):
    source = Source.open(path)
    assert [op.value for op in each_op(source)] == [op.value for op in History.load(path).ops()]
    assert len(list(each_op(source))) == History.load(source).n
    with pytest.raises(UsageError, match="line 1"):
        next(each_op(Source.of(b"{:a 1]", "it")))


def test_a_text_log_has_values_and_timeouts():
    ops = list(History.load(FORMATS / "register.log").ops())
    assert [(op.process, op.type, op.f, op.value, op.error) for op in ops if op.type != "invoke"] == [
        (0, "ok", "read", None, None),
        (1, "ok", "write", 10, None),
        (0, "ok", "cas", [10, 20], None),
        (1, "fail", "cas", [10, 30], None),
        (0, "info", "write", None, "timed-out"),
        (1, "info", "cas", None, "timed-out"),
        (2, "fail", "read", "timed-out", None),
        (3, "ok", "read", 40, None),
    ]
    assert [op.value for op in ops if op.type == "invoke"] == [None, 10, [10, 20], [10, 30], 40, [50, 60], None, None]


def test_text_logs_may_contain_errors_and_nemesis_operations():
    history = load(
        "INFO  jepsen.util - 0\t:invoke\t:cas\t[1 2]\n"
        'INFO  jepsen.util - :nemesis\t:info\t:start\t"cut"\n'
        "INFO  jepsen.util - 0\t:fail\t:cas\t[1 2]\t[:refused 5]\n"
    )
    assert list(history.ops())[1:] == [
        Op(1, 0, NEMESIS, "info", "start", "cut"),
        Op(2, 0, 0, "fail", "cas", [1, 2], ["refused", 5]),
    ]


@pytest.mark.parametrize("absent", ["", ":index nil, :time nil, ", ":index -1, :time -1, "])
def test_indices_and_times_are_optional(absent):
    history = load(f"{{{absent}:type :invoke, :process 0, :f :read, :value nil}}\n")
    assert list(history.ops()) == [Op(0, 0, 0, "invoke", "read", None)]


def test_kv_values_have_their_key():
    ops = list(History.load(FORMATS / "kv-ok.txt").ops())
    assert [(op.process, op.type, op.f, op.value) for op in ops[:5]] == [
        (0, "invoke", "put", ["fruit", "fig"]),
        (1, "invoke", "get", ["tree", None]),
        (0, "ok", "put", ["fruit", "fig"]),
        (1, "ok", "get", ["tree", ""]),
        (0, "invoke", "append", ["fruit", ", plum"]),
    ]


def test_histories_may_have_gaps_and_no_processes():
    bare = History.load(FORMATS / "no-processes.edn")
    assert bare.pair.tolist() == [1, 0, 3, 2, 5, 4]
    assert bare.process.tolist() == [0, 0, 1, 1, 2, 2]
    assert bare.f_names == ["txn"]
    gaps = History.load(FORMATS / "write-skew.edn")
    assert gaps.op(3) == Op(3, 0, 1, "ok", "txn", [["r", 1, [10]], ["append", 2, 21]], ext={"index": 17})


# What may be missing or different.

INVOKE = "{:type :invoke, :process 0, :f :read, :value nil}\n"
OK = "{:type :ok, :process 0, :f :read, :value 5}\n"


@pytest.mark.parametrize(
    "text",
    [
        INVOKE + OK,
        f"[{INVOKE}{OK}]",
        f"({INVOKE}{OK})\n\n; the end\n",
        f"[{INVOKE}{OK}]".replace("\n", " "),
        f"[{INVOKE}{OK}]".replace("\n", " ").replace("{", "#jepsen.history.Op{"),
        f"; a comment\n\n{INVOKE}; another\n\n;{{:type :ok}}\n{OK}\n",
        (INVOKE + OK).replace("\n", ""),
        (INVOKE + OK).replace("\n", " "),
        (INVOKE + OK).replace(", ", "\n ,"),
        (INVOKE + OK).replace("{", "#jepsen.history.Op{"),
        (INVOKE + OK).replace("{", "{:index -1 :time -1 "),
        f"#_{INVOKE}{INVOKE}#_\n{INVOKE}{OK}",
        INVOKE + OK.replace("\n", ""),
        (INVOKE + OK).replace("\n", "\r\n"),
        "INFO  jepsen.util - 0\t:invoke\t:read\tnil\nINFO  jepsen.util - 0\t:ok\t:read\t5\n",
        "INFO  jepsen.util - 0   :invoke :read   nil\r\nINFO  jepsen.util - 0   :ok     :read   5",
    ],
)
def test_the_layout_does_not_matter(text, tmp_path):
    packed = tmp_path / "packed"
    packed.write_bytes(gzip.compress(text.encode()))
    history = History.load(packed)
    assert list(history.ops()) == [Op(0, 0, 0, "invoke", "read"), Op(1, 0, 0, "ok", "read", 5)]
    assert history.op(1).value == 5
    assert history.pair.tolist() == [1, 0]
    assert history.warnings == []


def test_decreasing_times_are_corrected_in_columns():
    text = "".join(
        f"{{:index {index} :time {time} :type {kind} :process 0 :f :read :value nil}}\n"
        for index, (time, kind) in enumerate([(5, ":invoke"), (9, ":ok"), (7, ":invoke"), (8, ":ok")])
    )
    history = load(text)
    assert history.time.tolist() == [5, 9, 9, 9]
    assert [op.time for op in history.ops()] == [5, 9, 7, 8]


def test_nemesis_operations_may_have_any_form():
    text = "".join(
        f"{{:type {kind} :process {process} :f {f} :value {value}}}\n"
        for kind, process, f, value in [
            (":info", ":nemesis", ":start", "nil"),
            (":info", ":nemesis", ":start", '{"n1" #{:n2 :n1}}'),
            (":info", ":nemesis", ":stop", "nil"),
            (":invoke", "0", ":read", "nil"),
            (":invoke", ":checker", ":look", "nil"),
            (":info", ":nemesis", ":start", "nil"),
            (":ok", ":checker", ":look", "[1]"),
            (":ok", "0", ":read", "1"),
        ]
    )
    history = load(text)
    assert history.pair.tolist() == [1, 0, -1, 7, 6, -1, 4, 3]
    assert history.process.tolist() == [NEMESIS_CODE] * 3 + [0] + [NEMESIS_CODE] * 3 + [0]
    assert [op.type for op in history.nemesis_ops()] == ["info"] * 6
    assert history.op(1).value == {"n1": ["n1", "n2"]}
    assert history.op(4) == Op(4, 0, NEMESIS, "info", "look", ext={"process": "checker"})


@pytest.mark.long
def test_a_line_with_all_operations_may_exceed_the_limit_for_one(tmp_path):
    one = '{:type :invoke, :process %d, :f :write, :value "' + "x" * (1 << 20) + '"} '
    path = tmp_path / "long.edn"
    path.write_text("[" + "".join(one % process for process in range(17)) + "]")
    assert path.stat().st_size > LINE_LIMIT
    assert History.load(path).n == 17
    packed = tmp_path / "long.gz"
    packed.write_bytes(gzip.compress(path.read_bytes(), 1))
    assert History.load(packed).n == 17


# What is forgiven.


@pytest.mark.long
def test_an_incomplete_last_line_is_a_warning():
    text = "".join(
        f'{{:index {index}, :time {index}, :type :invoke, :process {index}, :f :write, :value ["a\\n" :b {index}]}}\n'
        for index in range(2)
    )
    whole = list(load(text).ops())
    for opening in ("", "["):
        for size in range(1, len(text)):
            cut = text[:size]
            expected = cut.count("}")
            if not expected:
                with pytest.raises(UsageError, match="has no operations"):
                    load(opening + cut)
                continue
            history = load(opening + cut)
            assert list(history.ops()) == whole[:expected]
            torn = not cut.rstrip().endswith("}")
            assert any("incomplete" in warning for warning in history.warnings) == torn
            assert any("closing bracket" in warning for warning in history.warnings) == (not torn and opening == "[")


def test_an_incomplete_last_line_of_a_log_is_a_warning():
    text = (FORMATS / "register.log").read_bytes()
    assert "incomplete" in load(text[:-20]).warnings[0]


# What is not.


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (INVOKE + "{:a 1}\n", ["line 2", "not an operation: it has no type"]),
        (INVOKE + "5\n", ["line 2", "not an operation", "map"]),
        (INVOKE + OK.replace("5", "[1 2}"), ["line 2", "not EDN", "]"]),
        (INVOKE + OK.replace("5", "@x"), ["line 2", "not EDN", "@"]),
        (INVOKE + OK.replace(":f", ":time 9223372036854775808 :f"), ["line 2", "time"]),
        (INVOKE + OK.replace(":process 0", ":process 9223372036854775808"), ["line 2", "process"]),
        (INVOKE + OK.replace(":process 0", ":process -1"), ["line 2", "process"]),
        (INVOKE + OK.replace(":process 0", ":process 1.5"), ["line 2", "its process is a fraction, not an integer"]),
        (INVOKE + OK.replace(":process 0", ":process [1]"), ["line 2", "process"]),
        (INVOKE + OK.replace(":ok", ":maybe"), ["line 2", "its type is 'maybe', none of invoke, ok, fail, info"]),
        (INVOKE + OK.replace(":f :read", ":f nil"), ["line 2", "it has no f"]),
        (INVOKE + OK.replace(":f", ":index 5.5 :f"), ["line 2", "index"]),
        (INVOKE + OK.replace(":f", ":index -7 :f"), ["line 2", "index"]),
        (INVOKE + OK.replace(":f", ":time -7 :f"), ["line 2", "time"]),
        (INVOKE.replace(":f", ":index 3 :f") + "; it\n" + OK.replace(":f", ":index 3 :f"), ["line 3", "index", "3"]),
        (INVOKE.replace(":f", ":index 3 :f") + OK.replace(":f", ":index 2 :f"), ["line 2", "index", "2"]),
        (INVOKE + OK + OK, ["line 3", "never invoked"]),
        ("\n; x\n" + INVOKE + "\n" + INVOKE, ["line 5", "open"]),
        (INVOKE + OK.replace("read", "write"), ["line 2", "another name"]),
        ("{:type :invoke :value [[:r 1 2]]}\n" * 2, ["line 2", "alternate, so it should be a completion"]),
        (INVOKE + "{:type :ok, :value [\n" + OK + OK, ["line 2", "does not end"]),
        (INVOKE + "]", ["line 2", "closes nothing"]),
        (f"[{INVOKE}] {OK}", ["line 2", "follows"]),
        (f"[{INVOKE}) {OK}", ["line 2", "closes nothing"]),
        (INVOKE + OK.replace("5", "[" * 600 + "]" * 600), ["line 2", "nested"]),
        (INVOKE + OK.replace("5", '"\\q"'), ["line 2", "string"]),
        (INVOKE.encode() + OK.encode().replace(b"5", b'"\xff"'), ["line 2", "UTF-8"]),
        ("INFO jepsen.util - 0\t:invoke\t:read\tnil\nfoo\n", ["line 2", "Jepsen's log"]),
        ("INFO jepsen.util - 0\t:invoke\t:read\tnil\nINFO jepsen.util - 0\t:ok\t:read\t5]\n", ["line 2"]),
        ("INFO jepsen.util - 0\t:invoke\t:read\tnil\nINFO jepsen.util - 0\t:ok\t:read\t[5\n", ["line 2"]),
        ("INFO jepsen.util - 0\t:invoke\t:read\tnil\nINFO jepsen.util - x\t:ok\t:read\t[5\n", ["line 2"]),
        ("INFO jepsen.util - 0\t:invoke\t:read\tnil 5 6\n", ["line 1", "one value"]),
        ("INFO jepsen.util - 0\t:invoke\t:read\t;\n", ["line 1", "one value"]),
        ("# a readme\n", ["line 1", "JSON"]),
        ("0\t:invoke\t:read\tnil\n0\t:ok\n", ["line 2", "PROCESS, :type, :f and a value"]),
        ("JEPSEN\0\1", ["line 1", "history.edn"]),
        ("\n\nindex,type\n", ["line 3", "nor another known format"]),
        ("[]", []),
    ],
)  # fmt: skip
def test_a_malformed_history_is_an_error_with_the_line(text, words):
    if text == "[]":
        with pytest.raises(UsageError, match="no operations"):
            load(text)
        return
    refuses(text, *words)


def test_numbers_beyond_64_bits_are_errors():
    text = "{:type :invoke, :process 0, :f :write, :value [1]}\n{:type :ok, :process 0, :f :write, :value [1 %d]}\n"
    assert load(text % (2**63 - 1), RegisterEncoder()).rows["number"].tolist() == [2**63 - 1]
    for number in (2**63, -(2**63) - 1, 10**50):
        with pytest.raises(UsageError, match="line 2: a number is beyond 64 bits"):
            load(text % number, RegisterEncoder())


def test_errors_in_long_files_name_the_line():
    lines = [edn_line(op) for op in History.from_ops(random_ops(0, 300)).ops()]
    lines[200] = lines[200].replace(b":index 200", b":index 199")
    refuses(b"".join(lines), "line 201: the index is 199 where one above 199 should be")
    refuses(b"; why\n" * 1000 + b"".join(lines), "line 1201: the index is 199")


@pytest.mark.long
def test_an_operation_of_a_gigabyte_is_not_read(tmp_path):
    path = tmp_path / "long.edn"
    path.write_bytes(b'{:type :invoke, :value "')
    with path.open("r+b") as file:
        file.truncate(1 << 30)
    with pytest.raises(UsageError, match="line 1: an operation is longer than 16 MiB"):
        History.load(path)


# Whatever comes.

STRANGE = st.binary(max_size=60) | st.sampled_from([
    b"{",
    b"}",
    b"[",
    b'"',
    b"\n",
    b":",
    b"#",
    b"\\",
    b"1e999",
    b";",
    b"-",
])


@pytest.mark.long
@given(edn_histories().map(str.encode) | st.sampled_from([path.read_bytes() for path in SMALL]), st.data())
@settings(derandomize=True, deadline=None, max_examples=examples(150))
def test_any_input_is_a_history_or_one_clear_error(text, data):
    for _ in range(data.draw(st.integers(0, 3))):
        at = data.draw(st.integers(0, len(text)))
        text = text[:at] + data.draw(STRANGE) + text[at + data.draw(st.integers(0, 4)) :]
    try:
        history = load(text)
    except UsageError as error:
        said = str(error)
    else:
        said = "a history"
        ops = list(history.ops())
        assert len(ops) == history.n
        assert [op.index for op in ops] == list(range(history.n))
    assert said.isprintable()
    assert len(said) < 400


def test_halves_of_characters_in_edn_stay_different():
    history = load('{:type :invoke, :f :add, :value ["\\ud83d\\ude00" "\\ud83d" "\\ud83e"], :process 0}\n')
    assert history.op(0).value == ["\N{GRINNING FACE}", "\\ud83d", "\\ud83e"]
    assert "halves of characters as codes" in history.reading.assumed


def test_keywords_in_another_encoding_are_an_error():
    refuses(
        "{:type :invoke, :f :read, :value {:Zoë 5}, :process 0}\n".encode("latin-1"), "line 1", "save the file as UTF-8"
    )


@pytest.mark.parametrize("process", [":process", ":client"])  # the second needs a translation
@pytest.mark.parametrize(("read", "valid"), [("[1]", True), ("[2]", False)])
def test_a_read_that_is_invoked_without_nil_is_one_with_nil(tmp_path, process, read, valid):
    (file := tmp_path / "history.edn").write_text(
        f"{{{process} 0, :type :invoke, :f :txn, :value [[:r 7] [:append 7 1]]}}\n"
        f"{{{process} 0, :type :ok, :f :txn, :value [[:r 7 nil] [:append 7 1]]}}\n"
        f"{{{process} 1, :type :invoke, :f :txn, :value [[:r 7]]}}\n"
        f"{{{process} 1, :type :ok, :f :txn, :value [[:r 7 {read}]]}}\n"
        f"{{{process} 1, :type :invoke, :f :txn, :value [[:r 7]]}}\n"
        f"{{{process} 1, :type :fail, :f :txn, :value [[:r 7]]}}\n"
    )
    assert qq.judge_file(file)[0].valid is valid


def test_a_history_that_is_loaded_as_it_is_keeps_a_read_without_nil():
    history = load("{:process 0, :type :invoke, :f :txn, :value [[:r 7]]}")
    assert [op.value for op in history.ops()] == [[["r", 7]]]
