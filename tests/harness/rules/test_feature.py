"""What a broken rule does to the verdict, the reports and the other commands. The test chooses the breaches."""

import asyncio
import contextlib
import dataclasses
import json
import shutil
from types import SimpleNamespace
from unittest import mock

import pytest
from msgspec.structs import replace

from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.harness.check import assumptions
from quorumquake.harness.check.known_file import draft_entries, read_known
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.cli import invoke
from quorumquake.harness.cli.run_checks import document_of_run
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.rules import RuleResults
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.rules import feature as broken_rules
from quorumquake.harness.run import run as running
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of, features_of
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.run.html import write_report
from tests.support.broken_rules import FORGOTTEN, broken, rules_with
from tests.support.message_files import write_record
from tests.support.relabelled_runs import edit_json


def recorded(out, **options):
    """Return a simulated run that claims to be from Docker, with an empty record of messages."""
    spec = make_spec("register", seed=1, nemesis="none", time_limit=2, out=str(out), **options)
    with mock.patch.object(running, "write_report"):
        folder = running.run(plan_run(spec)).folder
    edit_json(folder.spec, cluster="docker", client="client-go")
    write_record(folder, [])
    return folder


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    return recorded(tmp_path_factory.mktemp("runs"))


@pytest.fixture
def run(original, tmp_path, monkeypatch):
    """A copy of the run. ``check`` judges it as if it had the given broken rules."""
    run = SimpleNamespace(folder=RunFolder(shutil.copytree(original.path, tmp_path / "run")), checker=mock.Mock())
    monkeypatch.setattr(broken_rules, "check_rules", run.checker)

    def check(*found, in_progress=False, broken_rules=None, known=None, only_new=False):
        run.checker.return_value = rules_with(*found)
        advisory = {"broken-rules": broken_rules} if broken_rules else {}
        how = check_of(read_spec(run.folder), Terms((), known, acceptable_findings() if only_new else None, advisory))
        results, run.history = check_run(how, run.folder, in_progress=in_progress)
        run.folder.write_json(run.folder.results, results)
        return read_results(run.folder)

    run.check = check
    return run


def test_a_broken_rule_fails_a_run_unless_it_is_only_reported_and_rules_out_no_model(run):
    sound, reported = run.check(broken_rules="fail"), run.check(broken(), broken_rules="report")
    failed = run.check(broken(), broken_rules="fail")
    assert [results.exit_code for results in (sound, reported, failed, run.check(broken()))] == [0, 0, 1, 1]
    assert reported.broken_rules() == [broken()]
    assert (failed.models, failed.incidents, failed.warnings) == (sound.models, [], sound.warnings)


def test_a_proved_known_bug_is_named_and_hides_nothing(run):
    known, both = run.check(FORGOTTEN), run.check(broken("safe-ts"), FORGOTTEN)
    assert (known.exit_code, both.exit_code) == (0, 1)
    assert [anomaly.rule for anomaly in both.anomalies()] == ["safe-ts"]
    for results in (known, both):
        assert [anomaly.recognised.id for anomaly in results.only_reported()] == ["forgotten-lock"]


@pytest.mark.parametrize(("in_gaps", "how", "code"), [(70, None, 3), (69, None, 1), (70, "fail", 1), (70, "report", 0)])
def test_a_gap_that_hides_the_cause_leaves_the_run_unknown(run, in_gaps, how, code):
    assert run.check(replace(broken("safe-ts"), in_gaps=in_gaps), broken_rules=how, only_new=True).exit_code == code


@pytest.mark.parametrize(("version", "code"), [("7.5.1", 3), ("8.5.8", 1)])
def test_without_a_trace_an_unprotected_rollback_may_be_known_only_in_an_old_release(run, version, code):
    edit_json(run.folder.spec, description={"stores": {"kv1": version}})
    assert run.check(broken("rollback-protected")).exit_code == code


