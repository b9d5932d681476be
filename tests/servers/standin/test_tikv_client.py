"""The real tikv-client under faults, on the stand-in. This says nothing about TiKV itself.

``tests/contract`` tests it without faults.
"""

import asyncio
import itertools
import signal
import time
from collections import Counter

import pytest

from quorumquake.cluster.api.errors import Aborted, StoreError, UnavailableBeforeCommit, Undetermined
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.clients.client_go.mvcc import RecordsQuery, WantedKey, read_records
from quorumquake.cluster.tikv.clients.client_py.store import TikvStore
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.harness.system.aio import until_true
from tests.servers.standin.test_store import appears

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("tikv-client"), pytest.mark.tikv_client]


async def write(store: TikvStore, mode, **pairs: bytes) -> int:
    txn = await store.begin(mode)
    for key, value in pairs.items():
        await txn.put(key.encode(), value)
    commit_ts = await txn.commit()
    assert commit_ts is not None
    return commit_ts


async def is_locked(pd_address: str, key: bytes) -> bool:
    (found,) = (await read_records([pd_address], PLAIN, RecordsQuery([WantedKey(key)]))).keys
    return any(replica.lock for replica in found.replicas)


def test_close_rolls_back_open_and_cancelled_transactions(standin, capfd):
    async def work(cluster):
        store = cluster.store("a")
        txn = await store.begin("pessimistic")
        await txn.get_for_update(b"open")
        assert await is_locked(standin.pd_address, b"open")
        del txn
        blocked = await store.begin("pessimistic")
        waiting = asyncio.create_task(blocked.get_for_update(b"open"))
        await asyncio.sleep(0.1)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        with pytest.raises(Aborted, match="ended"):
            await blocked.put(b"open", b"2")
        beginning = asyncio.create_task(store.begin("pessimistic"))
        await asyncio.sleep(0)
        beginning.cancel()
        await asyncio.gather(beginning, return_exceptions=True)
        await store.close()
        async with asyncio.timeout(60):  # no other transaction meets the lock, so only a rollback removes it
            while await is_locked(standin.pd_address, b"open"):  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    standin.in_client(work)
    assert "panicked" not in capfd.readouterr().err


async def keep_writing(store: TikvStore, number: int, words: dict[str, str], stop: asyncio.Event) -> None:
    """Repeatedly write one key to each of two regions; note the outcome of each write in ``words``, by its name."""
    for turn in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        name = f"kill_{number}_{turn}"
        try:
            txn = await store.begin("optimistic" if turn % 2 else "pessimistic")
        except Aborted as error:
            words[name] = error.word
            continue
        try:
            await txn.put(name.encode(), b"x")
            await txn.put(b"z" + name.encode(), b"x")
            if turn % 5 == 0:
                await txn.put(b"kill_shared", name.encode())  # causes conflicts
            await txn.commit()
            words[name] = "ok"
        except StoreError as error:
            words[name] = error.word if error.definite else "info"
        finally:
            await txn.rollback()
        await asyncio.sleep(0.05)


RECOVERY_S = 120


async def read_when_it_works(store: TikvStore, keys: list[bytes]) -> dict[bytes, bytes]:
    """Read these keys as soon as the cluster answers."""
    deadline = time.monotonic() + RECOVERY_S
    while time.monotonic() < deadline:
        try:
            return await (await store.snapshot(await store.current_timestamp())).batch_get(keys)
        except StoreError:
            await asyncio.sleep(1)
    pytest.fail("the cluster did not recover")


async def leader_of(standin, key: bytes):
    """Return the server that leads the region of a key."""
    api = PdApi([standin.pd_address])
    try:
        leader = (await api.region_of(key)).leader
        (address,) = (store.address for store in await api.stores() if store.id == leader)
    finally:
        await api.close()
    return standin.store_at(address)


