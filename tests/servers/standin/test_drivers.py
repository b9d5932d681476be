"""Our drivers and the example pass `quorumquake test-driver` on the stand-in."""

import json
import shlex
import shutil
import sys
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.driver_contract.raw_calls import RAW_CALLS
from tests.support.beds import RUST
from tests.support.forked import quorumquake
from tests.support.needs import need_go, need_rust
from tests.support.standin.processes import StandIn

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("drivers")]

EXAMPLE = Path(__file__).parents[3] / "examples/driver.py"
NOT_HERE = {"tls", "keyspace", "pipelined", "fair", *(test.name for test in RAW_CALLS)}


@pytest.fixture(scope="module")
def cluster(standin_binaries, tmp_path_factory):
    """A store that allows async and one-phase commit, and has a version with them and with stale reads."""
    folder = tmp_path_factory.mktemp("drivers")
    standin = StandIn(standin_binaries, folder, 1)
    (folder / "tikv.toml").write_text("[standin]\nall-commits = true\n")
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("STANDIN_VERSION", "5.1.0")
            standin.start()
        yield standin
    finally:
        standin.stop()
        shutil.rmtree(folder, ignore_errors=True)


def passed_tests(cluster, *words):
    done = quorumquake(
        "test-driver", "--cluster", cluster.url, "--format", "json", *words, timeout=1800
    )  # it may build
    assert done.returncode == 0, done.stdout + done.stderr
    result = json.loads(done.stdout)
    assert set(result["left_out"]) <= NOT_HERE
    return set(result["passed"])


def test_client_go_keeps_the_contract(cluster):
    need_go()
    assert passed_tests(cluster, "--client", "client-go") >= {"pessimistic", "async", "one-phase", "follower", "stale"}


@RUST
def test_client_rust_keeps_the_contract(cluster):
    need_rust()
    assert passed_tests(cluster, "--client", "client-rust") >= {"pessimistic", "async", "one-phase", "scan-reverse"}


@pytest.mark.tikv_client
def test_the_example_keeps_the_contract(cluster):
    assert passed_tests(cluster, "--driver", shlex.join([sys.executable, str(EXAMPLE)])) >= {"conflict", "scan"}
