"""Each command with many runs names a planted bug, and calls no finding of it new."""

import json
import re

import msgspec
import pytest

from quorumquake.harness.campaigns.announcements import cluster_words
from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.cli.search_folders import write_search_report
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.simulated.tally import SimulatedTally
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.explore.simulated import SearchFinding, SearchSummary
from quorumquake.reports.explore.simulated_views import simulated_document
from quorumquake.workloads.parts.registry import mistakes
from tests.support.forked import quorumquake

BUG = "minority-leader"


def visible(page):
    """Return the text of a page, without what a fold hides."""
    return re.sub(r"<details.*?</details>", "", page.read_text(), flags=re.DOTALL)


def plain(text):
    return " ".join(text.replace("\\", "").split())


def test_a_mistake_of_the_application_has_the_name_that_the_user_gave():
    mistake = next(iter(mistakes("withdraw")))
    assert mistake in cluster_words([make_spec("withdraw", bug=mistake)])
    assert "planted" not in cluster_words([make_spec("withdraw")])


def test_a_search_names_it_also_if_an_older_release_has_stored_the_search(tmp_path):
    finding = SearchFinding("lost-update", 1, ExitCode.ANOMALY, "an update is lost", "quorumquake run bank")
    summary = SearchSummary("bank", 1, 1, {"anomaly": 1}, findings=[finding], folder=str(tmp_path))
    stored = msgspec.to_builtins(SimulatedTally(1, "bank", {"bug": BUG}, summary=summary))
    del stored["summary"]["planted"]
    (tmp_path / "tally.json").write_text(json.dumps(stored))
    summary = read_tally(tmp_path, SimulatedTally).summary
    page = visible(write_search_report(tmp_path))
    document = simulated_document(summary, ExitCode.ANOMALY)
    for text in (page, screen_text(document), screen_text(document, details=True)):
        assert f"planted bug {BUG}" in plain(text)
        assert re.search(r"<b>Planted:|\nplanted:", text)
        assert not re.search(r"<b>New:|\nnew:", text)


@pytest.mark.long
def test_the_screen_and_the_files_for_ci_name_it(tmp_path):
    command = "run append --bug skip-write-conflict --seeds 1 --time-limit 2s --junit junit.xml"
    summary = tmp_path / "summary.md"
    done = quorumquake(*command.split(), cwd=tmp_path, GITHUB_ACTIONS="true", GITHUB_STEP_SUMMARY=str(summary))
    texts = [done.stdout, summary.read_text(), (tmp_path / "junit.xml").read_text()]
    assert all("planted bug skip-write-conflict" in plain(text) for text in texts), done.stderr
    assert not re.search(r"^new:", done.stdout, re.MULTILINE)
    assert re.search(r"^planted:", done.stdout, re.MULTILINE)
