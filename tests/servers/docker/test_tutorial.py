"""The tutorial's positive control, shortened, on the stand-in. test_deep_runs.py has a run like its other one.

The stand-in is not TiKV, so this test asks only for a verdict. ``make test-real`` runs the commands unchanged, and asks
for the tutorial's exit codes.
"""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.history import History
from tests.support import manual
from tests.support.docker.shell import SMALLEST, Shell
from tests.support.needs import need_root

pytestmark = pytest.mark.long


def test_the_positive_control_gets_a_verdict(shell: Shell) -> None:
    need_root()
    _, control = manual.docker_runs_of_tutorial()
    words = (*control.words, *shell.images, *SMALLEST, "--time-limit", "20")  # the last one counts
    done = shell.run(*words, limit_s=600)
    assert done.returncode in (ExitCode.VALID, ExitCode.ANOMALY, ExitCode.UNKNOWN), done.stdout + done.stderr
    assert shell.results()["stage"] == "judged"
    assert shell.newest().report.is_file()
    assert "start-stale-lease" in {op.f for op in History.load(shell.newest().path).nemesis_ops()}


def test_the_run_on_tikv_can_be_planned(shell: Shell) -> None:
    done = shell.run(*manual.docker_runs_of_tutorial()[0].words, *shell.images, "--dry-run")
    assert done.returncode == ExitCode.VALID, done.stderr
