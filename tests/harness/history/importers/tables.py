"""Draws spreadsheets of many forms, with some cells that are unusual or wrong."""

import csv
import datetime as dt
import io
import random
from collections.abc import Callable

from quorumquake.harness.core.encoding import decode
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.format import Malformed
from quorumquake.harness.history.importers.detection import format_of, with_meaning
from quorumquake.harness.history.importers.names import Given
from quorumquake.harness.history.importers.spreadsheet.rows import find_table
from quorumquake.harness.history.source import Source

OPERATIONS = [
    "read write", "read write cas", "get Put delete CAS", "txn", "read append", "read add", "get incr add",
    "insert read", "enqueue dequeue drain", "transfer read", "generate ts", "acquire release", "read write other",
    "read write write begin commit", "read append commit rollback", "read write txn",
]  # fmt: skip
VALUES = ["5.0", "05", "0", "-5", "+5", "5e0", "1.1", "1.10", "1,000", "1.000", "0.500", "1,5",
          "\u0665", "\uff15", "9" * 19, "", "null", "nil", "None", "a", "é", "404", "500", "200", "ok", "error",
          "not found", "1 2", "1->2", "[1, 2]", "[1.10, 2]", "[1 2]", "(1, 2)", "{'a': 1}", '"5"', "[", "a\nb",
          r"['\ud800']", "[[1, 2, 3]]", "[" * 600, "[" * 500 + "]" * 500,
          "false", "1.0000000000000000001"]  # fmt: skip
OUTCOMES = ["fail", "info", "timeout", "", "200", "200.0", "202", "404", "0", "1", "what", "not found", "FAILED"]
ODD_TIMES = ["", "null", "NaN", "0", "-3", "1e3", "1.5e-3", "5 ms", "1,000", "0,500", "1.000", "x", "9" * 20, "10:00",
             "2026-01-01", "2026-13-01 10:00:00", "2026-03-01T01:59:60", "03:00:61", "1772355600", "1\n2"]  # fmt: skip
DATES = ["%Y-%m-%dT%H:%M:%S.%f", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%S.%f+01:00", "%d.%m.%Y %H:%M:%S,%f", "%H:%M",
         "%m/%d/%Y %I:%M:%S %p", "%d/%b/%Y:%H:%M:%S.%f CET", "%H:%M:%S.%f", "%I:%M:%S", "%M:%S.%f", "%Y%m%dT%H%M%SZ",
         "%Y-%m-%d %I:%M:%S.%f123456789", "%Y-%m-%d"]  # fmt: skip