@pytest.mark.parametrize(
    ("kind", "drill", "start_ns", "code"),
    [
        ("clock-step", None, 1_000, 0),
        ("clock-step", None, 3_000, 1),
        ("kill", None, 1_000, 1),
        ("disaster", ("majority-lost",), 1_000, 0),
        ("disaster", ("second-site-lost",), 1_000, 1),
    ],
)
def test_only_a_breach_after_a_fault_that_tikv_need_not_survive_keeps_the_run_valid(
    run, monkeypatch, *, kind, drill, start_ns, code
):
    monkeypatch.setattr(assumptions, "faults_of", lambda _: [SimpleNamespace(kind=kind, start_ns=start_ns)])
    monkeypatch.setattr(broken_rules, "first_excess_ns", lambda history, _: assumptions.first_excess_ns(history, drill))
    results = run.check(broken(time_ns=2_000))
    assert (results.exit_code, ["exceeded" in anomaly.explanation for anomaly in results.only_reported()]) == (
        code,
        [] if code else [True],
    )
    assert run.check(broken(time_ns=2_000), broken_rules="fail").exit_code == 1


def test_a_run_of_an_earlier_release_still_only_reports(run):
    stored = json.loads(run.folder.spec.read_text())
    del stored["only_reports"]
    run.folder.spec.write_text(json.dumps(stored))
    assert [run.check(broken(), broken_rules=how).exit_code for how in (None, "fail")] == [0, 1]


def test_nothing_is_judged_during_the_run(run):
    assert not run.check(broken(), in_progress=True, broken_rules="fail").anomalies()
    run.checker.assert_not_called()


@pytest.mark.long
def test_a_long_run_is_checked_once(run, tmp_path):
    run.folder = recorded(tmp_path, epoch_size=60)
    results = run.check(broken(), FORGOTTEN, broken_rules="fail", only_new=True)
    assert run.folder.is_long
    assert (run.checker.call_count, len(results.broken_rules())) == (1, 2)
    assert [anomaly.rule for anomaly in results.anomalies()] == ["one-vote"]


@pytest.mark.parametrize(("how", "code"), [(None, 3), ("fail", 3), ("report", 0)])
def test_a_crash_of_the_check_leaves_the_run_unknown(run, how, code):
    run.checker.side_effect = KeyError("oops")
    results = run.check(broken_rules=how)
    assert results.exit_code == code
    assert "oops" in results.warnings[-1]


def test_a_run_that_was_asked_to_record_is_unknown_without_a_record(run):
    run.folder.messages.unlink()
    edit_json(run.folder.spec, record_messages=True)
    assert [run.check(broken_rules=how).exit_code for how in (None, "report")] == [3, 0]


def test_a_record_without_a_case_is_named(run):
    run.checker.side_effect = lambda *_: RuleResults()
    results = run.check()
    assert (results.exit_code, "No rule was checked" in results.warnings[-1]) == (0, True)


def test_a_damaged_record_is_a_gap(run):
    run.checker.side_effect = lambda batches, _: rules_with(*batches)
    run.folder.messages.write_bytes(b"rubbish")
    results = run.check(broken_rules="fail")
    assert results.rules.gaps
    assert results.assumptions()


def test_fail_never_passes_without_a_record(run):
    run.folder.messages.unlink()
    assert run.check().exit_code == 0
    assert "rules" not in json.loads(run.folder.results.read_text())
    assert invoke(["check", str(run.folder.path), "--broken-rules", "fail"]) == 3
    with pytest.raises(UsageError, match="--record-messages"):
        plan_run(make_spec("bank", broken_rules="fail"))


@pytest.mark.parametrize("other", [broken("safe-ts"), broken("one-lock", FORGOTTEN.cause)])
def test_the_forgotten_lock_hides_no_other_breach(run, other):
    assert run.check(FORGOTTEN, broken_rules="fail").exit_code == 1
    assert run.check(FORGOTTEN, broken_rules="fail", only_new=True).exit_code == 0
    results = run.check(other, FORGOTTEN, broken_rules="fail", only_new=True)
    assert results.exit_code == 1
    assert [rule.recognised and rule.recognised.relation for rule in results.broken_rules()] == [None, "matches"]


