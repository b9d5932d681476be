"""One history has one verdict, in whatever format and words it is written."""

import csv
import gzip
import io
import json
import random
import re
from pathlib import Path

import pytest

from quorumquake.harness.check.files import judge_file
from quorumquake.harness.config.option_types import COLUMNS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.support.properties import examples

RUNS = Path(__file__).parents[2] / "compat" / "runs"


def edn(value) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f":{name} {edn(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return f"[{' '.join(map(edn, value))}]"
    is_word = isinstance(value, str) and re.fullmatch(r"[a-z][\w-]*", value)
    return "nil" if value is None else f":{value}" if is_word else json.dumps(value)


def as_csv(records) -> str:
    file = io.StringIO()
    writer = csv.DictWriter(file, list(dict.fromkeys(name for each in records for name in each)))
    writer.writeheader()
    writer.writerows(records)
    return file.getvalue()


FORMATS = {
    "json": lambda records: "".join(f"{json.dumps(each)}\n" for each in records),
    "edn": lambda records: "".join(f"{edn(each)}\n" for each in records),
    "csv": as_csv,
}


def judge(text: str, columns: str = "", **options) -> tuple[bool | str, str]:
    """Return the verdict, and what the result or the refusal says."""
    try:
        results = judge_file(Source.of(text.encode(), "it"), columns=columns and COLUMNS.convert(columns), **options)[0]
    except UsageError as error:
        return "unknown", str(error)
    return results.valid, " ".join([*(each.note for each in results.verdicts), *results.warnings])


# The property.

NAMES = {
    "process": ["process", "client", "thread_id"],
    "f": ["f", "op", "action"],
    "value": ["value", "val"],
    "table": ["table", "tenant"],
    "start": ["start", "began_at"],
    "end": ["end", "finished"],
}
OPERATIONS = {
    "read": ["read", "get", "SELECT"],
    "write": ["write", "put", "Set"],
    "cas": ["cas", "compare_and_swap"],
    "delete": ["delete", "DEL", "remove"],
}
OUTCOMES = {"ok": ["ok", "success", "OK"], "fail": ["fail", "aborted"], "info": ["info", "timeout", "unknown"]}
CLOCKS = [
    int,
    lambda time: 1_770_000_000 + time / 8,
    "2026-03-01T10:00:00.{:03}Z".format,
    "2026-03-01 10:00:00.{:03} +0100 CET m=+0.5".format,
]


def draw_calls(rng: random.Random) -> list[dict]:
    """Draw calls of registers in two tables. Some overlap, and some reads are stale."""
    calls, versions = [], {}
    for number in range(1, 13):
        call = {"table": rng.choice("ab"), "key": rng.choice("xy"), "process": number % 3, "type": "ok"}
        call |= {"start": 10 * number, "end": 10 * number + rng.choice([5, 15])}
        seen = versions.setdefault((call["table"], call["key"]), [None])
        f = "write" if number == 1 else rng.choice(["read", "read", "read", "write", "write", "cas", "delete"])
        f = "write" if f == "cas" and seen[-1] is None else f
        value = {"read": rng.choice([seen[-1]] * 2 + seen[:-1][-1:]), "delete": None}.get(f, number)
        if f == "cas":
            value = [rng.choice([seen[-1], 99]), number]
            call["type"] = "fail" if value[0] == 99 else "ok"
        elif number > 1 and rng.random() < 0.1:
            call["type"] = rng.choice(["fail", "info"])
        if f != "read" and call["type"] != "fail":
            seen.append(None if f == "delete" else number)
        calls.append(call | {"f": f, "value": None if f == "read" and call["type"] != "ok" else value})
    return calls


def events(calls) -> list[dict]:
    found = []
    for call in calls:
        rest = {name: value for name, value in call.items() if name not in ("start", "end", "asked", "done")}
        asked = call.get("asked", None if call["f"] == "read" else call["value"])
        found += [
            (call["start"], rest | {"type": "invoke", "value": asked}),
            (call["end"], rest | call.get("done", {})),
        ]
    return [entry | {"time": time} for time, entry in sorted(found, key=lambda pair: pair[0])]


def plain(call: dict) -> dict:
    key, rest = call["table"] + call["key"], {name: call[name] for name in ("process", "type", "start", "end")}
    asked = [key, None if call["f"] == "read" else call["value"]]
    return rest | {"f": call["f"].replace("delete", "write"), "value": [key, call["value"]], "asked": asked}


