"""Converting histories to other formats."""

import gzip
import json
import subprocess
import sys
import tempfile
from pathlib import Path

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

import quorumquake
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import RegisterEncoder, assert_same, random_ops
from tests.harness.history.importers.edn_texts import json_ops
from tests.support.properties import examples

FORMATS = Path(__file__).resolve().parents[3] / "corpus" / "formats"


def lines(ops) -> bytes:
    return b"".join(msgspec.json.encode(op.replace(index=index)) + b"\n" for index, op in enumerate(ops))


def test_converting_to_edn_and_back_gives_the_same_bytes(tmp_path):
    first, middle, last = tmp_path / "a.jsonl", tmp_path / "b.edn.gz", tmp_path / "c.jsonl.gz"
    first.write_bytes(lines(random_ops(1, 200)))
    convert(Source.open(first), str(middle))
    convert(Source.open(middle), str(last))
    assert gzip.decompress(last.read_bytes()) == first.read_bytes()
    assert gzip.decompress(middle.read_bytes()).startswith(b"{:index 0, :time ")
    assert_same(History.load(middle, RegisterEncoder()), History.load(first, RegisterEncoder()))


@pytest.mark.long
@given(json_ops())
@example([Op(0, 0, 0, "ok", "", ext={"value": None, "": None})])
@settings(derandomize=True, deadline=None, max_examples=examples(50))
def test_any_operation_survives_both_conversions(ops):
    with tempfile.TemporaryDirectory() as name:
        middle, last = f"{name}/a.edn", f"{name}/b.jsonl"
        convert(Source.of(lines(ops), "it"), middle)
        convert(Source.open(Path(middle)), last)
        assert Path(last).read_bytes() == lines(ops)


@pytest.mark.parametrize("name", ["write-skew.edn", "no-processes.edn", "kv-bad.txt", "register.log"])
def test_foreign_histories_are_converted_to_json_lines(tmp_path, name):
    source = FORMATS / name
    convert(Source.open(source), str(tmp_path / "a.jsonl"))
    assert list(History.load(tmp_path / "a.jsonl").ops()) == list(History.load(source).ops())


def test_decreasing_times_are_kept(tmp_path):
    text = b"{:type :invoke :process 0 :f :a :time 5}\n{:type :ok :process 0 :f :a :time 3}\n"
    convert(Source.of(text, "it"), str(tmp_path / "a.jsonl"))
    assert [op.time for op in History.load(tmp_path / "a.jsonl").ops()] == [5, 3]


@pytest.mark.parametrize("name", ["a", "a.json", "a.gz", "a.edn.bz2", "edn", ".edn"])
def test_the_suffix_selects_the_format(tmp_path, name):
    with pytest.raises(UsageError, match=r"\.jsonl, \.jsonl\.gz, \.edn, \.edn\.gz"):
        convert(Source.of(lines(random_ops(1, 5)), "it"), str(tmp_path / name))
    assert list(tmp_path.iterdir()) == []


@pytest.mark.long
def test_files_are_never_overwritten_or_incomplete(tmp_path):
    there = tmp_path / "there.edn"
    there.write_text("mine")
    with pytest.raises(UsageError, match="exists already"):
        convert(Source.of(lines(random_ops(1, 5)), "it"), str(there))
    assert there.read_text() == "mine"
    with pytest.raises(UsageError, match="No such file"):
        convert(Source.of(lines(random_ops(1, 5)), "it"), str(tmp_path / "none" / "a.edn"))
    there.unlink()
    for content, words in ((lines(random_ops(1, 5000))[:-30] + b"}\n", "not JSON"), (b"", "no operations")):
        for name in ("a.edn", "a.jsonl.gz"):
            with pytest.raises(UsageError, match=words):
                convert(Source.of(content, "it"), str(tmp_path / name))
            assert list(tmp_path.iterdir()) == []


def test_long_integers_survive_in_edn(tmp_path):
    convert(Source.of(lines([Op(0, 0, 0, "invoke", "f", {"a": 2**63})]), "it"), str(tmp_path / "a.edn"))
    assert History.load(tmp_path / "a.edn").op(0).value == {"a": 2**63}


def test_the_command_converts_a_history(tmp_path, capsysbinary):
    (tmp_path / "history.jsonl").write_bytes(lines(random_ops(1, 50)) + b'{"index":')
    assert invoke(["convert", str(tmp_path), str(tmp_path / "a.edn")]) == ExitCode.VALID
    out, err = capsysbinary.readouterr()
    assert (out, b"incomplete" in err) == (b"", True)
    assert invoke(["convert", str(tmp_path / "a.edn"), "-"]) == ExitCode.VALID
    assert capsysbinary.readouterr() == (lines(random_ops(1, 50)), b"")


