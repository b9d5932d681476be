"""What the faults of a lab cost: on its page, in its results and on the terminal."""

import json
import shutil

import pytest

from quorumquake.checkers.drill.recent import Recent
from quorumquake.checkers.lab import costs as measuring
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.lab import costs_so_far
from quorumquake.harness.lab.costs_so_far import CostsSoFar
from quorumquake.harness.records.costs import COSTS, costs_of
from quorumquake.harness.records.orders import End, Heal, SetRate, WriteNote
from quorumquake.reports.lab.words import AT_THE_END, NOT_YET, live_cost
from tests.support.lab import SMALL, inject, run_lab
from tests.support.virtual_clock import VirtualClock

pytestmark = pytest.mark.long


def watched_lab(out, script, looks, **options):
    """Run a lab. Return it, and for each time in ``looks`` its costs, the payments that it keeps, and its warnings."""
    made, seen, clock = [], {}, VirtualClock()
    create = CostsSoFar.__init__

    def look(at):
        clock.sleep(1)
        seen[at] = made[0].costs(), len(made[0]._recent.attempts("transfer").due), list(made[0].warnings())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CostsSoFar, "__init__", lambda self, *given: (create(self, *given), made.append(self))[0])
        steps = sorted([*script, *((at, lambda at=at: look(at)) for at in looks)], key=lambda step: step[0])
        return run_lab(out, steps, clock=clock, **SMALL | options).finished, seen


def groups_of(finished):
    return costs_of(finished.results).groups


@pytest.fixture
def checked(capsys):
    def check(path):
        return invoke(["check", str(path), "--format", "json"]), json.loads(capsys.readouterr().out)["costs"]

    return check


@pytest.fixture(scope="module")
def long_lab(tmp_path_factory):
    script = [
        (2, inject("clock-skew", "kv2", 1)),  # without a baseline
        (32, inject("kill", "most-leaders", 12)),
        (33, WriteNote(text="<b>dead</b>")),
        (72, SetRate(rate=6)),
        (74, inject("clock-skew", "kv2", 1)),  # without a baseline at this rate
        (90, SetRate(rate=4)),
        (91, inject("kill", ["kv1", "kv2", "kv3"], 5, confirmed=True)),  # with an earlier baseline
        (100, inject("clock-skew", "kv4", 1)),  # before the recovery
        (150, inject("clock-skew", "kv2", 1)),
        (153, SetRate(rate=1)),
        (220, End()),
    ]
    return watched_lab(tmp_path_factory.mktemp("lab"), script, (1, 31, 32.5, 36, 73, 200, 218))


def test_faults_form_groups_and_each_unknown_cost_says_why(long_lab):
    finished, _ = long_lab
    groups = groups_of(finished)
    assert finished.code == ExitCode.VALID
    assert [(each.faults, each.row.state) for each in groups] == [
        ([1], "unknown"),
        ([2], "measured"),
        ([3], "unknown"),
        ([4, 5], "measured"),
        ([6], "unknown"),
    ]
    assert "at 4 payments" in groups[0].row.why
    assert "at 6 payments" in groups[2].row.why
    assert "rate changed" in groups[4].row.why
    assert groups[4].end_ns < 170 * SECOND  # the lower rate does not count as a failure to recover
    assert (groups[1].row.down.state, groups[3].row.down.state) == ("failover", "forced")
    assert (groups[1].baseline.failed, groups[1].row.lost.count) == (0, 0)


def test_the_page_has_the_final_figures_apart_from_the_audit(long_lab):
    finished, seen = long_lab
    assert {text for _, text in seen[32.5][0][-1].figures} == {NOT_YET}
    during = seen[36][0][-1]
    assert (during.is_final, dict(during.figures)["Writes down"][0]) == (False, ">")
    costs, *_ = seen[218]
    assert costs == [live_cost(group, is_final=True) for group in groups_of(finished)]
    assert dict(during.figures)["Lost"] == dict(costs[1].figures)["Lost"] == AT_THE_END


def test_the_page_warns_of_each_order_that_would_leave_a_cost_unknown(long_lab):
    assert [long_lab[1][at][2] for at in (1, 31, 36, 73, 218)] == [["inject"], [], ["rate"], ["inject"], []]


def test_a_calm_lab_keeps_only_its_baselines_and_the_last_seconds(long_lab):
    _, kept, _ = long_lab[1][218]
    assert kept <= 30 * 4 + 45 * 1


def test_check_gives_the_costs_again_in_80_columns(long_lab, tmp_path, checked, capsys):
    finished, _ = long_lab
    copy = shutil.copytree(finished.folder.path, tmp_path / "run")
    assert checked(copy) == (ExitCode.VALID, json.loads(json.dumps(finished.results.costs)))
    invoke(["check", str(copy)])
    text = capsys.readouterr().out
    table = text[text.index("writes  ") : text.rindex("report:")]
    assert "fault-4" in table
    assert max(map(len, table.splitlines())) <= 80