def spelled(calls, rng: random.Random, *, as_rows: bool) -> list[dict]:
    names, words = (
        {name: rng.choice(them) for name, them in table.items()} for table in (NAMES, OPERATIONS | OUTCOMES)
    )
    clock, absent = rng.choice(CLOCKS), rng.choice([None, "(nil)", "<nil>", "None", "NOT_FOUND"])
    number, client = rng.choice([int, float, lambda value: 2**63 + value]), rng.choice([int, "worker-{}".format])
    learns, answers, has_node = (rng.random() < 0.4 for _ in range(3))
    found = []
    for call in calls:
        f, value = call["f"], call["value"]
        value = list(map(number, value)) if f == "cas" else value and number(value)
        call = call | {"value": value, "process": client(call["process"])}  # noqa: PLW2901
        if f == "read" and value is None and call["type"] == "ok":
            call["value"] = absent
        if f == "write" and call["type"] == "ok" and learns and not as_rows:
            call["asked"] = None
        if f == "cas" and answers and not as_rows:
            call["done"] = {"type": "ok", "value": call["type"] == "ok"}
        found.append(call | ({"server": rng.choice(["east", "west"])} if has_node else {}))
    records = rng.sample(found, len(found)) if as_rows else events(found)
    for record in records:
        record |= {"f": words[record["f"]], "type": words.get(record["type"], "invoke")}
        record |= {name: clock(record[name]) for name in ("start", "end", "time") if name in record}
    names["type"] = "status" if as_rows else rng.choice(["type", "status"])
    return [{names.get(name, name): value for name, value in record.items()} for record in records]


def test_each_spelling_has_the_verdict_of_the_plain_history():
    verdicts = set()
    for seed in range(examples(40)):
        rng = random.Random(seed)
        calls = draw_calls(rng)
        expected = judge(FORMATS["json"](events(map(plain, calls))), initial=None)[0]
        verdicts.add(expected)
        for form, as_rows in (("json", False), ("edn", False), ("json", True), ("edn", True), ("csv", True)):
            text = FORMATS[form](spelled(calls, rng, as_rows=as_rows))
            assert judge(text, initial=None)[0] is expected, (judge(text, initial=None), text)
    assert verdicts == {True, False}


# Single oddities.


def call(f, value=None, **more) -> dict:
    return {"f": f, "value": value, **more}


def write(value, **more) -> dict:
    return call("write", value, **more)


def read(value, **more) -> dict:
    return call("read", value, **more)


def in_turn(calls) -> list[dict]:
    return [
        {"process": at % 2, "type": "ok", "start": 10 * at + 1, "end": 10 * at + 5} | it for at, it in enumerate(calls)
    ]


def in_two(name: str, last: int, **more) -> list[dict]:
    return [write(1, **{name: "a"}, **more), write(2, **{name: "b"}, **more), read(last, **{name: "a"}, **more)]


def each_its_own(name: str, calls) -> list[dict]:
    return [each | {name: f"{at}f"} for at, each in enumerate(calls)]


