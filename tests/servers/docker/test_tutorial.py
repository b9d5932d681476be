"""The tutorial's runs in Docker, shortened, on the stand-in.

The stand-in is not TiKV, so these tests ask only for a verdict. ``make test-real`` runs the commands unchanged, and
asks for the tutorial's exit codes.
"""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.history import History
from tests.support import tutorial
from tests.support.docker.shell import SMALLEST, Shell
from tests.support.needs import need_root

pytestmark = pytest.mark.long


def judged_run(shell: Shell, command: tutorial.Command, *shorter: str) -> History:
    done = shell.run(*command.words, *shell.images, *SMALLEST, *shorter, limit_s=600)  # the last of an option counts
    assert done.returncode in (ExitCode.VALID, ExitCode.ANOMALY, ExitCode.UNKNOWN), done.stdout + done.stderr
    assert shell.results()["stage"] == "judged"
    assert shell.newest().report.is_file()
    return History.load(shell.newest().path)


def test_the_run_on_tikv_gets_a_verdict(shell: Shell) -> None:
    history = judged_run(shell, tutorial.docker_runs()[0], "--kv", "1", "--nemesis", "none", "--time-limit", "8")
    assert {"transfer", "collect-garbage"} <= {op.f for op in history.ops()}


def test_the_positive_control_gets_a_verdict(shell: Shell) -> None:
    need_root()
    history = judged_run(shell, tutorial.docker_runs()[1], "--time-limit", "20")
    assert "start-stale-lease" in {op.f for op in history.nemesis_ops()}
