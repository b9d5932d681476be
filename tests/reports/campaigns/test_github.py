"""GitHub shows ten annotations of a step, so they are for the worst runs."""

import re

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.support.suites import annotate_github

CODES = [ExitCode.UNKNOWN, ExitCode.ENVIRONMENT, ExitCode.VALID, ExitCode.ANOMALY]


@pytest.fixture
def annotations(tmp_path, monkeypatch, capsys):
    """Annotate a job with runs that end with these codes; return the titles and texts, and the summary of the job."""
    summary = tmp_path / "summary.md"
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(summary))

    def call(codes):
        annotate_github({f"run {at}": RunOutcome(code, "", code.name, f"why {at}") for at, code in enumerate(codes)})
        return re.findall(r"::error title=(.*?)::(.*)", capsys.readouterr().err), summary.read_text()

    return call


def test_the_worst_runs_come_first_and_the_last_annotation_counts_the_others(annotations):
    found, summary = annotations(CODES * 5)
    words = [title.partition("%3A ")[2] for title, _ in found]
    assert words == ["ANOMALY"] * 5 + ["ENVIRONMENT"] * 5
    assert found[0] == ("run 3%3A ANOMALY", "why 3")
    assert found[-1][1].startswith("why 17%0A")
    assert " 5 more" in found[-1][1]
    assert summary.count("\n| run ") == 20


def test_ten_annotations_are_enough_for_ten_runs(annotations):
    found, _ = annotations([ExitCode.VALID, *[ExitCode.UNKNOWN] * 10])
    assert [text for _, text in found] == [f"why {at}" for at in range(1, 11)]
