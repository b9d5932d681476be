"""Who may name a command, and in which runs."""

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError

pytestmark = pytest.mark.long

DOCKER = ["--cluster", "docker", "--dry-run"]
ROW = """scenario = 1
cluster = "docker"
verify = "true"
faults = [{ at = "1s", kind = "kill", on = "kv1", for = "5s" }]
"""
GATE = 'workloads = ["bank"]\nnemesis = ["kill"]\nseeds = "1"\n[options]\ncluster = "{}"\nverify = "true"\n'


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "row.toml").write_text(ROW)
    (tmp_path / "options.toml").write_text('verify = "true"\n')
    for cluster in ("sim", "docker"):
        (tmp_path / f"{cluster}.toml").write_text(GATE.format(cluster))
    (tmp_path / "rows.toml").write_text('[options]\ncluster = "docker"\n[drill]\nscenario = ["row.toml"]\n')


@pytest.mark.parametrize(
    "words",
    [
        ["run", "bank", "--nemesis", "kill", "--config", "options.toml", *DOCKER],
        ["run", "--scenario", "row.toml", "--dry-run"],
        ["drill", "--scenario", "row.toml", "--dry-run"],
        ["gate", "rows.toml", "--dry-run"],
    ],
)
def test_a_file_other_than_a_gate_names_no_command(words):
    with pytest.raises(UsageError, match="give --verify yourself"):
        invoke(words)
    assert invoke([*words, "--verify", "true"]) == ExitCode.VALID


def test_a_gate_file_names_commands():
    assert invoke(["gate", "docker.toml", "--dry-run"]) == ExitCode.VALID


@pytest.mark.parametrize(
    ("words", "named"),
    [
        (["run", "bank", "--load", "true"], "--load needs --cluster docker"),
        (["drill", "--prepare", "true"], "--prepare needs --cluster docker"),
        (["lab", "--verify", "true"], "--verify needs --cluster docker"),
        (["gate", "sim.toml"], "--verify needs --cluster docker"),
        (["run", "bank", "--verify", "", *DOCKER], "--verify is empty"),
        (["run", "bank", "--verify", "./check --password REMOVED", *DOCKER], "in full"),
        (["run", "bank", "--restart-load", *DOCKER], "needs --load"),
        (["run", "bank", "--load", "true", "--command-timeout", "1m", *DOCKER], "needs --prepare or --verify"),
        (["run", "bank", "--load", "true", "--deep", *DOCKER], "collects garbage"),
        (["drill", "--only", "majority-lost", "--verify", "true", *DOCKER], "does not go together with --verify"),
    ],
)
def test_what_cannot_work_is_refused(words, named):
    with pytest.raises(UsageError, match=named):
        invoke(words)