def write_while_stores_are_killed(standin, client: str) -> tuple[list[tuple[str, str]], dict[bytes, bytes]]:
    """Kill the leader's store while six clients write; return each write with its outcome, and what was written.

    Thirty writes succeed before the kill, and thirty that begin after it.
    """

    async def work(cluster: ExternalCluster):
        words, stop = {}, asyncio.Event()

        async def await_successes(count):
            wanted = Counter(words.values())["ok"] + count
            assert await until_true(lambda: Counter(words.values())["ok"] >= wanted, RECOVERY_S, 0.05)

        writers = asyncio.gather(*(keep_writing(cluster.store(f"c{n}"), n, words, stop) for n in range(6)))
        await await_successes(30)
        (await leader_of(standin, b"kill_")).signal(signal.SIGKILL)
        await await_successes(30 + 6)
        stop.set()
        await writers
        return list(words.items())

    outcomes = standin.in_client(work, client=client)

    async def read_back(cluster: ExternalCluster):
        keys = [prefix + name.encode() for name, _ in outcomes for prefix in (b"", b"z")]
        return await read_when_it_works(cluster.store("reader"), keys)

    return outcomes, standin.in_client(read_back, client=client)


def test_outcomes_are_true_when_stores_are_killed(standin_of_three):
    """Failed writes are invisible, and acknowledged writes are visible, except for those that the client dropped.

    tikv-client drops the mutations of a region whose leader is unknown during the prewrite, and commits the rest. It
    cannot drop the primary key, which is the first key: without its lock the commit fails. So a partial write has the
    first key without the second, never the reverse, and a failed write is never partial.
    """
    outcomes, found = write_while_stores_are_killed(standin_of_three, "tikv-client")
    counts = Counter(word for _, word in outcomes)
    whole, nothing, half = (True, True), (False, False), (True, False)
    allowed = {"ok": {whole, half}, "info": {whole, nothing, half}}
    seen = {name: (name.encode() in found, b"z" + name.encode() in found) for name, _ in outcomes}
    wrong = [(name, word, seen[name]) for name, word in outcomes if seen[name] not in allowed.get(word, {nothing})]
    assert not wrong, counts
    assert list(seen.values()).count(whole) > counts["ok"] / 2  # a region has no leader only for a moment


def test_while_pd_is_frozen_only_a_commit_is_undetermined(standin):
    async def work(cluster: ExternalCluster):
        store, other = cluster.store("a"), cluster.store("b")
        await other.current_timestamp()
        txn = await store.begin("optimistic")
        await txn.put(b"frozen", b"1")
        standin.pd.signal(signal.SIGSTOP)
        try:
            begin, commit = await asyncio.gather(other.begin("optimistic"), txn.commit(), return_exceptions=True)
            await txn.rollback()
        finally:
            standin.pd.signal(signal.SIGCONT)
        assert (type(begin), type(commit)) == (UnavailableBeforeCommit, Undetermined)
        assert "no response within 8 s" in str(begin)

    standin.in_client(work)


def write_while_pd_restarts(standin, folder, client: str) -> str:
    """Return the outcomes of repeated writes, + or -. PD is down from the first success until the first error."""
    connected, failed = folder / "connected", folder / "failed"

    async def work(cluster: ExternalCluster):
        store, outcomes = cluster.store("a"), ""
        until = time.monotonic() + 60
        while time.monotonic() < until and not outcomes.endswith("-+++"):
            try:
                await write(store, "optimistic", again=b"1")
                outcomes += "+"
                connected.touch()
            except StoreError:
                outcomes += "-"
                if connected.exists():
                    failed.touch()
            await asyncio.sleep(0.3)
        await store.close()
        return outcomes

    def restart_pd() -> None:
        appears(connected)
        standin.pd.kill()
        appears(failed)
        standin.pd.start()

    return standin.in_client(work, restart_pd, client=client)


def test_a_client_reconnects_to_a_restarted_pd(standin, tmp_path):
    assert write_while_pd_restarts(standin, tmp_path, "tikv-client").endswith("-+++")


def test_the_description_contains_versions_and_stores(standin):
    async def work(cluster: ExternalCluster):
        return cluster.describe()

    description = standin.in_client(work)
    assert description["pd"] == [standin.pd_address]
    assert description["client"] == "tikv-client 0.0.4"
    assert description["cluster_id"] > 0
    assert [store["state"] for store in description["stores"]] == ["Up"]