NUMBERS: list[Callable[[int], str]] = [
    str,
    lambda us: str(us // 1000),
    lambda us: str(us // 1000 - 5),
    lambda us: str(us / 10**6),
    lambda us: f"{us / 10**6:.3f}",
    lambda us: f"{us / 10**6:.4f}".replace(".", ","),
    lambda us: f"{us / 10**6:.13f}",
    lambda us: str(1_772_355_600 + us / 10**6),
    lambda us: str(1_772_355_600_000 + us // 1000),
    lambda us: str(1_772_355_600 + us // 10**6),
    lambda us: str(1_772_355_600 * 10**9 + us * 1000 + 1),
    lambda us: str(2**63 + us),
]
ANSWERS = ["order=rows", "order=times", "missing=fail", "unclear=ok", "values=text", "values=numbers", "writes=cas",
           "commit=last-row", "sums=ignored", "key="]  # fmt: skip


def draw_table(draw: random.Random) -> tuple[bytes, dict[str, str]]:
    """Draw a file, and a value of ``--columns``."""
    names = ["operation", "start", "end", "value"]
    if draw.random() < 0.2:
        names[draw.choice([1, 2, 2])] = draw.choice(["duration", "duration_ms", "duration_ms"])
    if draw.random() < 0.1:
        names[3] = "output"
    shares = {"process": 0.9, "key": 0.6, "outcome": 0.7, "output": 0.3, "transaction": 0.25, "error": 0.15, "": 0.1}
    shares |= dict.fromkeys(("expected", "amount", "namespace", "from", "to", "note", "date"), 0.08)
    names += [name for name, share in shares.items() if draw.random() < share and name not in names]
    draw.shuffle(names)
    rows = [[row.get(name.removesuffix("_ms"), "") for name in names] for row in _draw_rows(draw)]
    if draw.random() < 0.3:
        draw.shuffle(rows)
    for _ in range(draw.choice([0, 0, 0, 1, 2])):
        odd = [[], [""] * len(names), ["--"] * len(names), names, ["Total"], rows[0][:-1], [*rows[0], ""], rows[0] * 2]
        rows.insert(draw.randint(0, len(rows)), draw.choice([*odd, ["sum" * (name == "operation") for name in names]]))
    if draw.random() < 0.2 and (row := draw.choice(rows)) and row is not names:
        at, blank = draw.randrange(len(row)), draw.choice(" \t\n\x1c\xa0")
        row[at] = draw.choice([blank + row[at], row[at] + blank])
    text, ending = io.StringIO(), draw.choice(["\n", "\r\n", "\r"])
    writer = csv.writer(text, delimiter=draw.choice(",,;\t"), lineterminator=ending, quoting=draw.choice([0, 0, 1]))
    writer.writerows([["A title"]] * (draw.random() < 0.1) + [names, *rows])
    content = text.getvalue()[: draw.choice([None] * 9 + [-draw.randint(1, 20)])] + draw.choice([""] * 30 + ['"a\nb'])
    given = dict(answer.split("=") for answer in draw.sample(ANSWERS, draw.choice([0, 0, 0, 1, 2])))
    return content.encode(), given


def _draw_rows(draw: random.Random) -> list[dict[str, str]]:
    operations, rows = draw.choice(OPERATIONS).split(), []
    of_lists = bool({"append", "add", "insert", "drain"} & {*operations}) and draw.random() < 0.7
    tick, spell = draw.choice([1, 400, 400, 1000, 300_000, 300_000, 20 * 10**6, 10**9, 10**12]), _draw_clock(draw)
    odd_values, rate = draw.sample(VALUES, 4), draw.choice([0, 0.05, 0.3, 0.6])
    odd_outcomes = draw.sample(OUTCOMES, 2)
    odd_times, slips = draw.choice([0, 0, 0, 0.04]), draw.choice([0, 0, 0, 0.1])
    now = [0] * draw.randint(1, 4)

    def value(usual: object) -> str:
        return draw.choice(odd_values) if draw.random() < rate else str(usual)

    def time(us: int) -> str:
        return draw.choice(ODD_TIMES) if draw.random() < odd_times else spell(us)

    for number in range(draw.choice([1, 3, 8, 14, 30])):
        process, f, small = draw.randrange(len(now)), draw.choice(operations), draw.randint(1, 6)
        start = now[process] + draw.choice([0, 0, 1, 4]) * tick
        start -= draw.choice([2 * tick, 3500 * 10**6]) * (draw.random() < slips)
        now[process] = start + draw.choice([0, 1, 1, 3, 9]) * tick
        usual = {"cas": f"[{small}, 5]", "txn": f'[["append", 1, {small}], ["r", 2, [1]]]'}.get(f.lower(), small)
        usual = draw.choice([f"[1, {small}]", "[]", "1 2"]) if of_lists and f in ("read", "drain") else usual
        is_open = draw.random() < 0.07
        row = {"operation": f, "process": f"c{process}", "start": time(start), "date": "2026-03-01"}
        row |= {"end": "" if is_open else time(now[process]), "duration": str((now[process] - start) // 1000)}
        row |= {"value": value(usual), "output": value(draw.choice([usual, usual, "", "ok"])), "note": value("x")}
        row |= {name: draw.choice(["", value(small)]) for name in ("expected", "amount", "")}
        row |= {name: draw.choice(["1", "2", "2", "2.0", "x", ""]) for name in ("key", "namespace", "from", "to")}
        row["outcome"] = (
            draw.choice(odd_outcomes) if draw.random() < rate / 2 else draw.choice(["ok"] * 8 + OUTCOMES[:2])
        )
        row["error"] = draw.choice(["", "", "", value("reset")])
        row["transaction"] = draw.choice([str(number // 5)] * 6 + [""])
        rows.append(row)
    return rows


def _draw_clock(draw: random.Random) -> Callable[[int], str]:
    if draw.random() < 0.55:
        return draw.choice(NUMBERS)
    form = draw.choice(DATES)
    begin = dt.datetime(2026, 3, draw.choice([1, 25]), draw.choice([1, 2, 9, 12, 23]), 59, 58, tzinfo=dt.UTC)
    return lambda us: (begin + dt.timedelta(microseconds=us)).strftime(form)


def readings(content: bytes, given: dict[str, str], *, others: bool = True) -> list[object]:
    """Return all that the reader makes of a table, also in the ``others`` of its readings."""
    table = find_table(decode(content[: 1 << 16]).text, [])
    if table is None:
        return []
    try:
        sheet = with_meaning(lambda translation: translation, Source.of(content, "it"), Given(given))
    except UsageError as error:
        return [str(error)]
    lines = sheet.read(0, sheet.size)
    rows = sheet.numbers.tolist()
    found: list[object] = [lines, rows, sheet.assumed, sheet.needed, sheet.warnings, sheet.mapping, sheet.doubts]
    try:
        for block in format_of(sheet).blocks(sheet):
            found += [block.ops, block.start, *(each.tolist() for each in (*block[1:4], block.lengths))]
    except Malformed as error:
        found.append((sheet.line_of(error.at), str(error)))
    columns = [doubt.columns for doubt in sheet.doubts if doubt.columns and others]
    return found + [readings(content, {**given, **other}, others=False) for other in columns]
