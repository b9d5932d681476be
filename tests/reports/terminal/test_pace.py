"""Without a terminal, a wait prints at most one line in 30 s."""

import io
from itertools import pairwise

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.text import WarningText
from quorumquake.harness.core.time import SECOND
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.explore.simulated_views import LiveSearch
from quorumquake.reports.terminal.pace import paced_say
from quorumquake.reports.terminal.progress import LiveLine

VALID = RunOutcome(ExitCode.VALID, "", "", "")

pytestmark = pytest.mark.usefixtures("virtual_clock")


def start_of_a_cluster():
    line = LiveLine(SECOND)
    return lambda second: line.tick() if second % 7 else line.step(f"starting node {second}")


def load():
    line = LiveLine(200 * SECOND)
    return lambda second: line.observe(Op(0, second * SECOND, 1, "invoke", "read"))


def many_runs():
    runs = LiveRuns(200)
    return lambda second: runs.end(f"seed {second}", VALID)


def search():
    live = LiveSearch(SearchSummary("bank", 1, runs=1))
    return lambda _: live.tick()


def other_wait():
    say = paced_say()
    return lambda second: say(f"{second} programs")


@pytest.mark.parametrize("begin", [start_of_a_cluster, load, many_runs, search, other_wait])
def test_a_wait_prints_a_line_every_30_seconds(begin, capsys, virtual_clock):
    go_on = begin()
    printed_at = []
    for second in range(200):
        go_on(second)
        printed_at += [second] * capsys.readouterr().err.count("\n")
        virtual_clock.sleep(1)
    assert len(printed_at) == 6
    assert all(later - earlier >= 30 for earlier, later in pairwise([0, *printed_at]))


def test_a_short_run_prints_no_progress():
    stream = io.StringIO()
    line = LiveLine(SECOND, stream)
    line.step("starting PD")
    line.observe(Op(0, 0, 1, "invoke", "read"))
    line.close()
    assert stream.getvalue() == ""


def test_a_warning_among_the_steps_is_never_dropped(capsys):
    for step in (LiveLine(SECOND).step, paced_say()):
        step("warning: a step that only looks like one")
        step(WarningText("warning: kv1 gave up"))
        assert capsys.readouterr().err == "warning: kv1 gave up\n"
