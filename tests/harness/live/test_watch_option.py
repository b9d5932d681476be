"""``--watch`` of the commands."""

import contextlib

import pytest

from quorumquake import ExitCode, UsageError
from quorumquake.harness.campaigns.loop import Limits, Listed, carry_out
from quorumquake.harness.campaigns.workers import ThisThread
from quorumquake.harness.cli import click_options, invoke
from quorumquake.harness.lab import client
from quorumquake.harness.live import feature, server
from quorumquake.harness.live.server_board import Board
from quorumquake.harness.live.snapshots import write_snapshot
from quorumquake.harness.records.live import ANNOUNCEMENTS, Progress
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome

GATE = (
    'workloads = ["bank"]\nseeds = "1"\nnemesis = ["none"]\n[options]\ncluster = "sim"\ntime-limit = "5s"\nrate = 30\n'
)


@pytest.fixture
def watched(own_labs, monkeypatch, capsys):
    """Carry out a command with ``--watch``. Return its exit code, and the views at each snapshot and at the end."""
    pages, views = [], []

    def with_page(command, *arguments, **options):
        return server.with_page(lambda address: pages.append(address) or command(address), *arguments, **options)

    def look(*_):
        views.append(client.view_of(pages[0]))

    monkeypatch.setattr(click_options, "with_page", with_page)
    monkeypatch.setattr(feature, "write_snapshot", lambda *given: (write_snapshot(*given), look()))
    monkeypatch.setattr(server, "_wait_for_pages", look)

    def carry_out(*words):
        code = invoke([*words, "--watch"])
        assert pages[0].url in capsys.readouterr().err
        assert (views[-1].phase, views[-1].exit_code) == ("ended", code)
        return code, views

    return carry_out


@pytest.mark.long
def test_the_page_follows_a_run_to_its_verdict_and_takes_no_orders(watched):
    code, views = watched("run", "bank", "--seed", "1", "--time-limit", "5s", "--rate", "30", "--nemesis", "none")
    assert (views[0].phase, len(views[0].running), views[0].is_lab) == ("running", 1, False)
    assert (code, views[-1].result.verdict, bool(views[-1].result.report)) == (ExitCode.VALID, "valid", True)


@pytest.mark.long
def test_the_page_lists_the_run_of_a_worker_and_calls_a_broken_limit_no_anomaly(watched, tmp_path):
    (tmp_path / "gate.toml").write_text(f'limits = ["p50 < 1ms"]\n{GATE}')
    code, (*_, last) = watched("gate", "gate.toml")
    assert (code, last.result, [run.verdict for run in last.earlier]) == (ExitCode.ANOMALY, None, ["valid"])
    assert ("p50 < 1ms" in last.step, "anomaly" in last.step) == (True, False)


def test_the_page_has_the_progress_of_a_list_and_of_a_search(tmp_path, monkeypatch, virtual_clock):
    monkeypatch.setenv(ANNOUNCEMENTS, str(tmp_path))
    board = Board(tmp_path, tmp_path, "")
    with LiveRuns(3) as live:
        virtual_clock.sleep(10)
        live.end("first", RunOutcome(ExitCode.VALID, "", "", ""))
    view = board.view()
    assert view.progress == Progress(1, 3, pytest.approx(view.served_at + 20, abs=1))
    carry_out(Listed([int] * 9, lambda *_: None), [ThisThread()], Limits(trials=4))
    assert board.view().progress == Progress(3, 4)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("run bank --port 8000", "--watch"),
        ("drill --watch --dry-run", "--dry-run"),
        ("explore bank --watch --scheduler tcp://127.0.0.1:1", "--scheduler"),
        ("gate missing.toml --watch", "missing.toml"),
    ],
)
def test_options_that_a_page_cannot_serve_are_refused(tmp_path, words, said):
    with contextlib.chdir(tmp_path), pytest.raises(UsageError, match=said):
        invoke(words.split())
