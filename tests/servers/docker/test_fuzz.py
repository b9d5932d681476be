"""``quorumquake fuzz`` on a cluster that it creates, with the images of the stand-in."""

import json

import msgspec
import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import JOURNAL, open_entries
from tests.support.docker.shell import QUICK, cleaning, wait_until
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


@cleaning
def test_a_search_that_is_killed_under_a_fault_can_be_cleaned_and_opened(shell):
    # One program at a time, so that even the smallest batch lasts until a fault.
    cluster = ("--pd", "1", *QUICK, "--concurrency", "1", *shell.images)
    harness = shell.start("fuzz", "--seed", "1", "--nemesis", "partition,pause", *cluster)
    folder = shell.folder / "runs/fuzz/latest"
    wait_until((folder / "faults.jsonl").exists, harness)  # the partition has begun, and lasts for seconds
    harness.kill()
    harness.communicate()
    assert [entry.fault for entry in open_entries(folder / JOURNAL)] == ["partition"]

    healed = shell.run("cluster", "heal", str(folder))
    assert (healed.returncode, "ran on docker" in healed.stderr) == (ExitCode.USAGE, True)  # as for such a run
    assert shell.run("cluster", "clean").returncode == 0
    assert shell.clusters() == []

    assert shell.run("report", str(folder)).returncode == 0
    for command in ("known", "bug-report"):
        assert "no anomaly" in shell.run(command, str(folder)).stderr
