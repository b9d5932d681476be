"""Reading spreadsheets with a row for each operation."""

import contextlib
import csv
import datetime as dt
import io
import random

import pytest

from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source
from tests.support import properties

MS = 10**6  # nanoseconds
BEGIN = 1_798_139_101_000  # 2026-12-24T19:05:01Z in milliseconds since 1970
HEADER = "process,operation,value,outcome,start,end"


def load(text: str | bytes) -> History:
    return History.load(Source.of(text.encode() if isinstance(text, str) else text, "it"))


def entries(history: History) -> list[tuple]:
    return [(op.time, op.process, op.type, op.f, op.value) for op in history.ops()]


def table(*rows: str, header: str = HEADER) -> str:
    return "\n".join([header, *rows, ""])


def refuses(text: str, *words: str) -> None:
    with pytest.raises(UsageError) as caught:
        load(text)
    said = str(caught.value)
    assert all(word in said for word in words), said


def values(history: History) -> list:
    """The values of the completions."""
    return [op.value for op in history.ops() if op.type != "invoke"]


# The same history as JSON lines and as a spreadsheet.


def at(ms: int, pattern: str) -> str:
    """Return a time in a format of ``strftime``, in which %f are milliseconds."""
    moment = dt.datetime.fromtimestamp((BEGIN + ms) // 1000, dt.UTC)
    return moment.strftime(pattern.replace("%f", f"{ms % 1000:03}"))


TIMES = {
    "ISO with zone": lambda ms: at(ms, "%Y-%m-%dT%H:%M:%S.%fZ"),
    "ISO with offset": lambda ms: at(ms + 3_600_000, "%Y-%m-%dT%H:%M:%S.%f+01:00"),
    "ISO without zone": lambda ms: at(ms, "%Y-%m-%d %H:%M:%S.%f"),
    "German": lambda ms: at(ms, "%d.%m.%Y %H:%M:%S,%f"),
    "American": lambda ms: at(ms, "%m/%d/%Y %I:%M:%S.%f %p"),
    "month by name": lambda ms: at(ms, "%d/%b/%Y:%H:%M:%S.%f +0000"),
    "time of day": lambda ms: at(ms, "%H:%M:%S.%f"),
    "seconds since 1970": lambda ms: f"{(BEGIN + ms) / 1000}",
    "ms since 1970": lambda ms: str(BEGIN + ms),
    "us since 1970": lambda ms: str((BEGIN + ms) * 1000),
    "ns since 1970": lambda ms: str((BEGIN + ms) * MS),
    "seconds": lambda ms: f"{ms / 1000:.3f}",
    "decimal comma": lambda ms: f"{ms / 1000:.4f}".replace(".", ","),
}
NAMES = {
    "process": ["process", "Client", "worker_id", "Thread Name"],
    "operation": ["operation", "op", "f", "Action"],
    "key": ["key", "k", "Register"],
    "value": ["value", "Val", "arg"],
    "outcome": ["outcome", "Status", "result", "success"],
    "start": ["start", "Begin", "invoke", "startTime", "Started at", "call"],
    "end": ["end", "finished", "return", "end_time", "Completed"],
}
OUTCOMES = {
    "ok": ["ok", "OK", "success", "true", "200"],
    "fail": ["fail", "Failed"],
    "info": ["timeout", "error", "500"],
}


def draw_rows(draw: random.Random, stale: float = 0.02) -> list[dict]:
    """Draw operations on registers. This share of the reads is stale."""
    moments = iter(sorted(draw.sample(range(1, 60_000), 400)))
    state: dict[str, list[int | None]] = {"x": [None], "y": [None]}
    processes, unused = [0, 1, 2, 3], 4
    running: dict[int, dict] = {}
    rows: list[dict] = []
    first = 0
    for number in range(80):
        place = draw.randrange(len(processes))
        process = processes[place]
        now = next(moments) if number else first
        row = running.pop(process, None)
        if row is None:
            f, key = draw.choice(["read", "write"]), draw.choice("xy")
            row = {
                "process": process,
                "operation": f,
                "key": key,
                "value": None,
                "outcome": "info",
                "start": now,
                "end": None,
            }
            running[process] = row
            rows.append(row)
            if f == "write":
                row["value"] = number
            continue
        row["end"], row["outcome"] = now, draw.choice(["ok", "ok", "ok", "ok", "fail", "info"])
        versions = state[row["key"]]
        if row["operation"] == "read":
            row["value"] = (
                versions[-2 if draw.random() < stale and versions[1:] else -1] if row["outcome"] == "ok" else None
            )
        elif row["outcome"] != "fail":
            versions.append(row["value"])
        if row["outcome"] == "info":
            processes[place], unused = unused, unused + 1
    return rows


def as_ops(rows: list[dict]) -> list[Op]:
    """Return the operations as a harness records them."""
    events = [(row["start"], "invoke", row) for row in rows]
    events += [(row["end"], row["outcome"], row) for row in rows if row["end"] is not None]
    ops = []
    for index, (ms, kind, row) in enumerate(sorted(events, key=lambda event: event[0])):
        value = None if row["operation"] == "read" and kind != "ok" else row["value"]
        ops.append(Op(index, ms * MS, row["process"], kind, row["operation"], [row["key"], value]))
    return ops


def as_table(rows: list[dict], draw: random.Random, form: str) -> str:
    """Return the operations as a spreadsheet with names, separators and orders that are drawn."""
    columns = list(NAMES)
    draw.shuffle(columns)
    names = {role: draw.choice(NAMES[role]) for role in columns}
    prefix = draw.choice(["", "client ", "worker-"])
    nothing = draw.choice(["null", "nil", ""])

    def cell(role: str, row: dict) -> str:
        value = row[role]
        if role in ("start", "end"):
            return "" if value is None else TIMES[form](value)
        if role == "outcome":
            return draw.choice(OUTCOMES[value])
        if role == "process":
            return f"{prefix}{value}"
        return nothing if value is None else str(value)

    text = io.StringIO()
    writer = csv.writer(text, delimiter=draw.choice(",;\t|"), quoting=draw.choice([csv.QUOTE_ALL, csv.QUOTE_MINIMAL]))
    writer.writerow([names[role] for role in columns])
    writer.writerows([cell(role, row) for role in columns] for row in draw.sample(rows, len(rows)))
    return text.getvalue()


@pytest.mark.parametrize("form", TIMES)
def test_a_spreadsheet_has_the_operations_that_a_harness_records(form):
    draw = random.Random(form)
    rows = draw_rows(draw)
    expected = [(op.time, op.process, op.type, op.f, op.value) for op in as_ops(rows)]
    assert entries(load(as_table(rows, draw, form))) == expected


# What has two readings is an error.


@pytest.mark.parametrize(
    ("start", "end", "cell", "reason"),
    [
        (["1,234", "999"], ["1,300", "2,500"], "row 2, column 'start': '1,234'", "can be 1234 or 1.234"),
        (
            ["03/04/2026 10:00", "03/04/2026 10:01"],
            ["03/04/2026 10:01"] * 2,
            "row 2, column 'start'",
            "day, month, year",
        ),
        (["1798139101", "1798139101500"], ["", ""], "row 3, column 'start'", "counts ms since 1970"),
        (["23:59:58", "00:00:01"], ["23:59:59", "00:00:02"], "column 'end': '23:59:59'", "midnight"),
        (["59:58.1", "00:01.2"], ["59:59.1", "00:02.2"], "column 'end': '59:59.1'", "has no hour"),
        (["2026-12-24T10:00Z", "2026-12-24 10:01"], ["", ""], "row 3, column 'start'", "no time zone"),
        (["2026-12-24 10:00 IST", "2026-12-24 10:01 UTC"], ["", ""], "row 3, column 'start'", "IST"),
        (["2026-12-24 10:00", "10:01"], ["", ""], "row 3, column 'start'", "no date"),
        (["2026-12-24 10:00", "17"], ["2026-12-24 10:01", ""], "row 3, column 'start'", "not a time"),
        (["1.7981E+12", "1.7981E+12"], ["", ""], "row 2, column 'start'", "lost its last digits"),
        (["2026-02-30 10:00", "2026-02-28 10:00"], ["", ""], "row 2, column 'start'", "no date that fits"),
        (["soon", "10:00"], ["", ""], "row 2, column 'start'", "not a time"),
        (["", "10:00"], ["10:00", ""], "row 2, column 'start'", "missing"),
        (["12", "5"], ["11", ""], "row 2, column 'end'", "ended before it began"),
    ],
)
def test_a_time_that_can_be_read_in_two_ways_is_an_error(start, end, cell, reason):
    rows = [f"{at};write;{at};ok;{start[at]};{end[at]}" for at in range(2)]
    refuses(table(*rows, header=HEADER.replace(",", ";")), cell, reason)


@pytest.mark.parametrize(
    ("row", "cell", "reason"),
    [
        ("2;write;1,234;ok;5;6", "row 4, column 'value'", "can be 1234 or 1.234"),
        ("2;write;1.234;ok;5;6", "row 4, column 'value'", "can be 1234 or 1,234"),
        ("2;cas;1,234;ok;5;6", "row 4, column 'value'", "one number or two"),
        ("2;cas;7;ok;5;6", "row 4, column 'value'", "[3, 4]"),
        ("2;write;;ok;5;6", "row 4, column 'value'", "has no value"),
        ("2;write;3;1;5;6", "row 4, column 'outcome'", "success or failure"),
        (";write;3;ok;5;6", "row 4, column 'process'", "missing"),
        ("2;;3;ok;5;6", "row 4, column 'operation'", "missing"),
        ("2;read;;ok;5;6\n2;read;null;ok;7;8", "row 4, column 'value'", "write null"),
        ("2;write;3;ok;5;6;7", "row 4 has 7 cells", "quotes"),
    ],
)
def test_a_cell_that_can_be_read_in_two_ways_is_an_error(row, cell, reason):
    refuses(table("0;write;1;ok;1;2", "1;read;1;ok;3;4", row, header=HEADER.replace(",", ";")), cell, reason)


def test_reads_without_any_result_are_an_error():
    refuses(table("0,write,1,ok,1,2", "1,read,,ok,3,4"), "row 3, column 'value'", "no read has a result")


def test_other_rows_decide_what_a_cell_means():
    header = HEADER.replace(",", ";")
    found = load(table("0;write;1;ok;1,234;1,5", "1;write;2;ok;2,25;3", header=header))
    assert [op.time // MS for op in found.ops()] == [0, 266, 1016, 1766]
    found = load(table("0;write;1.234;ok;1,5;1,75", "1;write;2;ok;2,25;3", header=header))
    assert values(found) == [1234, 2]
    found = load(table("0;write;1;ok;03/04/2026;04/04/2026", "1;write;2;ok;13/04/2026;14/04/2026", header=header))
    assert [op.time // (86_400_000 * MS) for op in found.ops()] == [0, 1, 10, 11]


# Time does not order more than it shows.


def orders(text: str) -> set[tuple[int, int]]:
    """The pairs of rows of which the first one had ended when the second one began."""
    ended: list[int] = []
    pairs = set()
    for op in load(text).ops():
        row = (op.ext or {})["row"]
        if op.type == "invoke":
            pairs |= {(before, row) for before in ended}
        else:
            ended.append(row)
    return pairs


def test_operations_within_one_tick_of_the_clock_are_concurrent():
    assert orders(table("0,write,1,ok,5,6", "1,write,2,ok,6,7", "2,write,3,ok,7,8")) == {(2, 4)}
    day = "2026-12-24 19:05:0"
    # The end has whole seconds, so the operation may have ended after 2.5.
    assert orders(table(f"0,write,1,ok,{day}1.5,{day}2", f"1,write,2,ok,{day}2.5,{day}4")) == set()
    assert orders(table(f"0,write,1,ok,{day}1.5,{day}2", f"1,write,2,ok,{day}3.0,{day}4")) == {(2, 3)}


def test_a_duration_is_as_exact_as_its_parts():
    header = "process,operation,value,start,latency_ms"
    day = "2026-12-24 19:05:0"
    rows = [f"0,write,1,{day}1,12", f"1,write,2,{day}2,12", f"2,write,3,{day}3,12"]
    assert orders(table(*rows, header=header)) == {(2, 4)}
    assert orders(table(*rows, header=header.replace("start", "end"))) == {(2, 4)}


def test_operations_of_a_process_follow_each_other_if_the_clock_allows_it():
    # Row 2 ended in the tick in which row 3 of the same process began; row 4 is concurrent with both.
    found = load(table("0,write,1,ok,5,6", "0,read,1,ok,6,7", "1,write,2,ok,6,6"))
    assert [(op.process, op.type) for op in found.ops()][:4] == [(0, "invoke"), (1, "invoke"), (0, "ok"), (0, "invoke")]
    assert not found.reading.assumed
    # With the same times, any of them may be the first one.
    found = load(table("0,write,1,ok,5,5", "0,read,1,ok,5,5"))
    assert {op.process for op in found.ops()} == {0, 1}
    assert "order in their process" in found.reading.assumed[0]


def test_a_process_with_several_operations_at_a_time_becomes_several():
    found = load(table("7,write,1,ok,1,5", "7,write,2,ok,2,6", "7,write,3,ok,7,8"))
    assert [op.process for op in found.ops()] == [7, 8, 7, 8, 7, 7]
    assert "row 3" in found.reading.assumed[0]


@pytest.mark.long
def test_the_order_claims_no_more_than_the_times():
    """All pairs of operations in random tables, with a clock of few ticks."""
    for seed in range(80):
        draw = random.Random(seed)
        rows = []
        for process in range(3):
            now = 0
            for _ in range(3):
                start = now + draw.randrange(2)
                now = start + draw.randrange(3)
                rows.append((process, start, now))
        found = orders(
            table(*(f"{process},write,{at},ok,{start},{end}" for at, (process, start, end) in enumerate(rows)))
        )
        for first, (process, _, end) in enumerate(rows):
            for second, (other, start, _) in enumerate(rows):
                if process != other:
                    assert ((first + 2, second + 2) in found) == (end < start), (seed, first, second)
                elif end < start:
                    assert (first + 2, second + 2) in found


# Files as people save them.

SMALL = table("0,write,1,ok,1,2", "1,read,1,ok,3,4")


@pytest.mark.parametrize(
    "content",
    [
        SMALL.encode("utf-8-sig"),
        SMALL.encode("utf-16"),
        SMALL.encode("utf-16-le"),
        SMALL.encode("utf-16-be"),
        SMALL.replace("\n", "\r\n").encode(),
        SMALL.replace("\n", "\r").encode(),
        SMALL.replace("\n", "\n\n").encode(),
        SMALL.replace("\n", ",\n").encode(),
        SMALL.replace(",", " | ").encode(),
        f"sep=;\n{SMALL.replace(',', ';')}".encode(),
        f"Run 7,,\n,,,,,\n{SMALL}Total,,2,,4,6\n(2 rows)\n".encode(),
        f"{SMALL}{SMALL.splitlines()[0]}\n,,,,,\n".encode(),
    ],
)
def test_encodings_line_ends_titles_and_sums_change_nothing(content):
    assert entries(load(content)) == entries(load(SMALL))


def test_text_in_an_old_encoding():
    found = load(table("0,write,Köln,ok,1,2").encode("cp1252"))
    assert values(found) == ["Köln"]
    assert found.reading.assumed == ["Windows-1252 instead of UTF-8"]


def test_a_line_that_was_cut_off_is_ignored():
    found = load(f"{SMALL}2,write,")
    assert entries(found) == entries(load(SMALL))
    assert "incomplete" in found.warnings[0]


def test_a_workbook_is_refused_with_the_way_out():
    with pytest.raises(UsageError, match=r"workbook.*CSV"):
        load(b"PK\x03\x04 [Content_Types].xml")


def test_a_table_of_something_else_is_no_history():
    refuses("name,age,city\na,3,b\nc,4,d\n", "neither JSON")
    refuses("time,process,type,f\n1,0,invoke,read\n2,0,ok,read\n", "'type' has invocations and completions")


# Kinds of histories, and the columns.


@pytest.mark.parametrize(
    ("text", "kind", "results"),
    [
        ("op,key,value,start,end\nput,a,x,1,2\nappend,a,y,3,4\nget,a,xy,5,6\nget,b,,7,8", "kv",
         [["a", "x"], ["a", "y"], ["a", "xy"], ["b", ""]]),
        ("op,key,input,output,start,end\nput,a,5,,1,2\nget,a,,5,5,6\nget,b,,,7,8", "register",
         [["a", 5], ["a", 5], ["b", None]]),
        ("type;key;value;start;end\nappend;x;1;1;2\nread;x;[1];3;4", "list-append",
         [[["append", "x", 1]], [["r", "x", [1]]]]),
        ('f;value;start;end\ntxn;[["append", "x", 1]];1;2\ntxn;[[:r :x [1]]];3;4', "list-append",
         [[["append", "x", 1]], [["r", "x", [1]]]]),
        ("op;value;start;end\nadd;1;1;2\nadd;2;1;2\nread;1, 2;3;4", "set", [1, 2, [1, 2]]),
        ("op;value;start;end\nincrement;;1;2\nadd;2;1;2\nread;3;3;4", "counter", [1, 2, 3]),
        ("op;from;to;amount;balances;start;end\ntransfer;a;b;5;;1;2\nread;;;;{'a': 5, 'b': 15};3;4", "bank-totals",
         [{"from": "a", "to": "b", "amount": 5}, {"a": 5, "b": 15}]),
        ("op;value;start;end\nenqueue;a;1;2\ndequeue;a;3;4\ndequeue;;5;6", "queue", ["a", "a", None]),
        ("op;expected;value;start;end\nwrite;;1;1;2\ncas;1;2;3;4\nread;;2;5;6", "register", [1, [1, 2], 2]),
        ("op;value;start;end\nwrite;1;1;2\ncas;1 -> 2;3;4\nread;2;5;6", "register", [1, [1, 2], 2]),
    ],
)  # fmt: skip
def test_operations_become_those_of_a_known_kind(text, kind, results, tmp_path):
    (tmp_path / "table.csv").write_text(text)
    found, history = judge_file(tmp_path / "table.csv")
    assert (found.kind, found.valid) == (kind, True)
    assert values(history) == results


def test_outcomes():
    words = [
        "ok",
        "Success",
        "TRUE",
        "201",
        "fail",
        "rejected",
        "404",
        "error",
        "false",
        "503",
        "408",
        "Timeout",
        "odd",
    ]
    found = load(table(*(f"{at},write,{at},{word},{at * 10},{at * 10 + 5}" for at, word in enumerate(words))))
    types = [op.type for op in found.ops() if op.type != "invoke"]
    assert types == ["ok"] * 4 + ["fail"] * 3 + ["info"] * 6
    assert found.reading.assumed == ["unknown outcome for 'odd'"]


def test_a_result_or_an_error_may_say_that_the_operation_failed():
    def types(*rows: str) -> list[str]:
        return [op.type for op in load("\n".join(rows)).ops() if op.type != "invoke"]

    writes = ["write,1,ok,1,2", "write,2,timeout,3,4", "write,3,500,5,6"]
    assert types("op,arg,result,start,end", *writes, "read,,1,7,8", "read,,error,9,10") == [
        "ok",
        "info",
        "info",
        "ok",
        "info",
    ]
    assert types("op,value,error,start,end", "write,1,,1,2", "write,2,connection reset,3,4") == ["ok", "info"]


def test_the_date_may_have_a_column_of_its_own():
    found = load(
        table(
            "1,write,1,2026-12-25,00:01,00:02", "0,write,2,2026-12-24,23:58,23:59", header="p,op,value,date,start,end"
        )
    )
    assert [op.value for op in found.ops()] == [2, 2, 1, 1]


def test_names_of_columns_can_be_given(tmp_path):
    path = tmp_path / "table.csv"
    path.write_text("Wer;Was;Wert;Von;Ping\n1;write;1;0.5;20\n2;read;1;0.75;10\n")
    columns = {"process": "wer", "operation": "Was", "value": "Wert", "start": "Von", "duration_ms": "Ping"}
    _, history = judge_file(path, columns=columns)
    assert [op.time // MS for op in history.ops()] == [0, 20, 250, 260]
    convert(Source.open(path), str(tmp_path / "history.jsonl"), columns)
    assert entries(History.load(tmp_path / "history.jsonl")) == entries(history)
    for wrong, hint in (({"operation": "Wass"}, "did you mean 'Was'"), ({"strat": "Von"}, "did you mean 'start'")):
        with pytest.raises(UsageError, match=hint):
            judge_file(path, columns=columns | wrong)
    with pytest.raises(UsageError, match="choose with --columns operation=NAME,start=NAME,end=NAME from 'Wer', 'Was'"):
        judge_file(path)
    with pytest.raises(UsageError, match="no entry has a field"):
        judge_file(tmp_path / "history.jsonl", columns=columns)


def test_anomalies_name_rows(tmp_path):
    path = tmp_path / "table.csv"
    path.write_text(table("1,read,1,ok,30,40", "0,write,2,ok,11,20", "0,write,1,ok,1,10"))
    results, history = judge_file(path)
    assert results.valid is False
    assert 2 in results.verdicts[0].anomalies[0].ops
    assert (history.number(0), history.position(2)) == (4, 4)


@pytest.mark.long
def test_damaged_tables_give_a_history_or_an_error():
    whole = as_table(draw_rows(random.Random(1))[:12], random.Random(1), "German")
    pieces = [
        "",
        "²",
        "9" * 5000,
        "1e999999",
        "1e-999999",
        "\0",
        '"',
        "\n",
        ";",
        "[" * 2000,
        "(b'1', 2j)",
        "null",
        "7",
        "\ud83d",
    ]
    for seed in range(60):
        draw = random.Random(seed)
        text = whole
        for _ in range(draw.randrange(1, 4)):
            start = draw.randrange(len(text))
            text = text[:start] + draw.choice(pieces) + text[start + draw.choice([0, 1, 5]) :]
        with contextlib.suppress(UsageError):
            load(text.encode("utf-8", "surrogatepass"))


def test_the_commands_take_names_of_columns(tmp_path, capsys):
    path = tmp_path / "table.csv"
    path.write_text("Who,What,Text,Sent at,Answer\n1,write,1,1,2\n2,read,1,3,4\n")
    columns = "process=Who,operation=What,value=Text,start=Sent at,end=Answer"
    assert invoke(["check", str(path), "--columns", columns]) == ExitCode.VALID
    assert "register history, 2 operations, spreadsheet" in " ".join(capsys.readouterr().out.split())
    assert invoke(["convert", str(path), "-", "--columns", columns]) == ExitCode.VALID
    assert capsys.readouterr().out.count('"row":3') == 2
    with pytest.raises(UsageError, match="--columns must be names such as start=Begin,end=Finish, not 'start'"):
        invoke(["check", str(path), "--columns", "start"])


@pytest.mark.long
@pytest.mark.parametrize(
    "clock",
    [
        lambda start, end: (start // 1000, end // 1000),
        lambda start, end: (round(start / 1000), round(end / 1000)),
        lambda start, end: (start / 1000, end // 1000),
        lambda start, end: (start // 1000, end / 1000),
    ],
    ids=["whole seconds", "rounded seconds", "exact start", "exact end"],
)
def test_a_coarse_clock_never_causes_a_false_alarm(clock, tmp_path):
    for seed in range(2 * properties.SEEDS):
        lines = ["process,f,key,value,outcome,start_s,end_s"]
        for row in draw_rows(random.Random(seed), stale=0):
            start, end = clock(row["start"], row["end"] or 0)
            value = "null" if row["value"] is None else row["value"]
            end = "" if row["end"] is None else end
            lines.append(f"{row['process']},{row['operation']},{row['key']},{value},{row['outcome']},{start},{end}")
        path = tmp_path / f"{seed}.csv"
        path.write_text("\n".join(lines))
        assert judge_file(path)[0].valid is True, seed