def test_the_command_lists_how_it_has_read_the_file(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("a.csv").write_text("process,operation,value,start,end,colour\n1,write,1,1,2,red\n2,read,1,3,4,blue\n")
    assert invoke(["convert", "a.csv", "a.jsonl"]) == ExitCode.VALID
    listed = " ".join(capsys.readouterr().err.split()).partition("a.csv was read: ")[2]
    assert "without the column 'colour'" in listed.split("; ")


@pytest.mark.long
def test_memory_does_not_grow_with_the_history(tmp_path):
    op = Op(0, 0, 0, "invoke", "write", ["x" * 3000])
    with (tmp_path / "a.jsonl").open("wb") as file:
        for index in range(23_000):
            file.write(msgspec.json.encode(op.replace(index=index)) + b"\n")
    program = (
        "import resource, sys; from pathlib import Path; from quorumquake.harness.history.source import Source;"
        "from quorumquake.harness.history.convert import convert;"
        "before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss;"
        "convert(Source.open(Path(sys.argv[1])), sys.argv[2]);"
        "print(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before)"
    )
    arguments = [sys.executable, "-c", program, tmp_path / "a.jsonl", tmp_path / "b.edn"]
    done = subprocess.run(arguments, capture_output=True, text=True, check=True)
    assert (tmp_path / "b.edn").stat().st_size > 64 << 20
    assert int(done.stdout) < 40_000  # KiB


# Every kind that ``check`` knows, as process, type, f and value.
KINDS = {
    "list-append": [(0, "txn", [["append", 1, 1], ["r", "x", None]], [["append", 1, 1], ["r", "x", [1, 2]]])],
    "rw-register": [(0, "txn", [["w", 1, "a"], ["r", 2, None]], [["w", 1, "a"], ["r", 2, 1.5]])],
    "bank-totals": [(0, "transfer", {"from": "Zoë", "to": 1, "amount": 5}, None), (1, "read", None, {"Zoë": 1})],
    "register": [(0, "write", ["x", 3], ["x", 3]), (1, "cas", ["x", [3, 4]], None), (0, "read", ["x", None], ["x", 4])],
    "kv": [(0, "put", ["x", 'a\n"\\'], None), (1, "get", ["x", None], ["x", None])],
    "set": [(0, "add", "\N{GRINNING FACE}", None), (1, "read", None, ["\N{GRINNING FACE}", True])],
    "queue": [(0, "enqueue", 1, None), (1, "dequeue", None, 1), (1, "drain", None, [])],
    "timestamps": [(0, "timestamp", None, 2**62)],
    "counter": [(0, "add", -5, None), (1, "read", None, 2**53 + 1)],
    "lock": [(0, "acquire", None, None), (0, "release", None, None), (1, "acquire", ["x", None], None)],
    "bank": [
        (0, "transfer", {"id": 1, "from": 0, "to": 1, "amount": 5}, {"id": 1, "ts": 9, "read": [[0, 10, 0, 0, -1]]}),
        (1, "read", {"id": 2, "via": "scan"}, {"id": 2, "ts": 2**62, "read": [], "corrupt": [["a", "ff"]]}),
    ],
}  # fmt: skip
# Which keys the file has, and which entries.
SHAPES = {
    "whole": lambda entries: entries,
    "without index and time": lambda entries: [
        {key: each[key] for key in ("process", "type", "f", "value")} for each in entries
    ],
    "other indices": lambda entries: [{**each, "index": 7 * each["index"] + 3} for each in entries],
    "completions": lambda entries: [each for each in entries if each["type"] != "invoke"],
    "another key": lambda entries: [{**each, "node": "n1", "thread": [each["process"]]} for each in entries],
}


def seen(file: Path) -> tuple:
    """What a checker or a user sees of a history."""
    history = History.load(file)
    columns = history.process, history.type, history.pair, history.time
    numbers = [history.number(at) for at in range(history.n)]
    return list(history.ops()), numbers, [column.tolist() for column in columns], history.implied.tolist()


@pytest.mark.long
@pytest.mark.parametrize("kind", quorumquake.KINDS)
@given(data=st.data())
@settings(derandomize=True, deadline=None, max_examples=examples(12))
def test_a_converted_history_is_the_same(kind, data):
    entries = []
    for process, f, asked, result in data.draw(st.lists(st.sampled_from(KINDS[kind]), min_size=1, max_size=6)):
        outcome = data.draw(st.sampled_from(["ok", "ok", "fail", "info"]))
        for type_, value in (("invoke", asked), (outcome, asked if result is None else result)):
            entries.append({"index": len(entries), "time": 5 * len(entries), "process": process, "type": type_})
            entries[-1] |= {"f": f, "value": value}
    entries = SHAPES[data.draw(st.sampled_from(sorted(SHAPES)))](entries)
    with tempfile.TemporaryDirectory() as name:
        first = Path(name, "first")
        first.write_text(data.draw(st.sampled_from(["{}", "\ufeff\n{}"])).format(json.dumps(entries)))
        before = first
        for target in data.draw(st.permutations(["a.jsonl", "b.edn", "c.jsonl.gz"])):
            after = Path(name, target)
            convert(Source.open(before), str(after))
            before = after
            assert seen(before) == seen(first)
