"""A cluster from a topology, and five replicas in zones, as the real PD places them."""

import json
from pathlib import Path

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALLEST

TOPOLOGY = Path(__file__).parents[3] / "examples" / "topology.yaml"


def test_pd_spreads_five_replicas_over_the_three_zones_of_a_topology(shell):
    options = ("--cluster", "docker", "--topology", str(TOPOLOGY), "--nemesis", "none", "--time-limit", "2")
    done = shell.run_with_retries("run", "bank", *options, *SMALLEST, *shell.images)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    description = json.loads(shell.newest().spec.read_text())["description"]
    assert list(description["replicas_in_zones"]) == ["2, 2, 1"]
    assert (len(description["stores"]), description["max_replicas"]) == (6, 5)
