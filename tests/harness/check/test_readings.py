"""Files that can be read in several ways: times against lines, other fields, and clients with names."""

import json
import random

import msgspec
import pytest

from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.source import Source
from quorumquake.reports.run.file_document import file_text
from tests.checkers.txn.txn_sim import guesses
from tests.support.properties import examples


@pytest.fixture
def judge(tmp_path):
    def call(entries, *models, **options):
        text = entries if isinstance(entries, str) else "".join(json.dumps(entry) + "\n" for entry in entries)
        (tmp_path / "file").write_text(text)
        return judge_file(tmp_path / "file", models=models, **options)[0]

    return call


def call(process, f, value, start, end, *, clock="time", **more):
    asked = {"process": process, "type": "invoke", "f": f, "value": None if f == "read" else value, clock: start}
    return [asked | more, asked | {"type": "ok", "value": value, clock: end} | more]


def row(f, value, **fields):
    return {"type": "ok", "f": f, "value": value, **fields}


def note(results):
    return results.verdicts[0].note


# Times against lines.


@pytest.mark.parametrize(
    ("entries", "by_lines"),
    [
        (call(1, "read", None, 5, 6) + call(0, "write", 1, 0, 2), True),
        (call(0, "write", 1, 5, 6) + call(1, "read", None, 1, 2), False),
        (call(0, "read", None, 5, 6) + call(0, "write", 1, 1, 2), True),
        (call(1, "read", None, 5, 6.5) + call(0, "write", 1, 1.5, 2), True),
        (call(1, "read", None, 5, 6, clock="timestamp") + call(0, "write", 1, 1, 2, clock="timestamp"), True),
        (call(1, "read", [], 5, 6) + call(0, "add", 1, 1, 2) + call(0, "read", [1], 7, 8), True),
        (
            "".join(
                f"2024-01-02 10:00:0{second},000\tINFO\t[worker] jepsen.util: {text}\n"
                for second, text in zip("5612", ["1\t:invoke\t:read\tnil", "1\t:ok\t:read\tnil",
                                                 "0\t:invoke\t:write\t1", "0\t:ok\t:write\t1"], strict=True)
            ),
            True,
        ),
    ],
)  # fmt: skip
def test_two_orders_with_different_verdicts_are_unknown(judge, entries, by_lines):
    reported = []
    results = judge(entries, "linearizable", report=reported.append)
    assert (results.valid, results.anomalies(), results.models["linearizable"]) == ("unknown", [], "unknown")
    assert "--order lines or --order times" in note(results)
    assert all(each.valid is not False for each in reported)
    assert judge(entries, "linearizable", order="lines").valid is by_lines
    assert judge(entries, "linearizable", order="times").valid is (not by_lines)


@pytest.mark.parametrize(("value", "valid"), [(1, True), (None, False)])
def test_times_that_fall_a_little_do_not_matter(judge, value, valid):
    entries = call(0, "write", 1, 10, 21) + call(1, "read", 1, 20, 30) + call(0, "read", value, 40, 39)
    assert judge(entries).valid is valid


def test_whole_numbers_among_fractions_are_seconds_too(judge):
    assert judge(call(0, "write", 1, 0.5, 1.5) + call(1, "read", 1, 2, 3)).valid is True


def test_the_order_of_a_process_without_invocations_has_times_too(judge):
    entries = [row("read", None, process=0, time=2), row("write", 1, process=0, time=1)]
    assert [judge(entries, order=order).valid for order in (None, "lines", "times")] == ["unknown", True, False]


def test_a_converted_history_keeps_the_doubt(judge, tmp_path):
    judge(call(1, "read", None, 5, 6) + call(0, "write", 1, 1, 2))
    convert(Source.open(tmp_path / "file"), str(tmp_path / "a.edn"))
    assert judge_file(tmp_path / "a.edn")[0].valid == "unknown"


def test_logs_of_each_client_and_shuffled_rows_have_the_verdicts_of_the_history(judge):
    for seed in range(examples(50)):
        rng = random.Random(seed)
        ops = [op.replace(time=at) for at, op in enumerate(guesses(rng, "list-append", 4, 2))]
        entries = [{**msgspec.to_builtins(op), "index": None} for op in ops]
        expected = judge(entries, kind="list-append").models
        logs = sorted(entries, key=lambda entry: -entry["process"])
        assert judge(logs, kind="list-append", order="times").models == expected, seed
        rows = [
            row("txn", end["value"], type=end["type"], client=end["process"], start=begin["time"], end=end["time"])
            for begin, end in zip(logs[::2], logs[1::2], strict=True)
        ]
        assert judge(rng.sample(rows, len(rows)), kind="list-append").models == expected, seed


def test_the_options_reach_the_check(judge, tmp_path, capsys):
    judge(call(1, "read", None, 5, 6, result=7) + call(0, "write", 1, 1, 2))
    assert invoke(["check", str(tmp_path / "file"), "--order", "times", "--ignore-fields", "result"]) == 1
    assert "read of nil by process 1 (index 0)" in " ".join(capsys.readouterr().out.split())
    with pytest.raises(UsageError, match="has none"):
        judge([row("write", 1)], order="times")


