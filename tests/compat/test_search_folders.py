"""``bug-report``, ``known`` and ``report`` take the folders of ``fuzz`` and ``explore`` that 61a251f0 wrote."""

import json
import shutil
import tomllib
import zipfile

import pytest

from quorumquake.harness.core.known import contains
from tests.compat.conftest import call


@pytest.fixture
def fuzzed(files, tmp_path):
    return shutil.copytree(files / "files/61a251f0/fuzz-crash", tmp_path / "fuzzed")


@pytest.fixture
def search(files, tmp_path):
    """The search, with the folder of its third round; the folders of its other findings are gone."""
    folder = shutil.copytree(files / "files/61a251f0/search", tmp_path / "search")
    shutil.copytree(files / "files/61a251f0/fuzz-crash", folder / "20261230T183643Z-round3")
    return folder


def edit(file, **changes):
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))


def archived(folder):
    with zipfile.ZipFile(folder / "bug-report.zip") as archive:
        return {name.removeprefix("run/"): archive.read(name).decode() for name in archive.namelist()}


@pytest.mark.parametrize("below", ["", "fuzz.json", "finding-1", "finding-1/program.json"])
def test_a_finding_of_fuzz_gets_a_bug_report(fuzzed, below):
    done = call("bug-report", fuzzed / below)
    assert (done.code, "tikv/tikv" in done.err) == (0, True), done
    text = (fuzzed / "finding-1/bug-report.md").read_text()
    assert all(part in text for part in ("reader.rs:237", "old-locks", "fuzz finding-1/program.json", "9.0.0-beta.2"))
    assert archived(fuzzed / "finding-1").keys() >= {"finding-1/main.go", "finding-1/program.json", "logs/kv3.log"}


def test_the_report_on_a_users_cluster_has_neither_its_logs_nor_the_paths_of_its_keys(fuzzed, tmp_path):
    cluster = "pd://pd.invalid:2379"
    edit(
        fuzzed / "fuzz.json",
        cluster=cluster,
        cluster_options=["--cluster", cluster, "--key", "private.pem"],
        findings=[],
    )
    assert call("bug-report", fuzzed, "--out", tmp_path).code == 0
    text = (tmp_path / "bug-report.md").read_text()
    assert ("private.pem" in text, "reader.rs" in text, archived(tmp_path)) == (False, False, {})


def test_a_search_reports_the_findings_whose_folders_it_has(search, tmp_path):
    done = call("bug-report", search, "--out", tmp_path)
    assert (done.code, "no report on stale-read" in done.err) == (0, True), done
    assert "reader.rs:237" in (tmp_path / "bug-report.md").read_text()


def test_known_drafts_an_entry_for_each_anomaly_of_a_search(search, fuzzed):
    (entry,) = tomllib.loads(call("known", fuzzed).out)["known"]
    panic = '["assertion `left == right` failed\\n left: Delete\\n right: Put"] [backtrace="0: main"]'
    assert contains(f"{panic} [location=src/storage/mvcc/reader/reader.rs:237]", entry["text"])
    names = [each["anomaly"] for each in tomllib.loads(call("known", search).out)["known"]]
    assert sorted(names) == ["feed-missing-write", "non-sequential", *["server-crash"] * 4, "stale-read", "stuck-call"]


def test_both_get_a_page(search):
    for folder in (search / "20261230T183643Z-round3", search):
        assert call("report", folder).out.strip() == str(folder / "report.html")
        assert "reader.rs:237" in (folder / "report.html").read_text()
    assert 'href="./20261230T183643Z-round3/report.html"' in (search / "report.html").read_text()


@pytest.mark.parametrize("command", ["bug-report", "known", "report"])
@pytest.mark.parametrize("content", ["", "[]", '{"findings": 3}'])
def test_a_damaged_result_is_refused(fuzzed, command, content):
    (fuzzed / "fuzz.json").write_text(content)
    done = call(command, fuzzed)
    assert (done.code, "fuzz.json" in done.err) == (2, True), done


@pytest.mark.parametrize("changes", [{"exit_code": 77}, {"client_anomalies": "maybe"}])
def test_an_impossible_value_is_refused(fuzzed, changes):
    edit(fuzzed / "fuzz.json", **changes)
    assert call("report", fuzzed).code == 2


@pytest.mark.parametrize(("old", "new"), [("20261230T183643Z-round3", "../fuzzed"), ("finding-1/", "../../fuzzed/")])
def test_a_tally_cannot_lead_out_of_its_folder(search, fuzzed, old, new):
    (search / "tally.json").write_text((search / "tally.json").read_text().replace(old, new))
    assert call("bug-report", search).code == 2
    assert not list(fuzzed.rglob("bug-report.*"))


def test_an_old_search_for_programs_cannot_be_continued(fuzzed):
    done = call("fuzz", "--resume", fuzzed)
    assert (done.code, "tally.json" in done.err) == (2, True), done
