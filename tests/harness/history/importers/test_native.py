"""The Go program reads a history with the same result as Python, or leaves it to Python."""

from __future__ import annotations

import gzip
import json
import math
import random
from pathlib import Path

import msgspec
import pytest

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history import native, reader
from quorumquake.harness.history.format import JsonLines
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import assert_same
from tests.harness.history.importers import json_histories
from tests.support import properties
from tests.support.needs import need_go

CORPUS = Path(__file__).parents[3] / "corpus"

pytestmark = pytest.mark.long  # the first test builds the program


@pytest.fixture(scope="module", autouse=True)
def program():
    need_go()
    assert native.reader_program()


@pytest.fixture
def both(monkeypatch, tmp_path):
    """Judge a history with and without the program. Return whether the program has read it, and the outcome."""
    monkeypatch.setattr(native, "_WORTHWHILE", 0)
    read_natively = reader.read_natively

    def judge(content: bytes, kind: str):
        file = tmp_path / "some.jsonl"
        file.write_bytes(content)
        read = []

        def remember(*arguments):
            read.append(read_natively(*arguments))
            return read[-1]

        monkeypatch.setattr(reader, "read_natively", remember)
        monkeypatch.setattr(native, "_BLOCK", (100, 1000, 1 << 20)[len(content) % 3])
        fast = outcome(file, kind)
        monkeypatch.setattr(reader, "read_natively", lambda *_: None)
        slow = outcome(file, kind)
        assert fast[0] == slow[0]
        if slow[1]:
            assert_same(fast[1], slow[1])
        return any(read), slow[0]

    return judge


def outcome(file, kind):
    """The results or the error, and the history."""
    try:
        results, history = judge_file(file, kind)
    except UsageError as error:
        return str(error), None
    for timed in (results, *results.verdicts):
        timed.took_s = 0
    return msgspec.to_builtins(results), history


def corpus():
    for kind in ("list-append", "rw-register", "bank"):
        for line in gzip.decompress((CORPUS / "elle-verdicts" / f"{kind}.jsonl.gz").read_bytes()).splitlines():
            entry = json.loads(line)
            text = b"".join(msgspec.json.encode(op) + b"\n" for op in entry["history"])
            yield entry["id"], "rw-register" if kind == "bank" else kind, text


def test_the_histories_of_the_corpus(both):
    for name, kind, text in list(corpus())[:: 8 if properties.SEEDS == 1 else 1]:
        is_native, results = both(text, kind)
        assert is_native, name
        assert isinstance(results, dict)


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("register.log", "register"),
        ("kv-ok.txt", "kv"),
    ],
)
def test_other_formats_are_left_to_python(both, name, kind):
    is_native, results = both((CORPUS / "formats" / name).read_bytes(), kind)
    assert not is_native
    assert isinstance(results, dict)


def test_edn_has_the_same_verdict(both):
    is_native, results = both((CORPUS / "formats" / "write-skew.edn").read_bytes(), "list-append")
    assert (is_native, results["valid"]) == (True, False)


def test_a_fraction_before_the_type_is_not_read_as_an_integer(both):
    line = '{"value":%s,"index":%d,"time":0,"process":0,"type":"%s","f":"%s"}\n'
    entries = [("1.5", "invoke", "write"), ("1.5", "ok", "write"), ("null", "invoke", "read"), ("1.25", "ok", "read")]
    text = "".join(line % (value, index, *rest) for index, (value, *rest) in enumerate(entries))
    assert not both(text.encode(), "register")[0]


@pytest.mark.parametrize(
    "script",
    [
        None,
        "not a program",
        "#!/bin/sh\nexit 1\n",
        "#!/bin/sh\necho something else\n",
        '#!/bin/sh\n"{program}" "$@" | head -c 9000\n',
        '#!/bin/sh\n"{program}" "$@"; exit 1\n',
    ],
    ids=["absent", "no program", "refuses", "other output", "cut output", "fails at the end"],
)
def test_python_reads_what_the_program_does_not(script, tmp_path, monkeypatch):
    program = tmp_path / "program"
    if script:
        program.write_text(script.format(program=native.reader_program()))
        program.chmod(0o755)
    monkeypatch.setattr(native, "_WORTHWHILE", 0)
    monkeypatch.setattr(native, "reader_program", lambda: program)
    file = tmp_path / "some.jsonl"
    file.write_text("".join(json_histories.lines(random.Random(0), "rw-register", 300)))
    source, encoder = Source.open(file), KINDS["rw-register"].encoder()
    assert native.read_natively(source, JsonLines(), encoder) is None
    assert History.load(file, encoder).n == 300


def compare(both, seeds):
    read, accepted = 0, 0
    for seed in seeds:
        rng = random.Random(seed)
        kind = rng.choice(list(json_histories.KINDS))
        text = json_histories.lines(rng, kind, rng.randrange(1, 60))
        if seed % 4 == 0:
            is_native, results = both("".join(text).encode(), kind)
            assert is_native or (kind == "register" and '"1"' in "".join(text)), seed  # "1" may mean 1
            assert isinstance(results, dict), results
        else:
            is_native, results = both(json_histories.broken(rng, text), kind)
            read += is_native
            accepted += isinstance(results, dict)
    return read, accepted


@pytest.mark.parametrize(
    ("kind", "seed"), [("list-append", 0), ("rw-register", 0), ("register", 0), ("register", 1)]
)  # keys have names; the second history of registers has no faults, so Python encodes its blocks at once
def test_a_history_of_several_blocks(kind, seed, tmp_path, monkeypatch):
    file = tmp_path / "long.jsonl"
    file.write_text("".join(json_histories.lines(random.Random(seed), kind, 12_000)))
    assert file.stat().st_size > 1 << 20
    monkeypatch.setattr(native, "_WORTHWHILE", 0)
    fast = History.load(file, KINDS[kind].encoder())
    monkeypatch.setattr(native, "_WORTHWHILE", math.inf)
    slow = History.load(file, KINDS[kind].encoder())
    assert_same(fast, slow)
    codes = {**slow.fields, **slow.rows}["key"]
    assert codes.min() < -(2**62) < codes.max()


@pytest.mark.parametrize("part", range(2 * properties.SEEDS))
def test_generated_histories(both, part):
    read, accepted = compare(both, range(100 * part, 100 * part + 100))
    assert 0 < read <= accepted < 75