STALE = [write(1), write(2), read(1)]
# The calls, and their verdict; or the verdict with the value of --columns that the message names.
ANYWHERE = {
    **{f"{name} is the key": (in_two(name, 1), f"key={name}", True) for name in ("doc_id", "account", "colour")},
    **{f"a leak in {name}": (in_two(name, 2, key="x"), f"namespace={name}", False) for name in ("bucket", "colour")},
    **{f"{name} costs nothing": (in_two(name, 2), "", True) for name in ("host", "latency_ms", "attempt", "trace_id")},
    **{f"{name} hides nothing": (in_two(name, 1), "", False) for name in ("server", "took_us", "coordinator")},
    "a key that never repeats": (each_its_own("colour", [write(1), write(2), read(None)]), "key=colour", True),
    "a namespace that never repeats": (
        each_its_own("colour", [write(1, key="x"), read(None, key="x")]),
        "namespace=colour",
        True,
    ),
    "a boolean key": ([write(1, left=True), write(2, left=False), read(1, left=True)], "key=left", True),
    "a leak in a boolean key": ([write(1, left=True), write(2, left=False), read(2, left=True)], "key=left", False),
    "an anomaly with any flag": ([write(5, left=False), *(each | {"left": True} for each in STALE)], "", False),
    "an unknown id costs nothing": (each_its_own("uuid", [write(1), write(2), read(2)]), "", True),
    "an unknown id hides no stale read": (each_its_own("uuid", STALE), "", False),
    **{
        f"{name} hides no loss": (each_its_own(name, [write(1), read(None)]), "", False)
        for name in ("request_id", "op_id", "correlationId", "latency")
    },
    **{
        f"a read returns {text}": ([write(1), read(text), read(1)], "unclear=info", True)
        for text in ("timeout", "ERR connection reset")
    },
    "a read returns a failure as its value": ([write(1), read("timeout")], "unclear=ok", False),
    "an anomaly beside a timeout": ([*STALE, read("timeout")], "", False),
    "a written failure": ([write("timeout"), write(1), read("timeout")], "", False),
    "any other text": ([write(1), read("banana")], "", False),
    "hosts by their values": ([write(1, to="n1"), write(2, to="n2"), read(1, to="n1")], "", False),
    "an anomaly with any key": ([write(5, doc="b"), *(each | {"doc": "a"} for each in STALE)], "", False),
    "two fields are the key": (
        [write(1, db="a", doc="x"), write(2, db="a", doc="y"), write(3, db="b", doc="x"), read(1, db="a", doc="x")],
        "namespace=db,key=doc",
        True,
    ),
    **{
        f"{name} has the answer": ([write(1), read(None, done={name: 1})], f"output={name}", True)
        for name in ("reply", "seen")
    },
    "a stale read of another tool": ([write(1), call("stale-read", 9, asked=None)], "read=stale-read", False),
    "a set-up of another tool": ([write(1), call("set-up", 2), read(2)], "write=set-up", True),
    "an anomaly beside a readback": ([*STALE, call("readback", 2)], "", False),
    "a final read": ([write(1), write(2), call("final-read", 1, asked=None, process="auditor")], "", False),
    "a delete": ([write(1), call("del"), read(1)], "", False),
    "fractions": ([write(1), read(1.0), call("cas", [1, 2]), read(2.0)], "", True),
    "long integers": ([write(2**64 - 1), write(2**64 - 2), read(2**64 - 1)], "", False),
    "a word for absent": ([write(1), read("<nil>")], "", False),
    "a word for absent, rightly": ([write(1), call("delete"), read("(nil)")], "", True),
    "a written word": ([write("not found"), read("not found"), write(1), read(1)], "", True),
}
WITH_INVOCATIONS = {
    "a learnt value": ([write(5, asked=None), read(5)], "", True),
    "a learnt value is lost": ([write(1), write(5, asked=None), read(None)], "", False),
    "a learnt word": ([write("done", asked=None), read("done")], "written=completion", True),
    "another value": ([write(5, asked=0), read(5)], "written=completion", True),
    "a number as a text": ([write(1), read("1")], "values=numbers", True),
    "a text as a number": ([write("1"), read(1)], "values=numbers", True),
    "a field has the written value": ([write(None, done={"wrote": 5}), read(5)], "output=wrote", True),
    "an acknowledgement": ([write("OK", asked=5), read(5)], "", True),
    **{f"a cas answers {no!r}": ([write(1), call("cas", no, asked=[2, 3]), read(1)], "", True) for no in (False, 0)},
    "a cas answers false, and writes": ([write(1), call("cas", False, asked=[1, 3]), read(3)], "", False),
    "a cas answers true, wrongly": ([write(1), call("cas", True, asked=[2, 3])], "", False),
    "a field answers false": ([write(1), call("cas", [2, 3], done={"won": False}), read(1)], "outcome=won", True),
    "a driver's error": ([write(1), read(None, done={"type": "fail", "error": "redis: nil"})], "missing=absent", False),
    "an unknown client": ([write(1), write(2), call("verify", 1, asked=None, process="ann")], "read=verify", False),
    "an unknown writer": ([write(1), call("wipe", process="ann"), read(None)], "delete=wipe", True),
}
OTHER_KINDS = {
    "keyed cas": ([write([1, 1]), call("cas", [1, False], asked=[1, [2, 3]]), read([1, 1], asked=[1, None])], True),
    "keyed write": ([write([1, 5], asked=[1, None]), read([1, None], asked=[1, None])], False),
    "locks": ([call("lock", no, asked=None, key="a") for no in (True, False)], True),
    "a lock twice": ([call("acquire", True, asked=None)] * 2, False),
    "a learnt element": ([call("add", 5, asked=None), call("add", asked=None, type="fail"), read([5])], True),
    "a learnt micro-operation": (
        [call("txn", [["w", 1, 5]], asked=[["w", 1, None]]), call("txn", [["r", 1, 5]], asked=[["r", 1, None]])],
        True,
    ),
    "a word for absent in a transaction": (
        [call("txn", [["r", 1, "(nil)"]], asked=[["r", 1, None]]), call("txn", [["r", 2, None], ["w", 1, 1]])],
        True,
    ),
    "long timestamps": ([call("timestamp", 2**63 + late, asked=None) for late in (-2, 2, 1)], False),
    "balances as fractions": (
        [read({"a": 5.0}), call("transfer", {"from": "a", "to": "a", "amount": 1.0}), read({"a": 5})],
        True,
    ),
    "a timeout with its key": ([write([1, 1]), read([1, "timeout"], asked=[1, None])], "unknown"),
    "a timeout in a transaction": (
        [call("txn", [["w", 1, 1]]), *(call("txn", [["r", 1, it]], asked=[["r", 1, None]]) for it in (1, "timeout"))],
        "unknown",
    ),
    "a timeout from a queue": (
        [call("enqueue", 1), *(call("dequeue", it, asked=None) for it in ("error", 1))],
        "unknown",
    ),
    "timeouts as ids": ([call("generate", it, asked=None) for it in (1, "timeout", "timeout")], "unknown"),
    "a value that nobody knows": ([write(5, asked=None), write(None, type="info"), read(6)], "unknown"),
    "lists": ([call("append", 1, key="x"), call("append", 2, key="x"), read([2, 1], key="x")], False),
    "strings": ([call("append", "a", key="x"), call("del", key="x"), call("get", "", key="x", asked=None)], True),
    "a lost counter": ([call("add", 5), read(None)], False),
    "a counter vanishes": ([call("incr"), read(1.0), read(None)], False),
    "a set vanishes": ([call("add", 5), read([5]), read(None)], False),
    "a counter goes up": (
        [call("add", -3), call("add", -4, type="info"), read(-7), read(-7), read(-3, process=0)],
        False,
    ),
    "another process lags": ([call("add", 3), call("add", 4, type="info"), read(7), read(3)], "unknown"),
    "rounded ids": ([call("generate", 7.20576e16, asked=None)] * 2, "unknown"),
}


