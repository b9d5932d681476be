"""The end of a run with churn, on the stand-in, whose stores have no status port."""

import json

import pytest

from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long


def test_a_run_with_churn_writes_to_each_region_and_says_what_it_could_not_see(shell):
    """One store has no elections. The run may be too short for a verdict, so only this checker counts."""
    run = shell.start(
        "run", "set", "--cluster", "docker", "--client", "client-go", "--kv", "1", "--nemesis", "churn",
        "--time-limit", "3", *SMALLEST, *shell.images,
    )  # fmt: skip
    output = run.communicate()
    verdicts = {each["checker"]: each for each in json.loads(shell.newest().results.read_text())["verdicts"]}
    assert verdicts["settling"]["valid"] is True, output
    measured = verdicts["settling"]["details"]["measured"]
    assert int(measured.split()[0]) > 1
    assert "do not reveal" in measured
    assert verdicts["progress"]["valid"] is True, output
