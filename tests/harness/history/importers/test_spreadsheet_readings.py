"""A guess about a spreadsheet never decides its verdict."""

import random
import shlex

import pytest

from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.config.option_types import COLUMNS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.source import Source


def in_turn(header: str, *rows: str) -> str:
    """Return a table whose operations follow each other. Each has a client of its own, unless the header has one."""
    own = "client" not in header
    lines = [f"{f'{at},' * own}{row},{at * 10 + 1},{at * 10 + 5}" for at, row in enumerate(rows)]
    return "\n".join([f"{'client,' * own}{header},start,end", *lines, ""])


def timed(header: str, *rows: str) -> str:
    return "\n".join([f"client,op,value,{header}", *rows, ""])


def judge(text: str, columns: str = "", **options):
    given = COLUMNS.convert(columns) if columns else None
    return judge_file(Source.of(text.encode(), "it"), columns=given, **options)[0]


VALUE, RESULT, STATUS = "op,value", "op,value,result", "op,key,value,status"
CAS, TXN = "op,expected,value,output,status", "client,txn,op,key,value,status"
MINUTE, DAY = "2026-05-20 10:00,2026-05-20 10:00", "2026-10-25"

# Each case has a table, and its verdict; or the verdicts under the options that its refusal names.
CASES = {
    # Values and outcomes.
    "a written word is a value": (in_turn(VALUE, "write,failed", "write,paid", "read,failed"), False),
    "also beside outcomes": (in_turn(RESULT, "write,pending,ok", "write,paid,ok", "read,,pending"), False),
    "a written status is a value": (in_turn(RESULT, "write,404,ok", "write,500,ok", "read,,404"), False),
    "the same, fresh": (in_turn(RESULT, "write,404,ok", "write,200,ok", "read,,200"), True),
    "a sum like a status": (in_turn(RESULT, "add,100,ok", "add,150,ok", "read,,100"), False),
    "a change returns the old value": (in_turn(RESULT, "write,error,", "write,b,error", "read,,error"), False),
    "a read fails": (in_turn(RESULT, "write,1,ok", "read,,timeout", "read,,1"), True),
    "results have only outcomes": (in_turn(RESULT, "write,1,ok", "write,2,ok", "read,1,ok"), False),
    "results have messages": (in_turn(RESULT, "write,1,ok", "read,,connection reset", "read,1,ok"), True),
    "an output has only failures": (in_turn("op,value,output", "write,1,", "read,,timeout", "read,1,"), True),
    "results repeat the status": (in_turn(f"{RESULT},status", "write,1,ok,200", "read,1,ok,200"), True),
    "a word that nobody wrote": (in_turn(VALUE, "write,1", "read,error"), {"unclear=info": True, "unclear=ok": False}),
    "a message": (in_turn(RESULT, "write,1,ok", "read,,ERR reset"), {"unclear=info": True, "unclear=ok": False}),
    "a status as result": (in_turn(RESULT, "put,1,200", "get,,503"), {"unclear=info": True, "unclear=ok": False}),
    "a value or a failure": (
        in_turn(RESULT, "write,fail,ok", "write,b,ok", "read,,fail"),
        {"unclear=info": True, "unclear=ok": False},
    ),
    "an anomaly under both": (in_turn(VALUE, "write,1", "read,error", "write,2", "read,1"), False),
    "not found": (in_turn(STATUS, "put,x,1,200", "get,x,no such page,404 Not Found"), False),
    "not found, rightly": (in_turn(STATUS, "get,x,,404", "put,x,1,201", "delete,x,,204", "get,x,,NOT_FOUND"), True),
    "statuses as floats": (in_turn(STATUS, "put,x,1,200.0", "get,x,,404.0"), False),
    "not found as error": (in_turn("op,value,error", "put,1,", "get,,key not found"), False),
    "no leader is found": (in_turn("op,value,error", "put,1,", "get,,leader not found", "get,1,"), True),
    "no counter is found": (in_turn(STATUS, "get,x,,404", "incr,x,,200", "get,x,1,200"), True),
    "a status of a proxy": (in_turn(STATUS, "put,x,1,460", "get,x,1,200"), True),
    "a refused write is read": (in_turn(STATUS, "put,x,1,403", "put,y,1,200", "get,x,1,200"), False),
    "accepted": (in_turn(STATUS, "put,x,1,202", "get,x,null,200"), {"unclear=info": True, "unclear=ok": False}),
    "cas answers 0": (in_turn(CAS, "write,,1,,ok", "cas,5,6,0,ok", "read,,,1,ok"), True),
    "cas answers false, and writes": (in_turn(CAS, "write,,1,,ok", "cas,1,6,False,ok", "read,,,6,ok"), False),
    "cas answers true, wrongly": (in_turn(CAS, "write,,1,,ok", "cas,5,6,true,ok"), False),
    "cas answers what it saw": (
        in_turn(CAS, "write,,2,,ok", "cas,5,6,2,ok", "read,,,2,ok"),
        {"unclear=info": True, "unclear=ok": False},
    ),
    "a lock is not granted": (in_turn("op,key,output,status", "acquire,a,true,ok", "acquire,a,false,ok"), True),
    "a write with a condition": (
        in_turn(CAS, "write,,1,,ok", "write,1,2,,ok", "write,1,3,,ok"),
        {"writes=plain": True, "writes=cas": False},
    ),
    # Spellings.
    "versions": (in_turn(VALUE, "write,2.10", "write,2.1", "read,2.10"), False),
    "versions in a cas": (in_turn(VALUE, "write,2.1", "write,2.10", "cas,[2.10 3]", "read,3"), True),
    "integers as floats": (in_turn(RESULT, "write,5,ok", "read,,5.0"), True),
    "a zero is lost": (in_turn(VALUE, "write,1.10", "read,1.1"), {"values=numbers": True, "values=text": False}),
    "an exponent": (
        in_turn(VALUE, "write,1e3", "write,1000", "read,1e3"),
        {"values=numbers": True, "values=text": False},
    ),
    "none is written": (in_turn(VALUE, "write,none", "read,null"), {"values=numbers": True, "values=text": False}),
    "keys 1 and 1.0": (in_turn(STATUS, "write,1,a,ok", "write,1.0,b,ok", "read,1,a,ok"), True),
    # Counters and queues.
    "amounts": (in_turn("op,delta,value", "incr,5,", "incr,5,", "read,,10"), True),
    "an increment is lost": (in_turn("op,output", "incr,1", "incr,1", "get,1"), False),
    "one sum twice": (in_turn("op,output", "incr,1", "incr,1", "get,2"), {"sums=ignored": True}),
    "sums as values": (in_turn(VALUE, "incr,1", "incr,2", "get,2"), {"output=": False, "value=,output=value": True}),
    "queues": (in_turn(STATUS, "enqueue,p,a,ok", "dequeue,q,,ok", "dequeue,p,a,ok", "drain,p,,ok"), True),
    "the wrong queue": (in_turn(STATUS, "enqueue,p,a,ok", "dequeue,q,a,ok"), False),
    # Columns and rows.
    "tables": (in_turn("op,table,key,value", "write,a,x,1", "write,b,x,2", "read,a,x,1"), True),
    "an unusual key": (
        in_turn("op,user,value", "write,a,1", "write,b,2", "read,a,1"),
        {"key=user": True, "key=": False},
    ),
    "a target is no account": (
        in_turn("op,target,value", "write,a,1", "write,b,2", "read,a,1"),
        {"key=target": True, "key=": False},
    ),
    "an unusual outcome": (
        in_turn("op,value,rc", "write,1,ok", "write,2,fail", "read,2,ok"),
        {"outcome=rc": False, "outcome=": True},
    ),
    "a remark": (in_turn("op,value,note", "write,1,a", "write,2,b", "read,1,c"), False),
    "a key named total": (in_turn("key,op,value", "total,write,1", "total,write,2", "total,read,1"), False),
    "a session goes on after a timeout": (
        "client,op,value,start,end\n1,write,1,1,2\n1,read,,3,\n1,read,null,5,6\n",
        False,
    ),
    # Transactions.
    "write skew": (
        in_turn(TXN, "1,a,read,x,null,ok", "2,b,read,y,null,ok", "1,a,write,y,1,ok", "2,b,write,x,1,ok"),
        False,
    ),
    "a write before its commit": (
        in_turn(TXN, "1,a,begin,,,ok", "1,a,write,x,1,ok", "2,,read,x,null,ok", "1,a,commit,,,ok", "2,,read,x,1,ok"),
        True,
    ),
    "a write that is rolled back": (in_turn(TXN, "1,a,write,x,1,ok", "1,a,rollback,,,ok", "2,b,read,x,1,ok"), False),
    "no row has the commit": (
        in_turn(TXN, "1,a,write,x,1,ok", "1,a,write,y,1,ok", "2,b,read,x,null,ok"),
        {"commit=later": True, "commit=last-row": False},
    ),
    "a transaction in each row": (in_turn(TXN, "1,a,write,x,1,ok", "1,b,write,x,1,ok", "2,c,read,x,1,ok"), True),
    # Times.
    "seconds with decimals": (timed("start,latency_ms", "1,write,1,0.1,5", "2,read,null,0.4,5"), False),
    "any unit": (timed("start,latency_ms", "1,write,1,100,5", "1,write,2,400,5", "2,read,2,900,5"), True),
    "the unit decides": (
        timed("start,latency_ms", "1,write,1,100,50", "2,read,null,120,5", "1,read,1,200,5"),
        {"start_ms=start": True},
    ),
    "close calls confirm the unit": (
        timed("start,latency_ms", *(f"1,write,{n},{n * 60},50" for n in range(10)), "2,read,8,550,20"),
        True,
    ),
    "durations in a smaller unit": (
        timed("start,latency", "1,write,1,100,5000", "1,write,2,400,5000", "2,read,1,900,5000"),
        {"start_ms=start,duration_ms=latency": True},
    ),
    "durations in a larger unit": (
        timed("start,latency", "1,write,1,100000,50", "2,read,null,120000,5", "1,read,1,200000,5"),
        {"start_ms=start,duration_ms=latency": False},
    ),
    "a return is no end": (timed("return,start,duration", "1,write,70,,1,2", "2,read,,null,5,2"), False),
    "zones": (timed("start,end", "1,write,1,10:00:05 UTC,10:00:06 UTC", "2,read,null,06:00:01 EDT,06:00:02 EDT"), True),
    "noon": (
        timed("start,end", f"1,write,1,{DAY} 11:59:58,{DAY} 11:59:59", f"2,read,1,{DAY} 01:00:01,{DAY} 01:00:02"),
        {"order=times": False},
    ),
    "summer time ends": (
        timed("start,end", f"1,write,1,{DAY} 02:59:58,{DAY} 02:59:59", f"2,read,1,{DAY} 02:00:01,{DAY} 02:00:02"),
        {"order=times": False},
    ),
    "one minute, and no anomaly in the rows": (
        timed("start,end", f"1,write,1,{MINUTE}", f"1,write,2,{MINUTE}", f"1,read,2,{MINUTE}"),
        True,
    ),
    "one minute, and a client for each row": (
        timed("start,end", f"1,write,1,{MINUTE}", f"2,write,2,{MINUTE}", f"3,read,1,{MINUTE}"),
        {"order=rows": False, "order=times": True},
    ),
    "the second client misses its write": (
        timed("start,end", "1,write,1,5,5", "1,read,1,5,5", "2,write,2,5,5", "2,read,null,5,5", "3,read,2,9,9"),
        {"order=rows": False, "order=times": True},
    ),
    "a duration orders no calls": (
        timed("start,latency_ms", f"1,write,1,{DAY} 10:00:00,9", f"1,read,1,{DAY} 10:00:00,2"),
        True,
    ),
}


