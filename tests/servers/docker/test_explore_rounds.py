"""``explore --cluster docker`` on the stand-in. tests/harness/explore/test_rounds.py has the other cases."""

import json
import signal
import tempfile
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART
from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.stored.exits import read_exits
from quorumquake.harness.stored.searches import TALLY
from tests.support.beds import DASK
from tests.support.dask_cluster import dask_cluster
from tests.support.docker.shell import SMALLEST, wait_until

pytestmark = DASK

# The stand-in has no other ways to commit and to read, and one store has no elections.
FIXED = ("--commit", "two-phase", "--read-from", "leader", "--locks", "optimistic", "--kv", "1", *SMALLEST)


@pytest.fixture
def scratch():
    """The workers' folder for temporary files. A path below ``tmp_path`` can be too long for their sockets."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        yield Path(folder)


def test_a_crash_on_a_worker_is_kept_after_ctrl_c_and_does_not_spoil_the_next_round(
    shell, docker_engine, scratch, monkeypatch
):
    """The first round lasts until the test interrupts it, so the speed of the machine does not matter."""
    from distributed import Client  # slow to import, and each worker of pytest imports this file

    def recorded(name):
        return list(scratch.glob(f"round*/set/*-seed*/{name}"))

    with monkeypatch.context() as patch:
        patch.setenv("TMPDIR", str(scratch))
        with dask_cluster(scratch) as (address, _):
            with Client(address, set_as_default=False) as client:
                client.wait_for_workers(2)
            search = shell.start(
                "explore", "set", "--cluster", "docker", "--nemesis", "client-kill", "--seed", "1", "--runs", "1",
                "--round-time", "10m", "--scheduler", address, "--format", "json", *FIXED, *shell.images,
            )  # fmt: skip
            wait_until(lambda: any(file.read_bytes().count(b"\n") > 20 for file in recorded("history.jsonl")), search)
            (cluster,) = shell.clusters()
            labels = [f"{CLUSTER}={cluster}", f"{PART}={SERVER_PART}", f"{NODE}=kv1"]
            docker_engine.containers.list(filters={"label": labels})[0].kill("SIGSEGV")
            wait_until(lambda: any(map(read_exits, recorded("exits.json"))), search)
            search.send_signal(signal.SIGINT)
            out, err = search.communicate()

    assert search.returncode == ExitCode.ANOMALY, out + err
    assert "on 1 Docker engine" in err  # the two workers share it
    assert not shell.clusters()
    assert not list(scratch.glob("round*"))
    summary = json.loads(out)
    crash = next(finding for finding in summary["findings"] if finding["name"] == "server-crash")
    assert summary["interrupted"]
    assert (shell.folder / crash["report"]).is_file()
    folder = shell.folder / summary["folder"]
    repeated = read_scenario(shell.folder / crash["scenario"], {}).spec
    assert repeated.seed == read_tally(folder, RoundsTally).rounds[0].recipe.seed
    assert repeated.vary_settings
    assert {fault.kind for fault in repeated.faults} == {"client-kill"}

    done = shell.run(
        "explore", "--resume", summary["folder"], "--runs", "1", "--round-time", "10s", "--details", limit_s=900
    )
    assert done.returncode == ExitCode.ANOMALY, done.stdout + done.stderr
    assert crash["scenario"] in done.stdout
    first, second = read_tally(folder, RoundsTally).rounds
    assert second.code in (ExitCode.VALID, ExitCode.UNKNOWN), done.stdout  # a slow machine shows too little
    assert second.testing_s
    assert second.settings != first.settings
    if second.code == ExitCode.VALID:
        assert second.faults["client-kill"]
        assert {path.name for path in folder.iterdir()} == {TALLY, "report.html", "index.html", first.folder}
    assert not shell.clusters()
