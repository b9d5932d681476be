"""A mistake that shows only while two versions run is found during a rolling upgrade."""

import re

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALL
from tests.support.paces import quick_upgrade

pytestmark = pytest.mark.long

UPGRADE = ("--version", "v1", "--upgrade-to", "v2-mistake", "--pd", "1", "--time-limit", "50", "--nemesis", "none")


@pytest.mark.figures
def test_the_upgrade_shows_the_mistake_and_the_report_where(shell):
    done = shell.run_with_retries(
        "run", "bank", "--cluster", "docker", *UPGRADE, "--client", "client-go", "--fail-fast", "--seed", "1",
        "--details", *SMALL, *shell.images[:4], prepare=quick_upgrade,
    )  # fmt: skip
    assert done.returncode == ExitCode.ANOMALY, done.stdout + done.stderr
    text = " ".join(done.stdout.split())
    place = re.search(r"(Its operations stretch over steps?|It appeared (between|after)) [^.]*the upgrade[^.]*\.", text)
    assert place, text
    assert re.search(r" pd1 +\S+ s .* verified kv1 +\S+ s .* verified", text)
    assert place[0] in " ".join(shell.newest().report.read_text().split())
