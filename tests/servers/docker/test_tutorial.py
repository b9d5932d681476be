"""The tutorial's runs in Docker can be planned. ``make test-real`` runs them on TiKV, and asks for their exit codes."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support import manual
from tests.support.docker.shell import Shell

pytestmark = pytest.mark.long


@pytest.mark.parametrize("number", [0, 1], ids=["on TiKV", "positive control"])
def test_a_run_can_be_planned(shell: Shell, number: int) -> None:
    done = shell.run(*manual.docker_runs_of_tutorial()[number].words, *shell.images, "--dry-run")
    assert done.returncode == ExitCode.VALID, done.stderr
