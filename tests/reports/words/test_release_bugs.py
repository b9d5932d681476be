"""What a stored run, a gate and a comparison say of the bugs of a release. The run is one of a real TiKV."""

import json
import shutil
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import UNRELEASED
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.release_bugs import Build, bug_list
from quorumquake.reports.campaigns.trial import Effort, RunOutcome
from quorumquake.reports.document.screen import MARGIN
from quorumquake.reports.document.wrapping import COLUMNS, wrap
from quorumquake.reports.words.release_bugs import bugs_line, builds_of, named_bugs_line
from tests.compat.conftest import call
from tests.support.suites import annotate_github, runs_details, runs_screen

VALID = Path(__file__).parents[2] / "compat/runs/c967d5a/bank/20261226T000000Z-seed718083286"
INGESTS = 'href="https://github.com/tikv/tikv/issues/19891"'


def recorded(tmp_path, version, **changes):
    """Return the stored run as if it had tested the published images of this release."""
    folder = RunFolder(shutil.copytree(VALID, tmp_path / version))
    spec = json.loads(folder.spec.read_text())
    spec["description"] |= {
        "images": {"pd": f"pingcap/pd:{version}", "kv": f"pingcap/tikv:{version}"},
        "pd_version": version,
        "stores": dict.fromkeys(spec["description"]["stores"], version.removeprefix("v")),
        **changes,
    }
    folder.write_json(folder.spec, spec)
    return folder


@pytest.mark.long
@pytest.mark.parametrize("patch", [2, 3, 7, 8])
def test_the_report_names_the_bug_of_ingests_on_its_releases_and_stays_valid(tmp_path, patch):
    folder = recorded(tmp_path, f"v8.5.{patch}")
    assert call("report", folder.path).code == ExitCode.VALID
    assert (INGESTS in folder.report.read_text()) == (3 <= patch <= 7)
    assert 'href="#release-bugs"' in folder.report.read_text()  # beside the verdict


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--details",)])
def test_a_valid_run_counts_the_bugs_on_its_screen(tmp_path, options):
    done = call("check", recorded(tmp_path, "v8.5.4").path, *options)
    line = " ".join(done.out.partition("known bugs:")[2].partition("\n\n")[0].split())
    assert done.code == ExitCode.VALID
    assert all(words in line for words in ("has ", " serious", " open", "v8.5.8"))


@pytest.mark.parametrize("version", [*bug_list().commits["TiKV"], "v8.5.99", "v12.0.0", "nightly", ""])
def test_the_line_fits_and_never_says_that_there_are_no_bugs(version):
    line = bugs_line([Build("TiKV", version), Build("PD", version)])
    assert len(wrap(line, COLUMNS - MARGIN)) <= 2
    assert "may have" in line
    assert not {"0", "no", "none"} & set(line.split())


@pytest.mark.parametrize(
    ("tikv", "pd", "counts_unreleased"),
    [("8.5.8", "8.5.8", True), ("8.5.7", "8.5.8", False), ("8.5.8", "8.5.1", False), ("8.5.9", "8.5.9", False)],
)
def test_the_line_counts_unreleased_fixes_if_no_upgrade_would_help(tikv, pd, counts_unreleased):
    line = bugs_line([Build("TiKV", tikv), Build("PD", pd)])
    assert (UNRELEASED in line, "v8.5.8" in line) == (counts_unreleased, not counts_unreleased)


@pytest.mark.long
def test_the_report_of_v8_5_8_shows_the_branches_of_an_unreleased_fix_and_stays_valid(tmp_path):
    folder = recorded(tmp_path, "v8.5.8")
    assert call("report", folder.path).code == ExitCode.VALID
    certain = folder.report.read_text().partition("<h3>It has</h3>")[2].partition("</table>")[0]
    for issue in (19897, 20117, 20455, 20502, 20503):
        (row,) = (row for row in certain.split("<tr>") if f"/issues/{issue}" in row)
        assert "release-8.5" in row


def test_pd_counts_by_its_own_version(tmp_path):
    images = {"pd": "pingcap/pd:v8.5.1", "kv": "pingcap/tikv:v8.5.8"}
    mixed = builds_of(recorded(tmp_path, "v8.5.8", pd_version="v8.5.1", images=images))
    assert ("serious" in bugs_line(mixed), "serious" in bugs_line(mixed[:1])) == (True, False)


def test_after_an_upgrade_the_new_release_counts(tmp_path):
    versions = {"pd": ["8.5.2", "8.5.4"], "tikv": ["8.5.2", "8.5.4"]}
    upgrade = {"versions": versions, "images": {"pd": "pingcap/pd:v8.5.4", "kv": "pingcap/tikv:v8.5.4"}}
    builds = builds_of(recorded(tmp_path, "v8.5.2", upgrade=upgrade))
    assert [(build.name, build.is_release) for build in builds] == [("v8.5.4", True)] * 2


def test_a_binary_is_no_release(tmp_path):
    images = {"pd": "pingcap/pd:local-3f9a", "kv": "pingcap/tikv:local-3f9a"}
    hashes = {"tikv": ["4855bdccc64e7a85"], "pd": ["ab1848b127"]}
    assert " has " not in bugs_line(builds_of(recorded(tmp_path, "v8.5.4", images=images, git_hashes=hashes)))


@pytest.mark.parametrize("changes", [{"kind": "simulated"}, {"pd_version": None}, {"images": 7}])
def test_a_run_without_a_description_of_real_servers_has_no_line(tmp_path, changes):
    assert bugs_line(builds_of(recorded(tmp_path, "v8.5.4", **changes))) == ""


def test_a_gate_has_one_whole_line_for_each_release(tmp_path, monkeypatch):
    lines = [named_bugs_line([Build("TiKV", version), Build("PD", version)]) for version in ("7.5.0", "8.5.4", "8.5.4")]
    outcomes = {
        str(number): RunOutcome(ExitCode.VALID, "", "", "", effort=Effort(10, 1.0, "", line))
        for number, line in enumerate(lines)
    }
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    annotate_github(outcomes)
    summary = (tmp_path / "summary.md").read_text().replace("\\", "")
    for text in (runs_screen(outcomes, "bank"), runs_details(outcomes), summary):
        assert [" ".join(text.split()).count(line) for line in lines[:2]] == [1, 1]


@pytest.mark.long
@pytest.mark.parametrize(("old", "new", "words"), [("v8.5.4", "v8.5.8", "fixes"), ("v8.5.2", "v8.5.4", "adds")])
def test_compare_says_what_an_upgrade_fixes_and_adds(tmp_path, old, new, words):
    page = tmp_path / "compare.html"
    done = call("compare", recorded(tmp_path, old).path, recorded(tmp_path, new).path, "--out", page)
    assert done.code == ExitCode.UNKNOWN  # one seed measures nothing, and the list decides nothing
    assert "tikv#19891" in done.out.partition(f"\n{words}:")[2].partition(":")[0]
    assert INGESTS in page.read_text().partition(f"The upgrade {words}")[2].partition("<h3>")[0]
