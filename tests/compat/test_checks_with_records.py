"""What da7d94c7 stored of leaks, rules, backups, the feed, storms, panics and lockstep keeps its verdicts and JSON."""

import gzip
import html
import json
import math
import re
import shutil
import tomllib
import zipfile
from pathlib import Path

import pytest

from quorumquake.checkers.fuzz.requests.judge import violations_in
from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.fuzz.tally import FuzzTally, read_result
from quorumquake.harness.gate.file import read_gate
from quorumquake.harness.gate.limits import GateLimit
from quorumquake.harness.gate.lockstep import plan_lockstep
from quorumquake.reports.fuzz.result import FuzzFinding
from tests.compat.conftest import HERE, call
from tests.compat.test_resumed_rounds import resumed
from tests.compat.test_searches_and_evidence import as_json, renamed
from tests.support.needs import need_root

STORED = HERE / "files" / "da7d94c7"
EXPECTED = json.loads(gzip.decompress((STORED / "expected.json.gz").read_bytes()))  # by the command line
OF_FUZZ = ("lockstep", "single-requests", "no-prewrite")
# What the page and the bug report of each run name, and the record that its archive needs.
RUNS = {
    "leaks": (["kv1 still had 2"], "usage.jsonl"),
    "failing-leaks": (["kv1 still had 2"], "usage.jsonl"),
    "rule": (["safe-ts (forgotten-lock)", "kv2>kv1 region 67"], "messages.bin"),
    "backups": (["kv2 announced", "failed to flush"], "logs/kv2.log"),
    "feed": (["region 4 on kv4"], "history.jsonl"),
    "storm": (["region 131 on kv3", "destroyed its replica", "hold abc from 3"], "storm.jsonl"),
    "stall": (["region 76 on kv4", "created its replica"], "probes.jsonl"),
    "panic": (["kv2 crashed", "read.read_index.is_some()", "peer.rs:3655"], "requests.bin"),
}
KNOWN_BUGS = {"rule": "the safe timestamp passes a lock", "backups": "issues/19897", "panic": "issues/20000"}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def unpack(name, to=""):
    folder = shutil.copytree(STORED / name, Path(to or name))
    for packed in list(folder.rglob("*.gz")):
        packed.with_suffix("").write_bytes(gzip.decompress(packed.read_bytes()))
        packed.unlink()
    return folder


def load(file):
    return json.loads(Path(file).read_text())


def changes(stored, now, path=""):
    """Return each stored value that is gone or different. New fields and the time of a check are no changes."""
    if isinstance(stored, dict) and isinstance(now, dict):
        names = sorted(stored.keys() - {"took_s"})
        return [each for name in names for each in changes(stored[name], now.get(name, ...), f"{path}.{name}")]
    if isinstance(stored, list) and isinstance(now, list) and len(stored) == len(now):
        return [each for at, value in enumerate(stored) for each in changes(value, now[at], f"{path}[{at}]")]
    is_close = isinstance(stored, float) and isinstance(now, float) and math.isclose(stored, now)
    is_news = path.endswith(".recognised.versions") and isinstance(now, str)  # we see a known bug on further releases
    is_now_whole = isinstance(stored, str) and "…" in stored and str(now).startswith(stored.partition("…")[0])
    is_reworded = isinstance(stored, str) and stored.replace("the relay ", "the Raft proxy ") == now
    is_same = stored == now or is_close or is_news or is_now_whole or is_reworded
    return [] if is_same else [f"{path}: {stored!r} is now {now!r}"]


def answer_to(words):
    """Return the exit code and the JSON of a command, in which paths begin at the current folder."""
    done = call(*words.split(), "--format", "json")
    return {"code": done.code, "json": json.loads(done.out.replace(f"{Path.cwd()}/", ""))}


def filled_in(draft):
    file = Path("filled-in.toml")
    file.write_text(draft.replace('link = ""', 'link = "#1"').replace('until = ""', "until = 2999-01-01"))
    return file


def names_in(entries):
    return {each["anomaly"] for each in tomllib.loads(entries)["known"]}


def bug_report(folder):
    """Return the advice and the text of the issue."""
    done = call("bug-report", folder, "--out", "issue")
    assert done.code == 0, done
    return done.err, Path("issue/bug-report.md").read_text()


def page_of(folder):
    done = call("report", folder)
    assert done.code == 0, done
    return html.unescape(Path(done.out.strip()).read_text())


# Runs.


@pytest.mark.parametrize(
    "words",
    [
        pytest.param(each, marks=[pytest.mark.long] if "--" in each else [])
        for each in EXPECTED
        if each.startswith("check")
    ],
)
def test_a_check_keeps_its_exit_code_and_its_json(words):
    """With ``--known``, the JSON says which anomalies each entry that da7d94c7 drafted has accepted."""
    unpack("known")
    folder = unpack(words.split()[1])
    before = load(folder / "results.json")
    assert changes(EXPECTED[words], answer_to(words)) == []
    if "--" not in words:
        assert changes(before, load(folder / "results.json")) == []