def assert_verdict(text: str, columns: str, expected) -> None:
    valid, said = judge(text)
    if columns:
        assert valid == "unknown", text
        assert columns.partition("=")[2] in said or "key=" in said
        valid, said = judge(text, columns)
    assert valid == expected, (said, text)


@pytest.mark.parametrize("name", ANYWHERE)
@pytest.mark.parametrize("form", ["csv", pytest.param("json", marks=pytest.mark.long)])
def test_an_oddity_means_the_same_in_a_table(name, form):
    calls, columns, expected = ANYWHERE[name]
    rows = [{"status": it["type"], **it, **it.get("done", {})} for it in in_turn(calls)]
    rows = [{name: it for name, it in row.items() if name not in ("type", "asked", "done")} for row in rows]
    if form == "csv":
        rows = [row | {"value": "null"} if row["value"] is None else row for row in rows]
    assert_verdict(FORMATS[form](rows), columns, expected)


@pytest.mark.long
@pytest.mark.parametrize("form", ["json", "edn"])
def test_an_oddity_is_noticed_behind_many_plain_entries(form, monkeypatch):
    monkeypatch.setattr("quorumquake.checkers.kind_detection.SAMPLE", 4)
    for module in ("importers.json_file", "importers.jepsen"):
        monkeypatch.setattr(f"quorumquake.harness.history.{module}._BLOCK", 500)
    for calls, columns, expected in (ANYWHERE | WITH_INVOCATIONS).values():
        before = [] if "key" in calls[0] else [write(7), read(7)] * 3 + [write(None)]
        entries = [{"index": at, **entry} for at, entry in enumerate(events(in_turn(before + calls)))]
        assert_verdict(FORMATS[form](entries), columns, expected)


