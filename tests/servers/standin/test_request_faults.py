"""``--nemesis requests`` and the trace of requests, on the stand-in. No test asks for a verdict: it is not TiKV."""

import asyncio
import json
import signal
import subprocess
import sys
import time

import pytest

from quorumquake.cluster.api.requests import SENDING_PROCESS
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.clients.tap.store import WatchedStores
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system.aio import run_in_real_time
from tests.support.forked import quorumquake
from tests.support.request_traces import write_trace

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
    ran = quorumquake(*words(standin, "8s"), "--details", cwd=tmp_path)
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
    assert [path.name for path in folder.glob("requests*")] == ["requests.bin"]
    assert_trace_agrees(history, RequestTrace(RunFolder(folder)))


def assert_trace_agrees(history, trace):
    """Each operation has the requests of its transaction, with the faults that its completion notes."""
    invocations = {}
    for op in history.ops():
        if op.type == "invoke":
            invocations[op.process] = op
        elif op.type == "ok" and op.ext and op.ext.get("commit_ts"):
            requests = trace.of_operation(invocations[op.process], op)
            assert {each.start_ts for each in requests if each.type == "Prewrite"} == {op.ext["start_ts"]}
            noted = {(fault, ms) for fault, _, _, ms in op.ext.get("request_faults", ())}
            assert noted <= {fault for each in requests for fault in each.faults}
    assert trace.faulted()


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


async def all_commits(pd_addresses, access=PLAIN):
    """Return the names by which ``hold_requests`` holds every commit."""
    api = PdApi(pd_addresses, access=access)
    try:
        return [f"commit at {each.address}" for each in await api.stores()]
    finally:
        await api.close()


def test_the_locks_of_a_dead_client_are_resolved_only_inside_the_range(standin):
    async def work(cluster):
        store = cluster.store("a")
        held = await all_commits(cluster.pd_addresses)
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

    assert standin.in_client(work, client="client-go") == [1, 0, 1]


@pytest.fixture
def traced(standin, tmp_path):
    """Run a coroutine with clients that trace, kill their program, and return the trace."""
    folder = RunFolder(tmp_path)
    write_trace(folder, [])

    async def main(work, path):
        stores = GoStores([standin.pd_address], trace_options=[f"-trace={path}", "-trace-wire"])
        try:
            await work(stores)
        finally:
            await stores.close()
        return RequestTrace(folder)

    return lambda work, path=folder.requests: run_in_real_time(main(work, path))


async def write_keys(store, *keys):
    txn = await store.begin("optimistic")
    for key in keys:
        await txn.put(key, b"value")
    await txn.commit()


def test_the_trace_shows_who_resolved_the_lock_of_a_killed_client_but_no_foreign_key(traced, standin):
    async def work(stores):
        store = stores.open()
        held = await all_commits([standin.pd_address])
        await store.hold_requests(held)
        SENDING_PROCESS.set(0)
        commit = asyncio.create_task(write_keys(store, b"foreign-primary", b"qq/dead/a"))
        SENDING_PROCESS.set(None)
        while not await store.hold_requests(held):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await stores.close()
        await asyncio.gather(commit, return_exceptions=True)
        await store.resolve_locks(b"qq/dead/", b"qq/dead0")

    trace = traced(work)
    prewrite = trace.between(0, 2**63, [b"qq/dead/a"])[0]
    assert (prewrite.type, prewrite.process) == ("Prewrite", 0)
    requests = trace.of_transactions([prewrite.start_ts])
    resolving = [each for each in requests if each.owner_ts]
    assert {(each.job, each.process) for each in resolving} == {("resolve-locks", -1)}
    assert any(each.answer.status == "rolled-back" for each in resolving)
    assert (resolving[-1].type, resolving[-1].commit_ts) == ("ResolveLock", 0)
    assert "foreign" not in repr(requests)


def test_the_trace_of_a_transaction_is_bounded_and_says_so(traced):
    async def work(stores):
        txn = await stores.open().begin("optimistic")
        for number in range(1020):
            await txn.get(b"qq/many/%d" % number)

    trace = traced(work)
    assert len(trace.between(0, 2**63)) == 1000
    assert "too many" in trace.gaps()[0]


def test_the_tap_traces_the_requests_of_a_driver(traced, standin):
    async def work(stores):
        watched = WatchedStores([str(build_program())], [standin.pd_address], go=stores)
        await write_keys(watched.open(), b"qq/tapped/a")
        await watched.close()

    served = [each for each in traced(work).between(0, 2**63, [b"qq/tapped/a"]) if not each.answer.error]
    assert [(each.type, each.relayed) for each in served] == [("Prewrite", True), ("Commit", True)]
    assert served[1].commit_ts > served[1].start_ts == served[0].start_ts


def test_a_client_works_although_it_cannot_write_its_trace(traced, tmp_path):
    assert not traced(lambda stores: write_keys(stores.open(), b"qq/untraced/a"), tmp_path / "missing" / "trace")
