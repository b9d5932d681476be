"""How long a run waits for its idle stores, and what a leak does to the verdict, the reports and other commands."""

import asyncio
import shutil
from types import SimpleNamespace
from unittest import mock

import msgspec
import pytest

from quorumquake.checkers.leaks.checker import judge_leaks
from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.cluster.facilities import Facilities
from quorumquake.harness.check import assumptions
from quorumquake.harness.check.findings import reported_findings
from quorumquake.harness.check.known_file import draft_entries, read_known
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.deep.feature import Deep
from quorumquake.harness.explore.rounds.deep_run import summarise_run
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.leaks.feature import LeakWatch
from quorumquake.harness.records.leaks import NO_GAUGE, USAGE, Reading
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run import run as running
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of
from quorumquake.reports.campaigns.many_runs import reported_phrase
from quorumquake.reports.run.html import write_report
from quorumquake.reports.words.advisory import finding_sentence
from tests.harness.features.alone import unjoined
from tests.support.leaks import BOUNDS_MS, reading, record
from tests.support.relabelled_runs import edit_json

LEAK = {"engine-snapshots": 2}


def watched(folder, held_at, *, unsettled=(), bounds_ms=BOUNDS_MS, stop_at=999):
    """Return the seconds that the end of a run takes, and its leaks. ``held_at`` says what kv1 holds at each second."""
    loop = VirtualLoop()

    async def read(time_ns, nodes, suspects):
        named = {"replicas": ["replica 9 of region 8"]} if suspects else {}
        both = [reading(time_ns // SECOND, held=held_at(time_ns // SECOND), named=named), reading(0, "kv2")]
        return [reading for reading in both if nodes is None or reading.node in nodes]

    holdings = SimpleNamespace(bounds_ms=lambda: bounds_ms, read=read, usage=mock.AsyncMock(return_value=[]))
    feature = unjoined(LeakWatch, make_spec("bank", deep=True), [Deep])
    feature.run = SimpleNamespace(
        cluster=SimpleNamespace(facilities=lambda: Facilities(holdings=holdings)),
        folder=RunFolder(folder),
        nemesis=None,
        watcher=mock.Mock(),
        is_asked_to_stop=lambda: loop.time() >= stop_at,
    )

    async def main():
        async with feature.during_run():
            task = asyncio.create_task(
                feature.background_task(SimpleNamespace(now=lambda: int(loop.time() * SECOND)), 0)
            )
            await asyncio.sleep(0)
            task.cancel()
            feature.observe(Op(0, 0, NEMESIS, INFO, SETTLE, {"unsettled": list(unsettled)}))
        return loop.time()

    assert feature.join()
    return loop.run_until_complete(main()), judge_leaks(USAGE.read(RunFolder(folder)))


@pytest.mark.parametrize("released_at", [0, 8])
def test_a_run_waits_only_until_its_stores_hold_nothing(tmp_path, released_at):
    took_s, leaks = watched(tmp_path, lambda second: LEAK if second < released_at else {})
    assert (took_s, leaks.found, leaks.not_judged) == (released_at, [], {})


@pytest.mark.parametrize(("holding", "seconds"), [("engine-snapshots", 46), ("replicas", 48)])
def test_a_run_waits_out_the_bound_of_a_leak(tmp_path, holding, seconds):
    took_s, leaks = watched(tmp_path, lambda _: {holding: 1})
    assert (took_s, len(leaks.found)) == (seconds, 1)


@pytest.mark.parametrize(
    ("case", "seconds"),
    [
        ({"unsettled": ["a region"]}, 0),
        ({"bounds_ms": BOUNDS_MS | {"ranges": 3_600_000}}, 0),
        ({"stop_at": 5}, 6),
        ({}, 70),
    ],
)
def test_a_run_that_cannot_decide_ends_and_has_not_judged(tmp_path, case, seconds):
    took_s, leaks = watched(tmp_path, lambda second: {"ranges": 1000 - second}, **case)
    assert (took_s, leaks.found) == (seconds, [])
    assert "ranges" in leaks.not_judged


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    spec = make_spec("register", seed=1, nemesis="none", time_limit=2, out=str(tmp_path_factory.mktemp("runs")))
    with mock.patch.object(running, "write_report"):
        folder = running.run(plan_run(spec)).folder
    edit_json(folder.spec, cluster="docker", client="client-go")
    return folder


def copy_with(original, path, entries, leaks=None, *, known=None, only_new=False):
    """Return a checked copy of a simulated run that claims to be from Docker, and has these entries."""
    folder = RunFolder(shutil.copytree(original.path, path))
    USAGE.path(folder).write_bytes(
        entries if isinstance(entries, bytes) else msgspec.json.Encoder().encode_lines(entries)
    )
    terms = Terms((), known, acceptable_findings() if only_new else None, {"leaks": leaks} if leaks else {})
    results, history = check_run(check_of(read_spec(folder), terms), folder)
    folder.write_json(folder.results, results)
    return running.Finished(folder, read_results(folder), history, ExitCode(results.exit_code), "", False)


@pytest.mark.parametrize(
    ("entries", "how", "code"),
    [
        (record(LEAK), None, 1),
        (record(LEAK), "report", 0),
        (record()[:4], None, 0),
        (record(LEAK), "fail", 1),
        (record(), "fail", 0),
        (record()[:4], "fail", 3),
        (b"damaged\n", "fail", 3),
        (b"damaged\n", None, 0),
    ],
)
def test_a_leak_fails_a_run_unless_it_is_only_reported_and_rules_out_no_model(original, tmp_path, entries, how, code):
    results = copy_with(original, tmp_path / "run", entries, leaks=how).results
    assert (results.exit_code, results.models) == (code, read_results(original).models)
    assert any("damaged" in warning for warning in results.warnings) == isinstance(entries, bytes)


@pytest.mark.parametrize(
    ("how", "version", "is_known"), [(None, "8.1.2", True), ("report", "8.1.2", True), ("fail", "8.5.2", False)]
)
def test_a_kept_subscription_names_the_bug_of_its_release_and_still_counts(original, tmp_path, how, version, is_known):
    older = RunFolder(shutil.copytree(original.path, tmp_path / "older"))
    edit_json(older.spec, description={"stores": {"kv1": version, "kv2": version}})
    run = copy_with(older, tmp_path / "run", record({"feed-regions": 1}), leaks=how, only_new=True)
    (leak,) = [*run.results.anomalies(), *run.results.only_reported()]
    assert (run.code, "resembles tikv#18245" in finding_sentence(leak)) == (how != "report", is_known)


@pytest.mark.parametrize(
    ("why", "words"), [(NO_GAUGE, "this release cannot show"), ("silent", "some leaks not judged")]
)
def test_a_valid_run_says_what_its_release_cannot_show(original, tmp_path, why, words):
    entries = record()
    for entry in entries:
        if isinstance(entry, Reading):
            del entry.held["feed-connections"]
            entry.unseen["feed-connections"] = why
    results = copy_with(original, tmp_path / "run", entries, leaks="fail").results
    (assumed,) = results.assumptions()
    assert (results.exit_code, words in assumed) == (0, True)


def test_a_line_that_a_kill_has_cut_short_is_no_damage(original, tmp_path):
    content = msgspec.json.Encoder().encode_lines(record(LEAK)) + b'{"type":"rea'
    assert copy_with(original, tmp_path / "run", content, leaks="fail").code == 1


def test_a_leak_after_a_fault_that_tikv_need_not_survive_is_only_named(original, tmp_path, monkeypatch):
    monkeypatch.setattr(assumptions, "faults_of", lambda _: [SimpleNamespace(kind="log-damage", start_ns=1)])
    run = copy_with(original, tmp_path / "run", record(LEAK))
    assert (run.code, [anomaly.name for anomaly in run.results.only_reported()]) == (0, ["leaked-snapshots"])


def test_the_option_needs_a_new_cluster():
    with pytest.raises(UsageError, match=r"--leaks.*--cluster docker"):
        plan_run(make_spec("bank", leaks="fail"))


@pytest.mark.long
@pytest.mark.parametrize("words", [[], ["--leaks", "report"], ["--leaks", "report", "--details"]])
def test_the_terminal_names_the_leak(original, tmp_path, capsys, words):
    folder = copy_with(original, tmp_path / "run", record(LEAK)).folder
    assert invoke(["check", str(folder.path), *words]) == ("report" not in words)
    assert "snapshots of RocksDB" in " ".join(capsys.readouterr().out.split())


@pytest.mark.long
@pytest.mark.parametrize("how", ["report", None])
def test_the_report_and_the_bug_report_have_the_leak(original, tmp_path, monkeypatch, how):
    monkeypatch.delenv("QUORUMQUAKE_NO_FIGURES", raising=False)
    run = copy_with(original, tmp_path / "run", record(LEAK), leaks=how)
    page = write_report(run.folder, run.history).read_text()
    assert all(
        words in page for words in ("kv1 still had 2 after 48 s", "memory, in MB", "open files", 'href="#leaks"')
    )
    assert invoke(["bug-report", str(run.folder.path), "--out", str(tmp_path / "issue")]) == 0
    (issue,) = (tmp_path / "issue").glob("*.md")
    assert "kv1 still had 2" in " ".join(issue.read_text().split())


def test_a_drafted_entry_accepts_the_same_leak_and_no_other(original, tmp_path):
    found = copy_with(original, tmp_path / "first", record({"feed-regions": 1})).results
    text = draft_entries(found).replace('link = ""', 'link = "x"').replace('until = ""', 'until = "2099-01-01"')
    (tmp_path / "known.toml").write_text(text)
    known = read_known(tmp_path / "known.toml")
    runs = {name: copy_with(original, tmp_path / name, record({name: 7}), known=known, leaks="fail") for name in
            ("feed-regions", "feed-bytes")}  # fmt: skip
    assert [run.code for run in runs.values()] == [0, 1]


def test_a_search_lists_a_leak_that_fails_nothing(original, tmp_path):
    run = copy_with(original, tmp_path / "run", record(LEAK), leaks="report")
    tally = RoundsTally(
        1, None, {}, rounds=[summarise_run(RoundOrder(1, Recipe("bank", 1, sort="guided"), 90, {}), run)]
    )
    summary = summarise_search(tmp_path, tally, code_of_search(tally))
    (listed,) = (finding.listed() for finding in summary.findings)
    assert (summary.exit_code, listed.status, listed.title) == (0, "new", "leaked-snapshots")
    assert listed.finding.only_reported


@pytest.mark.long
def test_compare_shows_the_peaks_and_the_leaks_and_they_decide_nothing(original, tmp_path, capsys):
    codes = []
    copy_with(original, tmp_path / "a", record())
    for name, held in (("sound", {}), ("leaking", LEAK)):
        copy_with(original, tmp_path / name, record(held), leaks="report")
        codes.append(invoke(["compare", str(tmp_path / "a"), str(tmp_path / name)]))
    said = " ".join(capsys.readouterr().out.split())
    assert "peak of memory 200 MB 200 MB" in said
    assert "leaked-snapshots 0 runs 1 run" in said
    assert codes[0] == codes[1]


@pytest.mark.long
def test_a_long_run_keeps_its_leaks(tmp_path):
    spec = make_spec("register", seed=1, nemesis="none", time_limit=2, epoch_size=60, out=str(tmp_path / "runs"))
    with mock.patch.object(running, "write_report"):
        folder = running.run(plan_run(spec)).folder
    edit_json(folder.spec, cluster="docker", client="client-go")
    run = copy_with(folder, tmp_path / "run", record(LEAK))
    assert run.folder.is_long
    assert [anomaly.name for anomaly in run.results.anomalies()] == ["leaked-snapshots"]


def test_a_gate_calls_a_leak_by_its_name(original, tmp_path):
    (finding,) = reported_findings(copy_with(original, tmp_path / "run", record(LEAK), leaks="report").results)
    assert reported_phrase(finding).startswith("leaked-snapshots")
