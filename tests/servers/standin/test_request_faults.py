"""``--nemesis requests`` at ``pd://``, on the stand-in. No test asks for a verdict: it is not TiKV."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
import time

import pytest

from quorumquake.cluster.tikv.pd_api import PdApi
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.support.forked import quorumquake

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("client-go")]


def words(standin, limit):
    return (
        "run",
        "set",
        "--cluster",
        standin.url,
        "--client",
        "client-go",
        "--nemesis",
        "requests",
        "--time-limit",
        limit,
    )


def test_the_history_has_the_faults_that_the_run_counts(standin, tmp_path):
    ran = quorumquake(*words(standin, "8s"), cwd=tmp_path)
    (folder,) = tmp_path.glob("runs/set/2*")
    history = History.load(folder)
    verdicts = json.loads((folder / "results.json").read_text())["verdicts"]
    counted = next(each for each in verdicts if each["checker"] == "coverage")["details"]["requests"]
    noted = [note for op in history.ops() for note in (op.ext or {}).get("request_faults", ())]
    noted += [note[1:] for fault in faults_of(history) for note in fault.measured.get("afterwards", ())]
    assert 0 < sum(note[1] == "prewrite" for note in noted) <= sum(counted["prewrite"].values())
    assert all(counted[request][fault] for fault, request, _, _ in noted)
    assert "prewrite" in ran.stdout
    assert "locks" in list(history.nemesis_ops())[-1].value["evidence"]["measured"]


def test_ctrl_c_leaves_no_lock_below_the_prefix(standin, tmp_path):
    command = ["env", "--default-signal=INT", sys.executable, "-m", "quorumquake", *words(standin, "10m")]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as run:
        while run.poll() is None and not any(
            b"brief-lock" in path.read_bytes() for path in tmp_path.glob("runs/set/2*/history.jsonl")
        ):
            time.sleep(0.1)
        run.send_signal(signal.SIGINT)
    assert run.returncode != ExitCode.INTERNAL

    async def work(cluster):
        return await cluster.store("a").resolve_locks(b"qq/set/", b"qq/set0")

    assert standin.in_client(work, client="client-go") == 0


def test_the_locks_of_a_dead_client_are_resolved_only_inside_the_range(standin):
    async def work(cluster):
        store = cluster.store("a")
        held = [f"commit at {address}" for address in await addresses(cluster)]
        await store.hold_requests(held)
        commits = []
        for key in (b"swept/in", b"swept0out"):
            txn = await store.begin("optimistic")
            await txn.put(key, b"1")
            commits.append(asyncio.create_task(txn.commit()))
        while await store.hold_requests(held) < 2:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        store.process().close()
        await asyncio.gather(*commits, return_exceptions=True)
        ranges = [(b"swept/", b"swept0"), (b"swept/", b"swept0"), (b"swept0", b"swept1")]
        return [await store.resolve_locks(*each) for each in ranges]

    async def addresses(cluster):
        api = PdApi(cluster.pd_addresses)
        try:
            return [each.address for each in await api.stores()]
        finally:
            await api.close()

    assert standin.in_client(work, client="client-go") == [1, 0, 1]
