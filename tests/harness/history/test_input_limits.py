"""Input at a limit of docs/verdicts.md#limits-on-input opens, and input beyond it is refused with the cause."""

import json
import tomllib
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.config.given_options import docker_options, read_file, run_fields
from quorumquake.harness.config.toml_file import parse_toml, read_toml
from quorumquake.harness.core import input_limits as limits
from quorumquake.harness.core.errors import UsageError, describe
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.gate.command import read_gate
from quorumquake.harness.history import nesting
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers.edn_spelling import respell
from quorumquake.harness.history.recorder import MemoryRecorder
from quorumquake.harness.history.run_folder import RunFolder, open_entries
from quorumquake.harness.history.source import Source
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.stored.exits import read_exits
from quorumquake.workloads.parts.http_mapping import read_mapping
from tests.support.properties import examples

LIMITS = [each for each in vars(limits).values() if isinstance(each, limits.InputLimit)]


@pytest.fixture(autouse=True)
def _default_limits(monkeypatch):
    for limit in LIMITS:
        if limit.variable:
            monkeypatch.delenv(limit.variable, raising=False)


def load(text: str) -> History:
    return History.load(Source.of(text.encode(), "file"))


@pytest.mark.parametrize("value", ["0", "-1", "64M", "1e3", "9" * 5000], ids=lambda value: value[:5])
def test_a_wrong_variable_is_refused(monkeypatch, value):
    monkeypatch.setenv("QUORUMQUAKE_MAX_TOML_TABLES", value)
    with pytest.raises(UsageError, match=r"QUORUMQUAKE_MAX_TOML_TABLES is .{,40}, and must be a whole number"):
        parse_toml("", "file")


def test_a_message_does_not_quote_a_huge_value():
    url = f"mysql://me:{'secret' * 10_000}@host"
    assert describe(UsageError(f"file: it is {url}, not a number"))[0] == "file: it is ... not a number"


# TOML.

TOML = {
    "key": (lambda n: "a" + ".a" * (n - 1) + " = 1", 20, "a key has more than 20 parts"),
    "quoted key": (lambda n: "'#'" + ' . "]"' * (n - 1) + " = 1", 20, "a key has more than 20 parts"),
    "header": (lambda n: "[[1" + ".1" * (n - 1) + "]]", 20, "a key has more than 20 parts"),
    "inline key": (lambda n: "x = { a" + ".a" * (n - 1) + " = 1 }", 20, "a key has more than 20 parts"),
    "arrays": (lambda n: "x = " + "[" * n + "]" * n, 20, "arrays and tables are nested more deeply than 20 levels"),
    "tables": (lambda n: "x = " + "{a=" * n + "1" + "}" * n, 20, "arrays and tables are nested more deeply"),
    "number": (lambda n: "x = 0x" + "f" * (n - 2), 1000, "a key or a number is longer than 1,000 characters"),
}


@pytest.mark.parametrize("name", TOML)
def test_toml_at_and_beyond_a_limit(name):
    make, most, cause = TOML[name]
    assert parse_toml(f"# it's\n{make(most)}", "file") == tomllib.loads(make(most))
    with pytest.raises(UsageError, match=f"file: line 2: {cause}"):
        parse_toml(f"# it's\n{make(most + 1)}", "file")


@settings(max_examples=examples(80), deadline=None)
@given(
    st.sampled_from(['"', "'", '"""', "'''"]),
    st.lists(st.sampled_from(['"', "'", "\\\\", '\\"', "\n", "#", ".a" * 25, "[" * 25, "]", "x" * 1001]), max_size=4),
)
def test_strings_in_toml_neither_count_nor_hide_a_key(quote, pieces):
    text = f"x = {quote}{''.join(pieces)}{quote}\n"
    try:
        content = tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        return
    assert parse_toml(text, "file") == content
    with pytest.raises(UsageError, match="more than 20 parts"):
        parse_toml(text + "a." * 20 + "a = 1", "file")


def test_the_number_of_tables_can_be_set(monkeypatch):
    monkeypatch.setenv("QUORUMQUAKE_MAX_TOML_TABLES", "4")
    text = "[a]\nb.c.d = []\n"
    assert parse_toml(text, "file")
    with pytest.raises(UsageError, match="line 3: the file has more than 4 tables and arrays; set QUORUMQUAKE_MAX"):
        parse_toml(text + "e = {}", "file")


def mapping_of(path):
    fields = run_fields({"mapping": str(path), "target": "http://127.0.0.1:1"}, {})
    return read_mapping(fields["workload_options"]["mapping"])


