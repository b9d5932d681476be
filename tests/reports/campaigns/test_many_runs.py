"""The summary of many runs in a terminal."""

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.support.suites import runs_details


def test_only_the_runs_that_went_wrong_are_explained():
    outcomes = {code.name: RunOutcome(code, "", "a headline", f"reasons of {code.name}.") for code in ExitCode}
    text = runs_details(outcomes)
    assert {name for name, outcome in outcomes.items() if outcome.summary not in text} == {"VALID", "INTERRUPTED"}
