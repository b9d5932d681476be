"""A deep run on the stand-in: the real client-go writes long values, and the real PD takes the safe point."""

import json

import pytest

from quorumquake.checkers.deep.cold_keys import steps_of
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import COLLECT
from quorumquake.harness.history.history import History
from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long


def test_a_deep_run_collects_garbage_and_names_what_the_stand_in_lacks(shell):
    """One store has no elections, and the operations of the set never wait for each other."""
    done = shell.run_with_retries(
        "run", "set", "--deep", "--cluster", "docker", "--client", "client-go", "--kv", "1", "--nemesis", "none",
        "--time-limit", "30", *SMALLEST, *shell.images,
    )  # fmt: skip
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert "had no async commit, one-phase commit" in " ".join(done.stdout.split())
    run = shell.newest()
    assert any(op.f == COLLECT and op.value.get("in_force") for op in History.load(run.path).nemesis_ops())
    assert any("versions" in op.value for op in steps_of(History.load(run.path)))  # the cold keys were read
    assert json.loads(run.spec.read_text())["description"]["configuration"]["kv"] == "small, deep"