@pytest.mark.parametrize("name", [name for name, (_, expected) in CASES.items() if isinstance(expected, bool)])
def test_a_table_whose_readings_agree_has_their_verdict(name):
    text, expected = CASES[name]
    assert judge(text).valid is expected


@pytest.mark.long
@pytest.mark.parametrize("name", [name for name, (_, expected) in CASES.items() if isinstance(expected, dict)])
def test_a_refusal_names_the_options_that_settle_the_verdict(name):
    text, expected = CASES[name]
    with pytest.raises(UsageError) as refusal:
        judge(text)
    for option, valid in expected.items():
        assert option in str(refusal.value)
        results = judge(text, option)
        assert results.valid is valid
        again = judge(text, results.reading.columns)
        assert (again.valid, again.reading.columns) == (valid, results.reading.columns)


def test_a_status_404_may_be_a_failure():
    assert judge(in_turn(STATUS, "put,x,1,200", "get,x,,404", "get,x,1,200"), "missing=fail").valid is True
    with pytest.raises(UsageError, match="missing takes fail or absent"):
        judge(in_turn(STATUS, "put,x,1,200"), "missing=no")


def test_a_timeout_does_not_end_a_session(tmp_path):
    text = in_turn("client,op,value,status", "1,write,1,ok", "1,read,,timeout", "1,read,null,ok")
    assert judge(text, models=["read-your-writes"]).valid is False
    convert(Source.of(text.encode(), "it"), str(tmp_path / "it.jsonl"))
    assert judge_file(tmp_path / "it.jsonl")[0].valid is False


