"""Runs label the shipped findings, and ``--only-new`` accepts those whose cause the record proves."""

import dataclasses
import json
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.harness.check.merge import Merger
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.cli.run_checks import check_again
from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.run.stored import judge, judge_run
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.run.html import write_report
from quorumquake.reports.run.results_json import results_json
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.verdicts import first_finding
from quorumquake.workloads.parts.registry import make_workload
from tests.checkers.run.test_disk_exits import DEFECT, MANIFEST, ended, failing, panic
from tests.compat.conftest import call
from tests.reports import made
from tests.support.suites import runs_junit

pytestmark = pytest.mark.usefixtures("nonsense")

PD_BUG = "pd-manifest-lost"
LOST_MANIFEST = failing(MANIFEST, node="pd2")
SAID = {"client_said": {"library": "client-go 2.0.8", "error": "[198.18.0.3:20160](1) context deadline exceeded"}}
PIPELINED = {"commit": "pipelined", "commit_deadline_us": 900, **SAID}


def judged(workload, calls, *, fault="", exits=None, known=(), library=None, **options):
    """Judge calls that follow each other, on a real cluster: name, outcome, value and notes."""
    spec = make_spec(workload, cluster="pd://127.0.0.1:1", client="client-go", seed=1, only_new=True, **options)
    spec = dataclasses.replace(spec, library=library)
    ops = []
    for process, (f, outcome, value, notes) in enumerate(calls):
        asked = None if f == "read" else value
        ops += [Op(0, len(ops), process, INVOKE, f, asked), Op(0, len(ops) + 1, process, outcome, f, value, ext=notes)]
    history = History.from_ops(
        [*ops, *fault_of_pd(fault)], make_workload(workload, spec.workload_options, "t").encoder()
    )
    return judge(history, spec, exits=exits, known=known)


def fault_of_pd(kind, at=0):
    done = {"id": 1, "targets": ["pd2"], "evidence": {"verified": True}}
    steps = [(10, "start", {"id": 1}), (11, "start", done), (19, "stop", {"id": 1}), (20, "stop", done)] if kind else []
    return [Op(at + i, s * SECOND, NEMESIS, INFO, f"{verb}-{kind}", value) for i, (s, verb, value) in enumerate(steps)]


def labels(results):
    """Return the ids of the accepted findings, and the relation of each anomaly that still counts."""
    accepted = [each.recognised.id for each in results.accepted() if each.recognised]
    return accepted, [each.recognised and each.recognised.relation for each in results.anomalies()]


def denied_commit(notes):
    wrote = {"reads": [], "writer": "0.1", "written": [7]}
    return [("add", INFO, 7, wrote | notes), ("read", OK, [7], {"reads": [[7, "0.1"]], "scanned": True})]


@pytest.mark.parametrize(
    ("notes", "options", "expected"),
    [
        (PIPELINED, {"commit": "pipelined"}, (["pipelined-false-failure"], [])),
        (SAID | {"commit": "pipelined"}, {"commit": "pipelined"}, ([], ["resembles"])),  # no deadline had passed
        (
            PIPELINED | {"client_said": {"library": "", "error": "conflict"}},
            {"commit": "pipelined"},
            ([], ["resembles"]),
        ),
        (PIPELINED | {"commit": "two-phase"}, {"commit": "pipelined"}, ([], ["resembles"])),
        (SAID | {"commit_deadline_us": 900}, {}, ([], [None])),
        (PIPELINED, {"commit": "pipelined", "library": LibraryFacts("client-go", "", "abc")}, ([], ["resembles"])),
        (SAID, {"library": LibraryFacts("client-rust", "0.4.0")}, ([], ["resembles"])),
        (PIPELINED, {"commit": "pipelined", "library": LibraryFacts("client-java", "3.3")}, ([], [None])),
    ],
)
def test_a_false_failure_is_accepted_only_for_a_pipelined_commit_at_its_deadline(notes, options, expected):
    results = judged("set", denied_commit(notes), client_anomalies="fail", **options)
    assert labels(results) == expected
    assert (results.valid is False) == bool(expected[1])


def put(value, attempts, outcome=OK, key=0):
    return "put", outcome, [[key, value]], attempts and {"attempts": [attempts]}


def get(value):
    return "get", OK, [[0, value]], None


def denied_swap(found):
    return "cas", INFO, [[0, [1, 2]]], {"attempts": [1], "found": found}


@pytest.mark.parametrize(
    ("calls", "expected"),
    [
        ([put(1, 1), denied_swap(2)], (["repeated-raw-write"], [])),
        ([put(1, 2), put(2, 1), get(1)], (["repeated-raw-write"], [])),
        ([put(1, 1), put(2, 1), get(1), put(3, 2, key=1)], ([], [None])),  # a stale read of TiKV
        ([put(3, 2), put(1, None, INFO), get(1), put(2, 1), get(1)], ([], ["resembles"])),  # the repeat is a guess
    ],
)
def test_a_repeated_write_is_accepted_only_if_its_requests_were_counted(calls, expected):
    assert labels(judged("raw", calls, raw_cluster=True)) == expected


@pytest.mark.parametrize(
    ("fault", "exits", "expected"),
    [
        ("power-loss", [LOST_MANIFEST], ([PD_BUG], [])),
        ("disk-full", [LOST_MANIFEST], ([], ["resembles"])),
        ("power-loss", [failing(MANIFEST.replace("'comparer'", "'journal-num'"), node="pd2")], ([], ["resembles"])),
        ("power-loss", [failing(MANIFEST.replace("leveldb: manifest", "etcd: wal"), node="pd2")], ([], [None])),
        ("power-loss", [LOST_MANIFEST, ended(DEFECT)], ([PD_BUG], [None])),
        ("", [ended(panic("txn record found but not expected"))], ([], ["resembles"])),
    ],
)
def test_of_the_exits_only_the_empty_manifest_after_a_power_loss_is_accepted(fault, exits, expected):
    results = judged("set", [("add", OK, 7, None)], fault=fault, exits=exits)
    assert labels(results) == expected
    assert (results.exit_code == ExitCode.ANOMALY) == bool(expected[1])


