"""The real client-go, and a stand-in that applies commits and spoils their answers."""

import asyncio
import json
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumquake.cluster.api.errors import Undetermined
from quorumquake.cluster.tikv.clients.library import describe_library
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import CLIENT_SAID
from quorumquake.harness.history.mvcc_records import read_captures
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system.aio import until_true
from tests.cluster.sim.clients import in_latest, read_now
from tests.servers.standin.test_feed_client import with_store
from tests.support.forked import quorumquake
from tests.support.standin.processes import StandIn

HISTORY = "set/2*/history.jsonl"


@pytest.fixture
def spoiled(request, standin_binaries, tmp_path):
    standin = StandIn(standin_binaries, tmp_path, 1)
    with (tmp_path / "tikv.toml").open("a") as settings:
        settings.write(f"[standin]\n{request.param}\n")
    try:
        standin.start()
        yield standin
    finally:
        standin.stop()


def freeze_pd_during_the_first_add(standin, out):
    """client-go denies a commit only if its deadline passes outside a request to the store, as in one to PD."""

    async def work(store):
        while not await in_latest(store, lambda snapshot: snapshot.scan(b"qq/set/", b"qq/set0", 1)):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        standin.pd.signal(signal.SIGSTOP)
        try:
            await until_true(lambda: any(b'"info"' in each.read_bytes() for each in out.glob(HISTORY)), 50, 0.05)
        finally:
            standin.pd.signal(signal.SIGCONT)

    with_store(standin, work, limit_s=300)


@pytest.mark.parametrize("spoiled", ["stale-commits = 2"], indirect=True)  # the first commit is the mark of the run
def test_client_go_denies_a_commit_that_was_answered_with_stale_command(spoiled, tmp_path):
    """The client adds one element, and waits for the deadline of its commit. The final read follows."""
    words = ["run", "set", "--cluster", spoiled.url, "--client", "client-go", "--client-anomalies", "fail"]
    load, out = ["--time-limit", "6", "--concurrency", "1"], tmp_path / "runs"
    with ThreadPoolExecutor(1) as thread:
        freezing = thread.submit(freeze_pd_during_the_first_add, spoiled, out)
        ran = quorumquake(*words, *load, "--out", out, "--format", "json")
        freezing.result()
    assert ran.returncode == ExitCode.ANOMALY, ran.stdout + ran.stderr
    summary = json.loads(ran.stdout)
    verdicts = json.loads(Path(summary["run"], "results.json").read_text())["verdicts"]
    assert {name for verdict in verdicts for name in verdict.get("counts", ())} == {"false-failure"}
    assert describe_library("client-go") in Path(summary["report"]).read_text()
    assert quorumquake("check", summary["run"]).returncode == ExitCode.ANOMALY

    [capture] = read_captures(RunFolder(Path(summary["run"])))
    denied = capture.keys[0]
    [write] = [each for each in denied.replicas[0].writes if each.type == "Put"]
    assert write.start_ts in denied.around


@pytest.mark.parametrize("spoiled", ["lost-answers = 1"], indirect=True)
def test_a_lost_answer_is_no_finding(spoiled):
    async def work(store):
        txn = await store.begin("optimistic")
        await txn.put(b"unanswered", b"1")
        with pytest.raises(Undetermined) as raised:
            await txn.commit()
        assert CLIENT_SAID not in raised.value.notes
        assert await read_now(store, [b"unanswered"]) == {b"unanswered": b"1"}

    with_store(spoiled, work)