def test_convert_names_the_other_readings(tmp_path):
    source = Source.of(in_turn(VALUE, "write,1", "read,error").encode(), "it")
    convert(source, str(tmp_path / "it.jsonl"))
    assert "unclear=ok" in source.warnings[0]


@pytest.mark.long
@pytest.mark.parametrize("header", ["start,end", "start,latency_ms", "end,latency_ms"])
def test_a_correct_store_with_many_calls_in_each_second_is_valid(header):
    for seed in range(3):
        draw, calls = random.Random(seed), []
        for client in range(3):
            now = 0
            for _ in range(6):
                start = now + draw.randrange(300)
                now = start + draw.randrange(1, 600)
                calls.append((draw.uniform(start, now), client, start, now))
        rows, state = [], "null"
        for number, (_, client, start, end) in enumerate(sorted(calls)):
            f = draw.choice(["read", "write"])
            state = number if f == "write" else state
            cells = {"start": f"10:00:{start // 1000:02}", "end": f"10:00:{end // 1000:02}", "latency_ms": end - start}
            rows.append(f"{client},{f},{state}," + ",".join(str(cells[name]) for name in header.split(",")))
        assert judge(timed(header, *rows)).valid is True, seed


def test_the_mapping_in_the_output_can_be_pasted(tmp_path, capsys):
    path = tmp_path / "table.csv"
    path.write_text("Who's it;op;a=b;date;Start, UTC;Ping;\n1;write;1;2026-12-24;10:00:01.5;20;x\n")
    options = ["--columns", "process=Who's it,value=#3,duration_ms=Ping,key=#7"]
    shown = []
    for _ in range(2):
        assert invoke(["check", str(path), *options]) in (0, 3)
        (line,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("columns:"))
        options = shlex.split(line)[1:]
        shown.append(options[1])
    mapping = "process=Who's it,operation=op,key=#7,value=#3,start=Start, UTC,duration_ms=Ping,date=date"
    assert shown == [mapping, mapping]


def test_a_malformed_result_in_a_transaction_of_several_rows_is_refused(tmp_path):
    file = tmp_path / "table.csv"
    file.write_text(
        "process,operation,value,output,transaction,start,end,outcome\n"
        '1,txn,"[[""r"",1,null]]","[[""r"",1]]",a,1,2,ok\n'
        '1,txn,"[[""w"",1,2]]",,a,3,4,ok\n'
    )
    with pytest.raises(UsageError, match="row 2, column 'output': a transaction is a list"):
        judge_file(file)
