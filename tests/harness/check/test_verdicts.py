"""A guess never decides a verdict: small histories that invite one, each with the exit codes that are right."""

import csv
import json
import re
from pathlib import Path

import pytest

from quorumquake.harness.cli import guarded, invoke
from tests.harness.check.test_vocabulary import FORMATS, call, events, in_turn, read, write

FOLDER = Path(__file__).parents[2] / "corpus" / "verdicts"
CASES = list(csv.DictReader((FOLDER / "expected.tsv").read_text().splitlines(), delimiter="\t"))


def exit_code(file: Path, options: str) -> int:
    return int(guarded(lambda: invoke(["check", str(file), *options.split()])))


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["file"])
def test_the_exit_code_is_right(case):
    assert str(exit_code(FOLDER / case["file"], case["options"])) in case["expected"].split("|"), case["why"]


# The same cases at the end of a long file.

ROUNDS = 600  # more than the samples from which the format, the kind and the meaning of columns are detected
SPELLINGS = [case for case in CASES if case["file"] >= "11"]
# Plain calls for each case, or for its group. They leave its objects as they were at first.
REGISTER = [write(7), read(7), write(None)]
KEYED = [write(7, key="p"), read(7, key="p")]
CALLS = {
    **dict.fromkeys(("11", "12a", "14c", "14d", "15", "16", "18", "23d", "23e", "23f"), REGISTER),
    **dict.fromkeys(("14a", "14b", "20", "23a", "23b", "23c", "23g", "23h", "23i"), KEYED),
    "12b": [call("acquire", process=5), call("release", process=5)],
    "22a": [call("add", [9, 0]), read([9, 0], asked=[9, None])],
    "22b": [read([])],
    "24a": [read(0)],
    "24b": [call("generate")],
    "24c": [call("txn", [["r", "p", None]])],
}


def behind_plain_lines(name: str, rounds: int) -> str:
    """Return a case behind many plain operations."""
    text, calls = (FOLDER / name).read_text(), in_turn((CALLS.get(name[:3]) or CALLS[name[:2]]) * rounds)
    if name.endswith(".csv"):
        header, _, rows = text.partition("\n")
        return FORMATS["csv"](as_rows(name, calls, header.split(","))) + rows
    if name.endswith(".edn"):
        entries = [{"index": at, **entry, "time": at} for at, entry in enumerate(events(calls))]
        later = re.sub(r"(:index|:time) (\d+)", lambda it: f"{it[1]} {int(it[2]) + len(entries)}", text)
        return FORMATS["edn"](entries) + later
    first = json.loads(text.partition("\n")[0])
    if first.get("type") != "invoke":
        return FORMATS["json"](as_rows(name, calls, first)) + text
    entries = [{field: it for field, it in entry.items() if field != "time"} for entry in events(calls)]
    dated = {"time": "2026-01-05T07:00:00Z"} if "time" in first else {}
    return FORMATS["json"](entry | dated for entry in entries) + text


def as_rows(name: str, calls: list[dict], fields) -> list[dict]:
    """Return whole operations with these fields. They run after those of the case, in other processes."""
    rows = []
    for at, each in enumerate(calls):
        row = each | {"client": 8, "process": 8, "op": each["f"], "status": "ok"}
        row |= {"value": at + 1} if each["f"] == "generate" else {}
        for field in ("start", "end"):
            row[field] = f"2026-03-01T11:00:00.{each[field]:07}Z" if name.startswith("23g") else each[field] + 100
        rows.append({field: row.get(field) for field in fields})
    return rows


@pytest.mark.long
@pytest.mark.parametrize("case", SPELLINGS, ids=lambda case: case["file"])
def test_the_exit_code_is_the_same_at_the_end_of_a_long_file(case, tmp_path, monkeypatch):
    for module in ("importers.json_file", "importers.jepsen"):
        monkeypatch.setattr(f"quorumquake.harness.history.{module}._BLOCK", 20_000)
    (file := tmp_path / case["file"]).write_text(behind_plain_lines(case["file"], ROUNDS))
    assert exit_code(file, case["options"]) == exit_code(FOLDER / case["file"], case["options"])