def test_the_first_screen_counts_only_what_it_omits(long_lab, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("quorumquake.reports.lab.section._SCREEN_ROWS", 1)
    monkeypatch.setattr("quorumquake.reports.lab.section._SCREEN_NOTES", 100)
    invoke(["check", str(shutil.copytree(long_lab[0].folder.path, tmp_path / "run"))])
    [line] = [line for line in capsys.readouterr().out.splitlines() if "omits" in line]
    assert ("rows" in line, "note" in line) == (True, False)


@pytest.mark.parametrize("content", [None, b'{"type":"regions","time":1,"since":5,"of_accounts":[],"leaders":{}}\n'])
def test_a_damaged_record_costs_only_the_figures(long_lab, tmp_path, checked, content):
    copy = shutil.copytree(long_lab[0].folder.path, tmp_path / "run")
    (copy / COSTS.name).unlink()
    if content:
        (copy / COSTS.name).write_bytes(content)
    code, costs = checked(copy)
    assert (code, costs["groups"], COSTS.name in costs["why_unknown"]) == (ExitCode.VALID, [], True)


def test_a_record_that_is_cut_short_is_named_and_the_stored_figures_stay(long_lab, tmp_path, checked):
    copy = shutil.copytree(long_lab[0].folder.path, tmp_path / "run")
    stored, lines = (copy / "results.json").read_bytes(), (copy / COSTS.name).read_bytes().splitlines(keepends=True)
    (copy / COSTS.name).write_bytes(b"".join(lines[: len(lines) // 2]))
    _, costs = checked(copy)
    assert (costs["groups"], COSTS.name in costs["why_unknown"]) == ([], True)
    assert (copy / "results.json").read_bytes() == stored


def test_the_end_of_a_lab_waits_for_the_recovery(tmp_path):
    (group,) = groups_of(run_lab(tmp_path, [(16, inject("kill", "most-leaders")), (18, End())], **SMALL).finished)
    assert None not in (group.row.down, group.row.whole_again)
    assert not any("too low" in remark for remark in group.row.remarks)


def test_an_outage_that_the_time_limit_cuts_short_is_no_failed_repair(tmp_path):
    script = [(17, inject("kill", ["kv1", "kv2", "kv3"], confirmed=True))]
    (group,) = groups_of(run_lab(tmp_path, script, time_limit="28s", **SMALL | {"set": ()}).finished)
    assert group.row.down is None
    assert "too low" in group.row.remarks[0]
    assert any("at least" in remark for remark in group.row.remarks)


def test_a_lost_transfer_counts_for_the_group_in_whose_time_it_was_acknowledged(tmp_path):
    script = [
        (16, inject("clock-skew", "kv1", 1)),
        (44, inject("kill", [f"kv{number}" for number in range(1, 6)], 2, confirmed=True)),
        (47, End()),
    ]
    finished = run_lab(tmp_path, script, bug="unsynced-log", **SMALL).finished
    costs = costs_of(finished.results)
    assert finished.code == ExitCode.ANOMALY
    assert [group.row.lost.count for group in costs.groups] == [0, costs.lost.count]
    assert costs.lost.count > 0


def test_a_killed_lab_has_its_costs_but_claims_no_loss_of_zero(tmp_path, checked):
    folder = RunFolder(tmp_path / "as-if-killed")
    script = [
        (16, inject("clock-skew", "kv1", 1)),
        (35, inject("kill", "most-leaders")),
        (38, lambda: shutil.copytree(tmp_path / "payments" / "latest", folder.path)),
        (38, End()),
    ]
    run_lab(tmp_path, script, **SMALL)
    code, costs = checked(folder.path)
    first, second = (group["row"] for group in costs["groups"])
    assert (code, costs["lost"], first["lost"], first["down"]["state"]) == (ExitCode.UNKNOWN, None, None, "none")
    assert (second["down"], second["lasted"], second["service"]["failed"] > 0) == (None, None, True)
    assert invoke(["report", str(folder.path)]) == ExitCode.VALID
    assert "Kill of kv" in folder.report.read_text()


@pytest.mark.parametrize("options", [{}, {"epoch_size": 50}], ids=["short", "in epochs"])
def test_another_workload_says_why_it_has_no_costs(tmp_path, options):
    finished = run_lab(tmp_path, [(2, inject("clock-skew", "kv1", 1)), (4, End())], "bank", rate=4, **options).finished
    assert finished.folder.is_long == bool(options)
    assert "workload payments" in costs_of(finished.results).why_unknown


def test_a_very_long_group_is_measured_only_at_the_end(tmp_path, monkeypatch):
    monkeypatch.setattr(costs_so_far, "MOST_PAYMENTS", 20)
    finished, seen = watched_lab(tmp_path, [(16, inject("clock-skew", "kv1")), (70, Heal()), (71, End())], [69])
    (cost,), kept, _ = seen[69]
    assert (cost.figures, "report" in cost.why_unknown, kept < 240) == ([], True, True)
    assert groups_of(finished)[0].row.state == "measured"


def test_an_error_in_the_measuring_spares_the_lab_and_its_verdict(tmp_path, monkeypatch):
    monkeypatch.setattr(Recent, "keep", lambda *_: 1 / 0)
    monkeypatch.setattr(measuring.Lab, "cost", lambda *_: 1 / 0)
    finished = run_lab(tmp_path, [(2, inject("clock-skew", "kv1", 1)), (4, End())], **SMALL).finished
    assert finished.code == ExitCode.VALID
    assert "has failed" in costs_of(finished.results).why_unknown