@pytest.mark.usefixtures("true_sentences")
def test_it_combines_with_a_file_also_over_epochs():
    entry = KnownAnomaly("server-crash", "applied index", "a report", "2099-01-01")
    crash, both = (
        judged("set", [("add", OK, 7, None)], fault="power-loss", exits=exits, known=[entry])
        for exits in ([ended(DEFECT)], [ended(DEFECT), LOST_MANIFEST])
    )
    assert both.anomalies() == []
    merger = Merger(Results())
    for epoch, results in enumerate((crash, both, crash, both, crash)):
        merger.add(results, epoch)
    known = merger.results(is_final=True).known
    assert [(each.anomaly, each.count) for each in known] == [("server-crash", 5), ("unreadable-data", 2)]


@pytest.mark.long
def test_a_planted_stale_read_still_fails(tmp_path):
    scenario = Path(__file__).parents[2] / "scenarios" / "wall-clock-lease.toml"
    spec = read_scenario(scenario, {"only-new": True, "out": str(tmp_path)}).spec
    finished = run(plan_run(spec))
    assert (spec.only_new, finished.code) == (True, ExitCode.ANOMALY)
    assert "stale-read" in finished.results.counts()
    assert "recognised" not in results_json(finished.results)


def stored(out, *, only_new):
    """Return the folder of a valid run, changed into one on real servers whose PD has lost its manifest."""
    spec = make_spec("set", seed=1, nemesis="none", time_limit="1s", only_new=only_new, out=str(out))
    finished = run(plan_run(spec))
    folder = finished.folder
    assert (finished.code, finished.results.known, finished.results.warnings) == (ExitCode.VALID, [], [])
    content = json.loads(folder.spec.read_text())
    content |= {"cluster": "pd://127.0.0.1:1", "client": "client-go", "description": {"pd_version": "v8.5.4"}}
    folder.write_json(folder.spec, content)
    later = (op.replace(time=op.time + 100 * SECOND) for op in fault_of_pd("power-loss", finished.history.n))
    with (folder.path / "history.jsonl").open("ab") as file:
        file.write(msgspec.json.Encoder().encode_lines(list(later)))
    folder.write_json(folder.exits, [replace(LOST_MANIFEST, time=121 * SECOND)])
    return folder


@pytest.mark.long
def test_without_the_option_a_match_is_labelled_and_still_fails(tmp_path):
    folder = stored(tmp_path, only_new=False)
    results, history = judge_run(folder)
    folder.write_json(folder.results, results)
    assert (results.exit_code, results.known, read_results(folder)) == (ExitCode.ANOMALY, [], results)
    label = results.anomalies()[0].recognised
    assert json.loads(results_json(results))["anomalies"][0]["recognised"]["relation"] == "matches"
    for text, link in (
        (made.details(results, overview(history)), label.link),
        (write_report(folder, history).read_text(), f'href="{label.link}"'),
        (first_finding(results), label.link),
    ):
        assert link in text
        assert label.versions in " ".join(text.split())

    accepted = call("check", folder.path, "--only-new", "--details")
    assert accepted.code == ExitCode.VALID, accepted.out
    assert "warning" not in accepted.out
    call("check", folder.path, "--only-new", "--save")
    results = read_results(folder)
    xml = runs_junit({"run": RunOutcome(ExitCode.VALID, "", "", "", known=results.known)}).decode()
    for text in (accepted.out, write_report(folder, history).read_text(), xml):
        assert label.link in text
        assert label.versions in " ".join(text.split())
    assert xml.count("<skipped") == 1

    crash = ServerExit(122 * SECOND, "kv1", 1, "crash", [DEFECT], restarted=123 * SECOND)
    folder.write_json(folder.exits, [replace(LOST_MANIFEST, time=121 * SECOND), crash])
    assert call("check", folder.path, "--only-new").code == ExitCode.ANOMALY
    assert read_results(folder).anomaly_names() == ["server-crash"]


@pytest.mark.long
@pytest.mark.parametrize(("fix", "code"), [("v8.5.6", ExitCode.VALID), ("v8.5.4", ExitCode.ANOMALY)])
def test_a_stored_run_keeps_what_it_accepted_after_the_bug_got_a_fix(fix, code, tmp_path, monkeypatch):
    folder = stored(tmp_path, only_new=True)
    assert PD_BUG in read_spec(folder).shipped
    monkeypatch.setitem(shipped_findings(), PD_BUG, replace(shipped_findings()[PD_BUG], fixed_in=(fix,)))
    assert judge_run(folder)[0].exit_code == ExitCode.VALID
    today = check_again(folder, Terms(shipped=acceptable_findings())).results
    assert today.exit_code == code
    assert labels(today)[1] == ([] if code == ExitCode.VALID else ["regression"])


@pytest.mark.long
def test_a_stored_run_does_not_accept_a_finding_that_was_added_later(tmp_path):
    folder = stored(tmp_path, only_new=True)
    folder.write_json(folder.spec, json.loads(folder.spec.read_text()) | {"shipped": {"repeated-raw-write": []}})
    assert labels(judge_run(folder)[0]) == ([], ["matches"])
