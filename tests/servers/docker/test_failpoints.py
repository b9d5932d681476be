"""Failpoints and varied settings in Docker. The stand-in has no failpoints, and ignores these settings."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long


def test_a_build_without_failpoints_is_refused_before_the_workload(shell):
    options = ("--cluster", "docker", "--kv", "1", "--nemesis", "failpoints", "--vary-settings")
    done = shell.run("run", "bank", *options, *SMALLEST, *shell.images)
    assert done.returncode == ExitCode.ENVIRONMENT, done.stdout + done.stderr
    assert "has no failpoints" in done.stderr.splitlines()[-1]
    assert "raftstore.hibernate-regions = " in done.stderr
    (spec,) = shell.folder.glob("runs/bank/*seed*/spec.json")  # the folder stays for its logs
    assert "raftstore.hibernate-regions = " in spec.read_text()
    assert "operations" not in done.stderr
    assert shell.clusters() == []
