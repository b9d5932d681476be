"""A lab on the stand-in in Docker, with orders from another terminal."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import open_entries
from quorumquake.harness.run.scenario import read_scenario
from tests.support.docker.shell import QUICK
from tests.support.ports import free_port

pytestmark = pytest.mark.long


@pytest.fixture
def lab(shell, tmp_path, monkeypatch):
    """A lab that takes orders. They name its port, or they might reach another lab of this user."""
    shell.port = ("--port", str(free_port()))
    (tmp_path / "private").mkdir(0o700)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "private"))
    small = ("--pd", "1", *QUICK, "--payments", "5", "--workload-opt", "regions=2")
    process = shell.start("lab", "--cluster", "docker", *small, *shell.port, *shell.images)
    order(shell, "wait")
    return process


def order(shell, *words, code=ExitCode.VALID):
    done = shell.run("lab", *words, *shell.port)
    assert done.returncode == code, done.stdout + done.stderr


def test_faults_overlap_and_the_end_heals_them(shell, lab):
    order(shell, "inject", "kill", "--on", "kv1")
    order(shell, "inject", "pause", "--on", "kv2", code=ExitCode.USAGE)  # it would take a majority away
    order(shell, "inject", "partition", "--on", "kv2", "--to", "pd1")
    order(shell, "heal", "1")
    shell.run("lab", "end", *shell.port)
    _, err = lab.communicate(timeout=300)
    assert lab.returncode in (ExitCode.VALID, ExitCode.UNKNOWN), err
    assert [each["checker"] for each in shell.results()["verdicts"] if each["valid"] is not True] in ([], ["coverage"])
    kill, partition = read_scenario(shell.newest().scenario, {}).spec.faults
    assert kill.start < partition.start < kill.stop < partition.stop
    assert (open_entries(shell.newest().journal), shell.clusters()) == ([], [])