@pytest.mark.parametrize("name", OTHER_KINDS)
def test_oddities_of_other_kinds(name):
    calls, expected = OTHER_KINDS[name]
    for form in ("json", "edn"):
        assert_verdict(FORMATS[form](events(in_turn(calls))), "", expected)


@pytest.mark.parametrize("number", ["7.20576E+16", "1,23457E+11", "72057594037927900"])
def test_numbers_that_a_spreadsheet_has_rounded_decide_nothing(number):
    rows = [{"op": "generate", "value": number, "start": 2 * at, "end": 2 * at + 1} for at in range(2)]
    assert judge(as_csv(rows))[0] == "unknown"
    assert judge(as_csv(rows), "values=numbers")[0] is False


ROWS = [
    ([write(1), read("", error="etcdserver: key not found")], "", False),
    ([write(1), read("", error="sql: no rows in result set")], "", False),
    ([write(1), read("", error="Key 'x' does not exist")], "", False),
    ([write(1), read("", error="replica not found")], "missing=fail", True),
    ([write(1), read("", error="KeeperErrorCode = NoNode for /x")], "missing=absent", False),
    ([write(1, error="NaN"), write(2, error="<nil>"), read(1, error="None")], "", False),
    ([write("", result=5), read("", result=5)], "", True),
    ([write("null", result=5), read("", result=5)], "written=completion", True),
    ([call("acquire", "true"), call("acquire", "false"), call("release", "true")], "", True),
    ([read("(nil)"), call("incr"), read(1)], "", True),
    ([read("(nil)"), call("add", 1), read("[1]")], "", True),
]


@pytest.mark.parametrize(("calls", "columns", "expected"), ROWS)
def test_oddities_of_tables(calls, columns, expected):
    rows = [{name: value for name, value in row.items() if name != "type"} for row in in_turn(calls)]
    assert_verdict(as_csv(rows), columns, expected)


def test_a_valid_verdict_says_that_it_has_left_out_a_timeout():
    text = FORMATS["json"](events(in_turn([call("add", 1), read("timeout"), read(1)])))
    results = judge_file(Source.of(text.encode(), "it"))[0]
    assert results.valid is True
    assert any("unknown outcome" in phrase for phrase in results.reading.needed)


def test_columns_name_the_fields_of_any_format():
    names = {"process": "wer", "type": "art", "f": "was", "value": "wert", "time": "wann"}
    entries = [{names[name]: value for name, value in entry.items()} for entry in events(in_turn(STALE))]
    for form in ("json", "edn"):
        assert judge(FORMATS[form](entries), "process=wer,outcome=art,operation=was,value=wert,time=wann")[0] is False


def test_an_unknown_kind_has_the_nearest_one_and_a_line():
    said = judge(FORMATS["edn"](events(in_turn([call("enqueue", 1), call("peek", 1), call("look", 1)]))))[1]
    assert "queue history: line 3" in said


def test_python_gets_the_words_of_the_file():
    text = FORMATS["json"](events(in_turn([call("put", 1), call("delete")])))
    assert History.load(Source.of(text.encode(), "it")).f_names == ["put", "delete"]


def test_a_folder_of_jepsen_may_be_compressed(tmp_path):
    (tmp_path / "history.edn.gz").write_bytes(gzip.compress(FORMATS["edn"](events(in_turn(STALE))).encode()))
    assert judge_file(tmp_path)[0].valid is False


@pytest.mark.parametrize("suffix", ["jsonl", "edn"])
@pytest.mark.long
def test_our_own_history_is_known_by_its_content(tmp_path, suffix):
    convert(Source.open(next(RUNS.glob("fc6b3d7/append/*1981976402/history.jsonl.gz"))), str(tmp_path / f"a.{suffix}"))
    results, history = judge_file(tmp_path / f"a.{suffix}")
    assert {"stale-read", "readback"} <= set(history.f_names)
    assert results.valid != "unknown"
    notes = {"done": {"ext": {"writer": "0.1", "written": [0]}}}
    calls = in_turn([read(3), write(1, **notes), read(1)])  # in a file of another tool, 3 is the initial value
    assert judge(FORMATS[suffix.removesuffix("l")](events(calls)))[0] is False
