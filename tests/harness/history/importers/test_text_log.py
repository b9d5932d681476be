"""Jepsen's text is read many lines at once, with the same result as line by line."""

import random

import pytest

from quorumquake.harness.history import source
from quorumquake.harness.history.format import Malformed
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers import text_log
from quorumquake.harness.history.importers.edn import read_value
from quorumquake.harness.history.importers.records import as_map, error_of
from quorumquake.harness.history.importers.text_log import TextLog
from quorumquake.harness.history.source import Source

VALUES = ["nil", "5", "-7", "1.5", "[3 [1 2]]", "[[:append 1 2] [:r 1 [1, 2]]]", "{0 10, :a nil}", '"a b"']
ODD_VALUES = ["#{2 1}", "(1)", r'"a\"b"', "1/2", "007", "5N", "1 2", "1 :x 2", "1 :=v= 2", "1} {:a 1", "[1", "1]", '"a',
              "", "1 ; c", "#_1 2", "é", '"é"', "true", "nill", "9" * 30, "\\a", '"a\tb"', "[1\t2]", "1\f",
              ":word", "[" * 501 + "]" * 501,
              "[1  2]", "[1 ]", "1e3", "-0", "[nilnil]", "[::r 1]", "[:rw 1]"]  # fmt: skip
ERRORS = [":timeout", '[:conflict "x"]', "5", "nil", "", " ", "some text)", "{:a 1}", ":a :b", ":a\t:b", ":é", '"a']
OTHERS = ["", "INFO  jepsen.core - a message", "\tat a stack trace"]


def draw_text(draw: random.Random) -> bytes:
    """Draw lines, of which some may be no operations."""
    odd, lines = draw.choice([0, 0.03, 0.2]), []

    def pick(usual: list[str], unusual: list[str]) -> str:
        return draw.choice(unusual if draw.random() < odd else usual)

    for number in range(draw.randint(1, 30)):
        prefix = pick([""], ["INFO  jepsen.util - ", f"2026-01-01 10:00:00,{number:03}\tINFO\t[w] jepsen.util: "])
        process = pick(["0", "1", "12"], [":nemesis", "worker", "01", "1.0", "1000000", "9" * 19])
        f = pick([":read", ":write", ":txn"], [":a,b", ":é", ":a/b", "::"])
        columns = [process, draw.choice([":invoke", ":ok", ":fail", ":info"]), f, pick(VALUES, ODD_VALUES)]
        columns += [draw.choice(ERRORS)] * (draw.random() < 0.3)
        lines.append(pick([prefix + pick(["\t"], [" ", "\t "]).join(columns)], OTHERS) + pick(["\n"], ["\r\n", " \n"]))
    return "".join(lines).encode()[: draw.choice([None, None, -1, -3])]


def fields_of(record) -> list:
    fields = as_map(record)
    return [*map(fields.get, ("process", "type", "f", "value", "timestamp")), error_of(fields.get("error"))]


def read(text: bytes) -> str:
    """Return all that a reader finds in the text."""
    file, found = Source.of(text, "it"), []
    try:
        for block in TextLog().records(file):
            found += zip(map(fields_of, block.values), block.lengths.tolist(), strict=True)
    except Malformed as error:
        found.append((error.at, str(error)))
    return repr((found, file.warnings, file.assumed))


@pytest.mark.long
def test_lines_together_give_the_same_as_one_by_one(monkeypatch):
    texts = [draw_text(random.Random(seed)) for seed in range(150)]
    together = list(map(read, texts))
    monkeypatch.setattr(text_log, "read_columns", lambda _: {})
    assert together == list(map(read, texts))


@pytest.mark.parametrize("value", ODD_VALUES)
def test_an_unusual_value_does_not_change_its_neighbours(value, monkeypatch):
    text = f'0\t:ok\t:read\t1\n0\t:ok\t:read\t{value}\n0\t:ok\t:read\t"b"\n0\t:ok\t:read\t2\n'.encode()
    together = read(text)
    monkeypatch.setattr(text_log, "read_columns", lambda _: {})
    assert together == read(text)


@pytest.mark.long
def test_values_read_together_are_those_of_edn():
    draw = random.Random(0)
    words = [
        "[",
        "[",
        "]",
        "]",
        " ",
        " ",
        " ",
        ",",
        "1",
        "0",
        "-",
        "e",
        "nil",
        ":r",
        ":append",
        ":",
        "\r",
        '"',
        "{",
        "}",
    ]
    texts = ["[{}]".format("".join(draw.choices(words, k=draw.randint(1, 5)))).encode() for _ in range(3000)]
    values = {}
    for at in range(0, len(texts), 10):
        values |= text_log.read_columns(texts[at : at + 10])
    assert len(values) > 50
    assert repr(values) == repr({text: read_value(text)[0] for text in values})


def test_usual_lines_are_not_read_token_by_token(monkeypatch):
    lines = [f"3\t:fail\t:txn\t{value}{error}\n" for value in VALUES for error in ("", "\t:conflict")]
    expected = read("".join(lines).encode())
    monkeypatch.delattr(TextLog, "record")
    assert read("".join(lines).encode()) == expected


@pytest.mark.parametrize("size", [50, 64, 100, 170])
def test_operations_are_found_again_if_a_message_ends_a_block(size, monkeypatch):
    monkeypatch.setattr(source, "_BLOCK", size)
    lines = [f"INFO  jepsen.util - 0\t:{kind}\t:write\t{value}\n" for value in range(9) for kind in ("invoke", "ok")]
    history = History.load(Source.of("INFO  jepsen.core - a message\n".join(["", *lines, ""]).encode(), "it"))
    assert [op.value for op in history.ops()] == [value for value in range(9) for _ in range(2)]
