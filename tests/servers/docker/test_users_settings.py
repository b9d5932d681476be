"""A run with the settings of another deployment starts, has its logs, and records what it has changed."""

import json
from pathlib import Path

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALLEST

CASES = Path(__file__).parents[2] / "cluster" / "tikv" / "setup" / "users_settings"


def test_a_run_with_the_paths_and_addresses_of_another_deployment(shell):
    files = ("--kv-config", str(CASES / "all-paths-kv.toml"), "--pd-config", str(CASES / "all-paths-pd.toml"))
    options = ("--cluster", "docker", "--kv", "1", "--replicas", "1", "--nemesis", "none", "--time-limit", "2")
    done = shell.run_with_retries("run", "bank", *options, *files, *SMALLEST, *shell.images)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert "raft-engine.dir" in done.stderr
    run = shell.newest()
    assert "[INFO]" in (run.logs / "pd1.log").read_text()
    description = json.loads(run.spec.read_text())["description"]
    assert any(line.startswith("raft-engine.dir ") for line in description["overridden_settings"])
    assert any(line.startswith("join ") for line in description["overridden_pd_settings"])
