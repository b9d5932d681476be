"""A guess never decides a verdict: small histories that invite one, each with the exit codes that are right."""

import csv
from pathlib import Path

import pytest

from quorumquake.harness.cli import guarded, invoke

FOLDER = Path(__file__).parents[2] / "corpus" / "verdicts"
CASES = list(csv.DictReader((FOLDER / "expected.tsv").read_text().splitlines(), delimiter="\t"))


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["file"])
def test_the_exit_code_is_right(case):
    code = guarded(lambda: invoke(["check", str(FOLDER / case["file"]), *case["options"].split()]))
    assert str(int(code)) in case["expected"].split("|"), case["why"]
