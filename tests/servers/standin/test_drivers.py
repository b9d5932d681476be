"""Our drivers and the example pass `quorumquake test-driver` on the stand-in."""

import asyncio
import json
import shlex
import shutil
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.clients.client_py import install
from quorumquake.cluster.tikv.clients.client_rust.build import build_program
from quorumquake.harness.test_driver.dialogue import ContractTest
from quorumquake.harness.test_driver.raw_calls import RAW_CALLS
from quorumquake.harness.test_driver.suite import ContractSuite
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


@RUST
def test_client_rust_reports_the_start_ts_if_a_request_times_out_before_its_turn(cluster):
    need_rust()

    async def behind_slow_read(talk):
        txn = await talk.begin()
        slow = talk.request("get", txn=txn, keys=[talk.prefix + b"%d" % number for number in range(5000)])
        late = talk.request("get", txn=txn, keys=talk.keys("a"), timeout_ms=1)
        talk.link.send(slow, late)
        reply = await talk.outcome(late)
        assert reply["error"] == "unavailable"
        assert reply["start_ts"]

    suite = ContractSuite([str(build_program())], {})
    asyncio.run(suite.run([ContractTest("late", behind_slow_read)], {"pd": [cluster.url.removeprefix("pd://")]}))
    assert (suite.result.failed, suite.result.passed) == ([], ["late"])


@pytest.mark.tikv_client
def test_the_example_keeps_the_contract(cluster, tmp_path):
    install.install_packages(tmp_path, f"tikv-client=={install.VERSION}", "msgspec")
    command = ["env", f"PYTHONPATH={tmp_path}", install.find_python(), str(EXAMPLE)]
    assert passed_tests(cluster, "--driver", shlex.join(command)) >= {"conflict", "scan"}
