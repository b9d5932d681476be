"""A mistake that shows only while two versions run is found during a rolling upgrade."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALL
from tests.support.paces import quick_upgrade

pytestmark = pytest.mark.long

UPGRADE = ("--version", "v1", "--upgrade-to", "v2-mistake", "--pd", "1", "--time-limit", "50", "--nemesis", "none")


def test_the_upgrade_shows_the_mistake(shell):
    done = shell.run_with_retries(
        "run", "bank", "--cluster", "docker", *UPGRADE, "--client", "client-go", "--fail-fast", "--seed", "1",
        "--no-keep-data", *SMALL, *shell.images[:4], prepare=quick_upgrade,
    )  # fmt: skip
    assert done.returncode == ExitCode.ANOMALY, done.stdout + done.stderr