@pytest.mark.parametrize(
    "read",
    [lambda path: read_file(path, path.parent), read_gate, read_known, mapping_of, lambda p: read_scenario(p, {})],
    ids=["config", "gate", "known", "mapping", "scenario"],
)
def test_every_reader_of_toml_has_the_limits(tmp_path, read):
    path = tmp_path / "file.toml"
    path.write_text("a." * 2000 + "a = 1")
    with pytest.raises(UsageError, match="more than 20 parts"):
        read(path)
    with path.open("r+b") as file:
        file.truncate(limits.TOML_SIZE.most + 1)
    with pytest.raises(UsageError, match="is larger than 16 MiB; set QUORUMQUAKE_MAX_TOML_MIB"):
        read(path)


def test_the_json_in_a_scenario(tmp_path):
    path = tmp_path / "scenario.toml"
    operation = f'{{ at = "1s", client = 0, do = "read", value = "{"[" * 5000}" }}'
    path.write_text(f'scenario = 1\nworkload = "bank"\nseed = 1\nfaults = []\noperations = [{operation}]')
    with pytest.raises(UsageError, match="operation 1: value: it is nested more deeply than 500 levels"):
        read_scenario(path, {})


def test_the_size_of_toml_can_be_set_and_holds_for_devices_and_servers(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORUMQUAKE_MAX_TOML_MIB", "1")
    path = tmp_path / "file.toml"
    path.write_bytes(b"#" * 2**20)
    options = docker_options({"kv-config": str(path)})
    assert config_of(options, "tikv") == path.read_bytes()
    path.write_bytes(b"#" * (2**20 + 1))
    for read in (lambda: config_of(options, "tikv"), lambda: read_toml(Path("/dev/zero"))):
        with pytest.raises(UsageError, match="is larger than 1 MiB"):
            read()


# Histories.

JSON = '{"index":0,"time":0,"process":0,"type":"invoke","f":"write","value":%s}\n'
EDN = "{:process 0 :type :invoke :f :write :value %s}\n"
FORMS = {"lines": JSON, "array": f"[{JSON[:-1]}]", "edn": EDN}


@pytest.mark.parametrize("form", FORMS)
def test_nesting_at_and_beyond_the_limit(form):
    assert load(FORMS[form] % ("[" * 499 + '"[["' + "]" * 499)).n == 1
    for depth in (500, 100_000):
        with pytest.raises(UsageError, match="line 1: it is nested more deeply than 500 levels"):
            load(FORMS[form] % ("[" * depth + "]" * depth))


def test_nesting_in_a_run_folder(tmp_path):
    (tmp_path / "spec.json").write_text("{}")
    (tmp_path / "history.jsonl").write_text(JSON % ("[" * 500 + "]" * 500))
    with pytest.raises(UsageError, match="line 1: it is nested more deeply than 500 levels"):
        History.load(tmp_path)


def test_half_a_character_in_the_deepest_value():
    assert load(JSON % ("[" * 499 + '"\\ud800"' + "]" * 499)).n == 1


@pytest.mark.parametrize("form", FORMS)
def test_digits_at_and_beyond_the_limit(form):
    assert load(FORMS[form] % ("9" * 4300)).n == 1
    with pytest.raises(UsageError, match="a number has more than 4,300 digits"):
        load(FORMS[form] % ("9" * 4301))


def test_keys_and_tags_of_edn():
    assert load(EDN % ("{" * 5 + "1 1" + "} 1" * 4 + "}")).n == 1
    with pytest.raises(UsageError, match="maps are the keys of maps in more than 4 levels"):
        load(EDN % ("{" * 6 + "1 1" + "} 1" * 5 + "}"))
    with pytest.raises(UsageError, match="a tag is longer than 1,000 characters"):
        load(EDN % f"#:{'a' * 1000}{{:b 1}}")


@pytest.mark.parametrize("inside", ['"}"', r'"\"}"', r'"\\" ["}"]', r"\} \" \;", '; } "\n', '"" ";"', "#{(1)}"])
def test_the_end_of_a_collection_is_found_without_parsing(inside):
    assert respell(f"; (\n[{inside}] [".encode())[1]
    assert not respell(f"; )\n[{inside} ".encode())[1]


TEXTS = st.text('[]{}"\\', max_size=4)


def depth_of(value) -> int:
    return 1 + max(map(depth_of, value), default=0) if isinstance(value, list) else 0


@settings(max_examples=examples(30), deadline=None)
@given(st.lists(TEXTS | st.lists(TEXTS | st.lists(TEXTS, max_size=2), max_size=2), max_size=3), st.integers(1, 9))
def test_depth_and_ends_do_not_depend_on_the_blocks(value, block):
    text = json.dumps(value).encode()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(nesting, "_BLOCK", block)
        patch.setattr(nesting, "_SHORT", 0)
        assert nesting.is_too_deep(text, depth_of(value) - 1)
        assert not nesting.is_too_deep(text, depth_of(value))
        assert nesting.find_values(b" " + text + b"[") == ([1], [len(text) + 1])


def test_what_cannot_be_read_is_not_written(tmp_path, monkeypatch):
    deep = "[" * 499 + "]" * 499
    with pytest.raises(ValueError, match="nested more deeply"):
        MemoryRecorder().record(Op(0, 0, 0, INVOKE, "write", [json.loads(deep)]))
    with pytest.raises(UsageError, match="nested more deeply"):  # it moves into ``ext``
        convert(Source.of((JSON % f'1,"own":{deep}').encode(), "file"), str(tmp_path / "deep.jsonl"))
    monkeypatch.setattr(limits.LINE, "default", 1)
    with pytest.raises(UsageError, match=r"cannot write operation 0 .* longer than 1 MiB"):
        convert(Source.of((JSON % ('"' + "\x7f" * 200_000 + '"')).encode(), "file"), str(tmp_path / "long.edn"))
    assert not list(tmp_path.iterdir())


# Spreadsheets.

HEADER, ROW = "process,operation,value,start,end", "1,write,1,1,2"
SHEETS = {
    "columns": (lambda n: HEADER + ",x" * (n - 5) + "," * 3000 + f"\n{ROW}\n", 2000, "more than 2,000 columns"),
    "name": (lambda n: f"{HEADER},{'x' * n}\n{ROW}\n", 1000, "the name of column 6 is longer than 1,000 characters"),
    "process": (lambda n: f"{HEADER}\n{'p' * n},write,1,1,2\n", 1000, "row 2, column 'process': the cell is longer"),
    "nesting": (lambda n: f"{HEADER}\n1,write,{'[' * n + ']' * n},1,2\n", 499, "nested more deeply than 500 levels"),
    "lines": (lambda n: f"{HEADER}\r{ROW}" + "\r" * (n - 1), 50, "more than 50 lines; set QUORUMQUAKE_MAX_SHEET_LINES"),
    "literal": (lambda n: f"{HEADER}\n1,write,['{'x' * (n - 4)}'],1,2\n", 30, "row 2, column 'value': .* not JSON"),
}


@pytest.mark.parametrize("name", SHEETS)
def test_a_spreadsheet_at_and_beyond_a_limit(name, monkeypatch):
    monkeypatch.setenv("QUORUMQUAKE_MAX_SHEET_LINES", "50")
    monkeypatch.setenv("QUORUMQUAKE_MAX_LITERAL", "30")
    make, most, cause = SHEETS[name]
    assert load(make(most)).n == 2
    with pytest.raises(UsageError, match=cause):
        load(make(most + 1))


def test_a_large_cell_may_be_json_but_not_python():
    elements = "1," * 260_000 + "1"
    assert len(load(f'{HEADER}\n1,write,"[{elements}]",1,2\n').op(0).value) == 260_001
    with pytest.raises(UsageError, match="longer than 500,000 characters; set QUORUMQUAKE_MAX_LITERAL"):
        load(f'{HEADER}\n1,write,"({elements})",1,2\n')


def test_a_long_line_and_a_long_cell(monkeypatch):
    monkeypatch.setattr(limits.LINE, "default", 1)
    with pytest.raises(UsageError, match="line 3: it is longer than 1 MiB"):
        load(f"{HEADER}\n{ROW}\n{ROW}{',' * 2**21}")
    with pytest.raises(UsageError, match="row 3: a cell is longer than 1 MiB: does it lack its closing quotation"):
        load(f'{HEADER}\n{ROW}\n1,write,"' + f"{'x' * 999}\n" * 1100)


def test_an_open_quotation_does_not_hide_operations():
    text = f'{HEADER},note\n{ROW},"first\n1,read,7,3,4,\n'
    with pytest.raises(UsageError, match="row 2: a cell lacks its closing quotation mark"):
        load(text)
    assert load(text + '"').n == 2
    cut = load(f'{HEADER}\n{ROW}\n1,write,"[1,')
    assert (cut.n, cut.warnings) == (2, ["the last line of file is incomplete and was ignored"])


def test_a_huge_exponent_is_no_number():
    assert load(f"{HEADER}\n1,write,1e{'9' * 30},1,2\n").op(0).value == f"1e{'9' * 30}"
    with pytest.raises(UsageError, match="is not a time"):
        load(f"{HEADER}\n1,write,1,1,1e{'9' * 30}\n")


# Run folders.


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("spec.json", read_spec),
        ("results.json", read_results),
        ("exits.json", lambda folder: read_exits(folder.exits)),
        ("journal.jsonl", lambda folder: open_entries(folder.journal)),
    ],
)
def test_the_files_of_a_run_folder(tmp_path, name, read):
    (tmp_path / name).write_text('{"a":' * 601 + "1" + "}" * 601)
    with pytest.raises(UsageError, match=f"{name} is nested more deeply than 600 levels"):
        read(RunFolder(tmp_path))
    with (tmp_path / name).open("r+b") as file:
        file.truncate(limits.RECORD_SIZE.most + 1)
    with pytest.raises(UsageError, match=f"{name} is larger than 256 MiB; set QUORUMQUAKE_MAX_RECORD_MIB"):
        read(RunFolder(tmp_path))