@pytest.mark.parametrize("run", RUNS)
@pytest.mark.long
def test_old_results_name_the_place_and_the_known_bug_without_a_new_check(run):
    folder = unpack(run)
    named, record = RUNS[run]
    page = page_of(folder)
    advice, issue = bug_report(folder)
    assert [each for each in named if each not in page or each not in " ".join(issue.split())] == []
    assert all(KNOWN_BUGS.get(run, "") in each for each in (page, advice))
    with zipfile.ZipFile("issue/bug-report.zip") as archive:
        assert f"run/{record}" in archive.namelist()
    if run in ("storm", "stall"):
        assert re.findall(r"peer_id=(\d+)", issue) == ["134"]  # 9001 is of another region, and 9002 on another store
    if run == "backups":
        assert set(re.findall(r"(kv\d) .*backup steam do flush fail", issue)) == {"kv2"}


@pytest.mark.parametrize("run", RUNS)
@pytest.mark.long
def test_entries_that_are_drafted_from_old_results_accept_the_run(run):
    (words,) = (each for each in EXPECTED if each.startswith(f"check {run} --known"))
    draft = call("known", unpack(run)).out
    assert names_in(draft) == names_in((STORED / f"known/{run}.toml").read_text())
    assert run != "panic" or all(each in draft for each in ("read.read_index.is_some()", "peer.rs:3655"))
    done = call(*words.replace(f"known/{run}.toml", str(filled_in(draft))).split())
    assert done.code == EXPECTED[words]["code"], done


@pytest.mark.long
@pytest.mark.figures
def test_the_usage_of_old_stores_is_drawn():
    assert "memory, in MB" in page_of(unpack("leaks"))


@pytest.mark.parametrize("words", [each for each in EXPECTED if each.startswith("compare")])
def test_a_comparison_keeps_its_leaks_and_its_changes(words):
    for name, to in (("known", ""), ("sound", ""), ("leaks", "new/leaks"), ("lockstep", "new/fuzz/lockstep")):
        unpack(name, to)
    stored = json.loads(json.dumps(EXPECTED[words]).replace('"leaks":', '"reported":'))  # today's name of that key
    redefined = (".p50", ".p95", ".p99", ".throughput", ".differences")  # by 0.8.0
    assert [each for each in changes(stored, answer_to(words)) if not each.partition(":")[0].endswith(redefined)] == []


# Searches.


@pytest.mark.parametrize("search", OF_FUZZ)
def test_a_folder_of_fuzz_keeps_its_findings(search):
    folder = unpack(search)
    before, result = load(folder / "fuzz.json"), read_result(folder)
    for each in (before, *before["findings"]):
        del each["folder"]  # it has moved
    assert changes(before, as_json(result)) == []
    signatures = [each["signature"] for each in before["findings"]]
    page = page_of(folder)
    assert all(each in page for each in signatures)
    assert sorted(each["text"] for each in tomllib.loads(call("known", folder).out)["known"]) == sorted(signatures)
    assert before["findings"][0]["violation"]["explanation"] in " ".join(bug_report(folder / "finding-1")[1].split())


def test_the_changes_of_two_undone_fixes_are_anomalies_of_one_build_today():
    """The tested build lacked TiKV's PRs 10522 and 9446."""
    found = [violations_in(each.trace) for each in read_result(unpack("lockstep")).findings]
    rules = ["wrong-error", "wrong-error", "feed-missing-rollback"]
    assert [(each.rule, each.about) for (each,) in found] == [(rule, "") for rule in rules]


@pytest.mark.parametrize("search", ["single-requests", "no-prewrite"])
def test_the_entry_of_a_program_accepts_what_the_judge_finds_in_it_today(search):
    """A commit without a prewrite was ``feed-wrong-write`` in a program, and ``feed-missing-write`` in a run."""
    folder = unpack(search)
    for old in read_result(folder).findings:
        result = read_result(folder)
        result.findings = [FuzzFinding(old.trace, each, old.shown, old.repeated) for each in violations_in(old.trace)]
        result.conclude(read_known(filled_in(Path(old.folder, "known.toml").read_text())), client_ended=False)
        assert any(each.known for each in result.findings), old.signature


def test_a_search_in_lockstep_keeps_its_tally():
    folder = unpack("lockstep")
    before, now = load(folder / "tally.json"), as_json(read_tally(folder, FuzzTally))
    del before["schema_version"]
    for form in (*before["forms"], *now["forms"]):
        form["kinds"].sort()  # a set
    assert changes(before, now) == []


def test_a_search_lists_its_leak_as_only_reported():
    folder = unpack("search")
    tally = resumed(folder)
    assert changes(renamed(load(folder / "tally.json")), as_json(tally)) == []
    findings = summarise_search(folder, tally, code_of_search(tally)).findings
    (leak,) = (each.listed() for each in findings if each.name == "leaked-snapshots")
    assert (leak.code, leak.finding.only_reported) == (ExitCode.VALID, True)
    assert "kv1 still had 2" in page_of(folder)
    assert names_in(call("known", folder).out) == names_in((STORED / "known/search.toml").read_text())


# Keys in TOML files.


@pytest.mark.usefixtures("assumed_engine")
def test_the_options_in_a_file_are_used():
    need_root()
    shutil.copy(STORED / "topology.yaml", ".")
    plan = call("run", "bank", "--config", shutil.copy(STORED / "options.toml", "."), "--dry-run")
    assert all(each in plan.out for each in ("--backups", "--leaks fail", "backup-storage", "--pd 1")), plan


def test_a_gate_has_its_limit_and_its_search_in_lockstep():
    gate = read_gate(STORED / "gate.toml")
    assert [GateLimit.read(each).bound for each in gate.limits] == [120]
    assert "v8.5.3" in plan_lockstep(gate.lockstep, gate.versions, gate.options, 1).options["against"]
