"""``quorumquake fuzz`` on a cluster that it creates, with the images of the stand-in."""

import json

import msgspec
import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import QUICK
from tests.support.programs import program_of

pytestmark = pytest.mark.long


def test_it_splits_regions_and_moves_leaders_and_removes_its_cluster(shell):
    program = program_of("0 nested-keys; 0 long-values; 0 split b; 0 change-leader c; 0 open-scan cd")
    (shell.folder / "program.json").write_bytes(msgspec.json.encode(program))
    cluster = ("--pd", "1", *QUICK, "--concurrency", "2", *shell.images)
    done = shell.run("fuzz", "program.json", *cluster, "--format", "json")
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert json.loads(done.stdout)["steps"].keys() == {
        "nested-keys",
        "long-values",
        "split",
        "change-leader",
        "open-scan",
    }
    assert shell.clusters() == []
