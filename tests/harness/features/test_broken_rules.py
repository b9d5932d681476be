"""What a broken rule does to the verdict, the reports and the other commands. The test chooses the breaches."""

import json
import shutil
from types import SimpleNamespace
from unittest import mock

import pytest

from quorumquake.harness.check.known_file import draft_entries, read_known
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.cli import invoke
from quorumquake.harness.cli.run_checks import run_output
from quorumquake.harness.config.command_options import output_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.features import broken_rules
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run import run as running
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of, write_report
from tests.support.broken_rules import FORGOTTEN, broken, rules_with
from tests.support.message_files import write_record
from tests.support.relabelled_runs import edit_json


def recorded(out, **options):
    """Return a simulated run that claims to be from Docker, with an empty record of messages."""
    spec = make_spec("register", seed=1, nemesis="none", time_limit=4, out=str(out), **options)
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

    def check(*found, in_progress=False, broken_rules=None, **options):
        run.checker.return_value = rules_with(*found)
        how = check_of(read_spec(run.folder), advisory=broken_rules and {"broken-rules": broken_rules}, **options)
        results, run.history = check_run(how, run.folder, in_progress=in_progress)
        run.folder.write_json(run.folder.results, results)
        return read_results(run.folder)

    run.check = check
    return run


def test_a_broken_rule_fails_a_run_only_on_request_and_rules_out_no_model(run):
    sound, reported = run.check(broken_rules="fail"), run.check(broken())
    failed = run.check(broken(), broken_rules="fail")
    assert [each.exit_code for each in (sound, reported, failed)] == [0, 0, 1]
    assert reported.broken_rules() == [broken()]
    assert (failed.models, failed.incidents, failed.warnings) == (sound.models, [], sound.warnings)


def test_nothing_is_judged_during_the_run(run):
    assert not run.check(broken(), in_progress=True, broken_rules="fail").anomalies()
    run.checker.assert_not_called()


def test_a_long_run_is_checked_once(run, tmp_path):
    run.folder = recorded(tmp_path, epoch_size=100)
    results = run.check(broken(), FORGOTTEN, broken_rules="fail", only_new=True)
    assert run.folder.is_long
    assert (run.checker.call_count, len(results.broken_rules())) == (1, 2)
    assert [each.rule for each in results.anomalies()] == ["one-vote"]


def test_a_crash_of_the_check_is_a_gap(run):
    run.checker.side_effect = KeyError("oops")
    results = run.check()
    assert results.exit_code == 0
    assert "oops" in results.rules.gaps[0]
    assert run.check(broken_rules="fail").exit_code == 3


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
    assert [each.recognised and each.recognised.relation for each in results.broken_rules()] == [None, "matches"]


@pytest.mark.parametrize(("own", "other"), [(FORGOTTEN, broken("safe-ts")), (broken("safe-ts"), FORGOTTEN)])
def test_a_drafted_entry_accepts_one_rule_and_cause(run, tmp_path, own, other):
    draft = draft_entries(run.check(own)).replace('link = ""', 'link = "x"').replace('until = ""', "until = 2999-01-01")
    (tmp_path / "known.toml").write_text(draft)
    known = read_known(tmp_path / "known.toml")
    assert [run.check(each, known=known, broken_rules="fail").exit_code for each in (own, other)] == [0, 1]
    assert not draft_entries(run.check(own, known=known))


def test_a_breach_says_what_else_may_be_to_blame(run, monkeypatch):
    found = (broken(), broken("safe-ts"), FORGOTTEN)
    assert not any(each.doubts() for each in run.check(*found).broken_rules())
    edit_json(run.folder.spec, client="tikv-client")
    assert [each.may_be_of_library for each in run.check(*found).broken_rules()] == [False, True, False]
    monkeypatch.setattr(broken_rules, "beyond_assumptions", lambda _: True)
    assert "exceeded" in run.check(broken()).only_reported()[0].explanation


@pytest.mark.parametrize("how", ["report", "fail"])
def test_all_reports_show_the_messages_in_order(run, how):
    terminal = run_output(run.check(broken(), broken_rules=how), run.history, output_of({"details": True}), run.folder)
    page = write_report(run.folder, run.history).read_text()
    assert invoke(["bug-report", str(run.folder.path)]) == 0
    issue = (run.folder.path / "bug-report.md").read_text()
    for text, first in ((terminal, "<kv2>"), (page, "&lt;kv2&gt;"), (issue, "<kv2>")):
        assert text.index("one-vote") < text.index(first) < text.index("votes for kv3")
    assert "<td>1,234</td><td>567</td>" in page
    assert "messages.bin" in issue.partition("Not in the archive")[0]