# Other fields.


@pytest.mark.parametrize(
    ("start", "end", "time"),
    [
        ("start", "end", int),
        ("call", "return", int),
        ("invoked_at", "completed_at", "2024-01-02T10:00:{:02}Z".format),
        ("startTimeMs", "endTimeMs", lambda number: number / 4),
    ],
)
def test_rows_with_start_and_end_have_invocations(judge, start, end, time):
    for begun, valid in ((21, False), (20, True), (5, True)):
        rows = [row("read", None, process=1, **{start: time(begun), end: time(30)})]
        results = judge([*rows, row("write", 1, process=0, **{start: time(10), end: time(20)})])
        assert (results.asked, results.valid) == (["linearizable"], valid)


def test_a_tie_proves_no_order_between_processes(judge):
    rows = [row("write", 1, process=0, start=1, end=2), row("read", 1, process=0, start=2, end=3)]
    rows += [row("read", None, process=1, start=1, end=2), row("read", None, process=1, start=2, end=3)]
    assert judge(rows).valid is not False
    assert judge([rows[0], rows[1] | {"value": None}]).valid is False


@pytest.mark.parametrize(
    ("name", "client"), [("client", 0), ("clientId", "ann"), ("thread_name", "t-1"), ("session", 7)]
)
def test_a_client_under_another_name_is_the_process(judge, name, client):
    rows = [row(f, value, **{name: client}) for f, value in (("write", 1), ("write", 2), ("read", 1))]
    assert judge(rows).valid is False
    assert judge([*rows[:2], row("read", 1, **{name: client * 2 or 1})]).valid is True
    assert "a process for each operation" in judge(rows, ignore_fields=[name]).assumptions()


@pytest.mark.parametrize(
    ("entries", "fields", "without"),
    [
        (call(0, "write", 1, 1, 2) + call(0, "read", None, 3, 4, result=1), "result", False),
        (call(0, "read", None, 3, 4, output=9) + call(0, "write", 1, 5, 6), "output", True),
        (call(0, "cas", [None, 1], 1, 2, success=False) + call(0, "read", None, 3, 4), "success", False),
        (call(0, "write", 1, 1, 2, status=503) + call(0, "read", 1, 3, 4, status=200), "status", True),
        (call(0, "write", 1, 1, 2, register="a") + call(0, "read", 1, 3, 4, register="b"), "register", True),
        (call(0, "write", 1, 1, 2, txn_id=1) + call(0, "read", 1, 3, 4, txn_id=1), "txn_id", True),
        ([row("write", 1, who="a"), row("write", 2, who="a"), row("read", 1, who="a")], "who", True),
        (call(0, "write", 0, 1, 2, success=False) + call(0, "read", 0, 3, 4), "success", True),
        ([row("write", 1, time=1, latency=1), row("read", None, time=9, latency=1)], "latency", True),
        ([row("write", 1, time=1, end=2), row("read", None, time=8, end=9)], "end", True),
        ([row("write", 1, a=1, b=2), row("read", None, a=5, b=6)], "a,b", True),
        ([row("write", 1, start_s=1, end_ms=20), row("read", None, start_s=5, end_ms=60)], "start_s,end_ms", True),
    ],
)  # fmt: skip
def test_a_field_that_may_change_the_verdict_makes_it_unknown(judge, entries, fields, without):
    results = judge(entries)
    assert results.valid == "unknown"
    assert note(results).endswith(f"--ignore-fields {fields}")
    assert judge(entries, ignore_fields=fields.split(",")).valid is without


def test_other_fields_are_named(judge):
    more = {"result": "ok", "status": 200, "table": "t", "client": "c", "latency": 5}
    results = judge(call(0, "write", 1, 1, 2, **more) + call(0, "read", 1, 3, 4, **more))
    assert (results.valid, results.assumptions()) == (True, [])
    assert results.reading.assumed == ["without the fields result, status, table, client and latency"]
    headline = file_text("it", judge([row("write", 1, process=0, mood="good")])).partition("\n\n")[0]
    assert "without the field mood" in headline


# Clients with names.


@pytest.mark.parametrize(("writer", "reader"), [("0", ":auditor"), (":setup", "0"), (":ann", '"ben"')])
@pytest.mark.parametrize("line", ["{{:process {} :type :{} :f :{} :value {}}}\n", "{}\t:{}\t:{}\t{}\n"])
def test_a_process_with_a_name_that_reads_or_writes_is_a_client(judge, writer, reader, line):
    reader = reader.replace('"', "") if "\t" in line else reader
    steps = [(writer, "write", 1), (":chaos", "kill", "nil"), (reader, "read", "nil")]
    results = judge("".join(line.format(who, kind, *rest) for who, *rest in steps for kind in ("invoke", "ok")))
    assert (results.valid, results.reading.operations) == (False, 2)
    assert "chaos as the nemesis" in results.reading.needed


def test_the_first_operation_of_a_client_with_a_name_may_be_an_info(judge):
    rows = [
        row("write", 1, process="ann", type="info"),
        row("read", None, process="ben"),
        row("read", 1, process="ben"),
    ]
    assert judge(rows).valid is True
