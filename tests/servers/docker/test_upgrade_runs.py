"""Rolling upgrades of whole clusters in Docker, with two versions of the stand-in (tests/support/standin/README.md)."""

import time

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.support.docker.shell import SMALL, cleaning, wait_until
from tests.support.paces import quick_upgrade

pytestmark = pytest.mark.long

UPGRADE = ("--version", "v1", "--upgrade-to", "v2", "--client", "client-go", "--seed", "6")


@pytest.fixture
def upgrade(shell, docker_engine):
    """The words of a run with an upgrade. After the test, no cluster and no volume is left."""
    images = shell.images[:4]

    def unused_volumes() -> set[str]:
        return {each.id for each in docker_engine.volumes.list(filters={"dangling": True})}

    before = unused_volumes()
    yield ("run", "append", "--cluster", "docker", *images, *UPGRADE, *SMALL)
    assert shell.clusters() == []
    deadline = time.monotonic() + 30  # in another lane, a volume may be between two containers
    while left := unused_volumes() - before:
        assert time.monotonic() < deadline, left
        time.sleep(0.2)


def test_all_nodes_are_upgraded_while_the_workload_runs(shell, upgrade):
    words = ("--pd", "3", "--time-limit", "35", "--nemesis", "none")
    done = shell.run_with_retries(*upgrade, *words, prepare=quick_upgrade)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    folder = shell.newest()
    history = History.load(folder.path)
    steps = [fault for fault in faults_of(history) if fault.kind == "upgrade"]
    nodes = [node for step in steps for node in step.targets]
    assert (sorted(nodes[:3]), nodes[3:]) == (["pd1", "pd2", "pd3"], ["kv1", "kv2", "kv3"])
    assert {step.measured["version"] for step in steps} == {"4.0.16"}
    for node in nodes:  # each log has the starts of both servers
        log = (folder.path / "logs" / f"{node}.log").read_text()
        assert log.count("Welcome to Placement Driver" if node.startswith("pd") else "stand-in store: not TiKV") >= 2


def test_the_programs_in_the_images_decide_what_a_downgrade_is(shell, upgrade):
    done = shell.run(*upgrade, "--version", "v2", "--upgrade-to", "v1", "--time-limit", "140")
    assert done.returncode == ExitCode.USAGE
    assert "--upgrade-to v1 is a downgrade, which TiKV does not support" in done.stderr


@cleaning
def test_a_harness_that_is_killed_in_a_step_leaves_nothing_after_clean(shell, upgrade):
    process = shell.start(*upgrade, "--pd", "1", "--kv", "1", "--time-limit", "60", "--nemesis", "none", "--rate", "5")
    wait_until(
        lambda: any('"upgrade"' in path.read_text() for path in shell.folder.glob("runs/append/*/history.jsonl")),
        process,
    )
    time.sleep(1)  # into the step; the test must pass at any moment
    process.kill()
    process.communicate()
    assert shell.run("cluster", "clean").returncode == 0
