"""A signal at any stage of a run in Docker leaves no server and no fault behind."""

import signal
import time

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALLEST, wait_until
from tests.support.processes import handles

pytestmark = pytest.mark.long

BANK = ("run", "bank", "--cluster", "docker", "--time-limit", "10m", *SMALLEST)
# One store stays. Others join and leave until the test has seen that, so the machine's speed does not matter.
ROUNDS = "".join(f'{{ at = "{at}s", for = "1s", kind = "store-replacement" }}, ' for at in range(1, 500, 60))
STORES_JOIN = f"""
scenario = 1
workload = "set"
cluster = "docker"
time-limit = "10m"
faults = [{ROUNDS}{{ at = "3s", kind = "store-replacement" }}]
"""


def assert_interrupted(shell, process):
    _, err = process.communicate(timeout=300)
    assert process.returncode == ExitCode.INTERRUPTED, err
    assert "Traceback" not in err
    assert shell.clusters() == []


def send_many_signals(process):
    for number in range(12):
        process.send_signal((signal.SIGINT, signal.SIGTERM)[number % 2])
        time.sleep(0.25)


@pytest.mark.parametrize("stage", ["imports", "creation"])
def test_a_run_is_interrupted_before_its_workload(shell, stage):
    process = shell.start(*BANK, *shell.images)
    wait_until(lambda: handles(process.pid, signal.SIGTERM), process)  # before `main`, Python itself answers Ctrl-C
    if stage == "creation":
        wait_until(shell.clusters, process)
    time.sleep(0.7)
    process.send_signal(signal.SIGINT)
    assert_interrupted(shell, process)


def test_further_signals_do_not_keep_the_faults_and_servers_of_several_seeds(shell):
    process = shell.start(*BANK, "--seeds", "1-3", "--kv", "1", "--nemesis", "pause", *shell.images)
    wait_until(lambda: any(file.stat().st_size for file in shell.folder.glob("runs/bank/*/journal.jsonl")), process)
    send_many_signals(process)
    assert_interrupted(shell, process)


def test_further_signals_do_not_keep_a_store_that_has_joined(shell):
    (shell.folder / "stores.toml").write_text(STORES_JOIN)
    process = shell.start("run", "--scenario", "stores.toml", *SMALLEST, *shell.images)
    wait_until(lambda: shell.verified_faults().keys() >= {"start-store-replacement", "stop-store-replacement"}, process)
    send_many_signals(process)
    assert_interrupted(shell, process)
    assert (shell.newest().logs / "kv4.log").stat().st_size > 0  # of the store that joined and left
