"""Rolling upgrades of whole clusters in Docker, with two versions of the stand-in (tests/support/standin/README.md)."""

import signal
import time

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.support.docker.shell import SMALL, cleaning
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
    words = ("--pd", "3", "--time-limit", "70", "--nemesis", "pause", "--nemesis-interval", "2")
    done = shell.run_with_retries(*upgrade, *words, prepare=quick_upgrade)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    folder = shell.newest()
    history = History.load(folder.path)
    steps = [fault for fault in faults_of(history) if fault.kind == "upgrade"]
    nodes = [node for step in steps for node in step.targets]
    assert (sorted(nodes[:3]), nodes[3:]) == (["pd1", "pd2", "pd3"], ["kv1", "kv2", "kv3"])
    assert {step.measured["version"] for step in steps} == {"4.0.16"}
    others = [fault for fault in faults_of(history) if fault.kind != "upgrade"]
    assert others
    assert all(other.end_ns <= step.start_ns or other.start_ns >= step.end_ns for step in steps for other in others)
    for node in nodes:  # each log has the starts of both servers
        log = (folder.path / "logs" / f"{node}.log").read_text()
        assert log.count("Welcome to Placement Driver" if node.startswith("pd") else "stand-in store: not TiKV") >= 2


def test_the_programs_in_the_images_decide_what_a_downgrade_is(shell, upgrade):
    done = shell.run(*upgrade, "--version", "v2", "--upgrade-to", "v1", "--time-limit", "140")
    assert done.returncode == ExitCode.USAGE
    assert "--upgrade-to v1 is a downgrade, which TiKV does not support" in done.stderr


def test_a_release_that_never_starts_stops_the_upgrade(shell, upgrade, tmp_path):
    config = tmp_path / "kv.toml"
    config.write_text(f"[standin]\nfailed-starts = {list(range(2, 200))}\n")
    words = ("--pd", "1", "--time-limit", "50", "--nemesis", "none", "--kv-config", str(config), "--rate", "10")
    done = shell.run(*upgrade, *words, limit_s=600, prepare=quick_upgrade)
    assert done.returncode == ExitCode.ANOMALY, done.stderr
    assert "the upgrade stops, and the run goes on with both releases: kv1 with v2" in done.stderr
    verdict = next(each for each in shell.results()["verdicts"] if each["checker"] == "upgrade")
    assert [each["name"] for each in verdict["anomalies"]] == ["upgrade-failed"]
    assert verdict["details"]["upgraded"] == ["pd1"]


@cleaning
@pytest.mark.parametrize(("number", "after_s"), [(signal.SIGINT, 2.0), (signal.SIGKILL, 1.0)])
def test_an_interrupted_upgrade_leaves_nothing_behind(shell, upgrade, number, after_s):
    process = shell.start(*upgrade, "--pd", "1", "--kv", "1", "--time-limit", "60", "--nemesis", "none", "--rate", "5")
    while not any('"upgrade"' in path.read_text() for path in shell.folder.glob("runs/append/*/history.jsonl")):
        assert process.poll() is None, process.communicate()
        time.sleep(0.1)
    time.sleep(after_s)
    process.send_signal(number)
    _, err = process.communicate(timeout=120)
    assert "Traceback" not in err
    if number == signal.SIGKILL:
        assert shell.run("cluster", "clean").returncode == 0
