"""A guess never decides a verdict: small histories that invite one, each with the exit codes that are right."""

import csv
from pathlib import Path

import pytest

from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.history.importers import native
from tests.support.needs import need_go

FOLDER = Path(__file__).parents[2] / "corpus" / "verdicts"
CASES = list(csv.DictReader((FOLDER / "expected.tsv").read_text().splitlines(), delimiter="\t"))


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["file"])
def test_the_exit_code_is_right(case):
    code = guarded(lambda: invoke(["check", str(FOLDER / case["file"]), *case["options"].split()]))
    assert str(int(code)) in case["expected"].split("|"), case["why"]


@pytest.mark.long
def test_the_exit_codes_are_the_same_with_the_go_program(monkeypatch):
    need_go()
    monkeypatch.setattr(native, "_WORTHWHILE", 0)
    for case in CASES:
        test_the_exit_code_is_right(case)