@pytest.mark.parametrize(("own", "other"), [(FORGOTTEN, broken("safe-ts")), (broken("safe-ts"), FORGOTTEN)])
def test_a_drafted_entry_accepts_one_rule_and_cause(run, tmp_path, own, other):
    draft = draft_entries(run.check(own)).replace('link = ""', 'link = "x"').replace('until = ""', "until = 2999-01-01")
    (tmp_path / "known.toml").write_text(draft)
    known = read_known(tmp_path / "known.toml")
    assert [run.check(rule, known=known, broken_rules="fail").exit_code for rule in (own, other)] == [0, 1]
    assert not draft_entries(run.check(own, known=known))


def test_a_breach_says_what_else_may_be_to_blame(run):
    found = (broken(), broken("safe-ts"), FORGOTTEN)
    assert not any(rule.doubts() for rule in run.check(*found).broken_rules())
    edit_json(run.folder.spec, client="tikv-client")
    assert [rule.may_be_of_library for rule in run.check(*found).broken_rules()] == [False, True, False]
    assert run.check(broken("safe-ts")).exit_code == 3
    edit_json(run.folder.spec, client_anomalies="fail")
    assert run.check(broken("safe-ts")).exit_code == 1


@pytest.mark.long
@pytest.mark.parametrize("how", ["report", "fail"])
def test_all_reports_show_the_messages_in_order(run, how):
    results = run.check(broken(), broken_rules=how)
    document = document_of_run(results, run.history, run.folder, read_spec(run.folder), details=True)
    terminal = screen_text(document, details=True)
    page = write_report(run.folder, run.history).read_text()
    assert invoke(["bug-report", str(run.folder.path)]) == 0
    issue = (run.folder.path / "bug-report.md").read_text()
    for text, first in ((terminal, "<kv2>"), (page, "&lt;kv2&gt;"), (issue, "<kv2>")):
        assert text.index("one-vote") < text.index(first) < text.index("votes for kv3")
    assert "1,234" in page
    assert "messages.bin" in issue.partition("Not in the archive")[0]


@pytest.fixture
def pauses(monkeypatch, virtual_clock):
    """The seconds between the checks during a run, each of which takes two seconds."""

    async def check(function, *arguments):
        virtual_clock.work(2)
        return function(*arguments)

    sleep = mock.AsyncMock()
    monkeypatch.setattr(broken_rules, "asyncio", SimpleNamespace(sleep=sleep, to_thread=check))
    return sleep.call_args_list


@pytest.mark.parametrize(
    ("looks", "options", "stops_after"),
    [
        ([[], [broken()], [broken()], [broken()]], {}, 3),
        ([[broken()], [], [broken()], []], {}, None),  # later messages have explained it
        ([[FORGOTTEN]] * 3, {}, None),
        ([[FORGOTTEN]] * 3, {"broken_rules": "fail"}, 2),
        ([[FORGOTTEN]] * 3, {"broken_rules": "fail", "only_new": True}, None),
        ([[broken()]] * 3, {"broken_rules": "report"}, None),
        ([[broken()]] * 3, {"fail_fast": False}, None),
    ],
)
def test_fail_fast_stops_at_a_rule_that_will_fail_the_run(run, pauses, looks, options, stops_after):
    features = features_of(dataclasses.replace(read_spec(run.folder), **{"fail_fast": True} | options))
    (feature,) = (each for each in features.each if isinstance(each, broken_rules.BrokenRules))
    feature.run = mock.Mock(features=features, folder=run.folder)
    run.checker.side_effect = [*(rules_with(*found) for found in looks), asyncio.CancelledError]
    if task := feature.background_task(None, 0):
        with contextlib.suppress(asyncio.CancelledError):
            asyncio.run(task)
    assert (run.checker.call_count if feature.run.stop.called else None) == stops_after
    assert [pause.args[0] for pause in pauses] == [5, 15, 15, 15, 15][: run.checker.call_count]
