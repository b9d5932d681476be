"""The real tikv-client under faults, on the stand-in. This says nothing about TiKV itself.

``tests/contract`` tests it without faults.
"""

import asyncio
import signal
import time
from collections import Counter

import pytest

from quorumquake.cluster.api.errors import Aborted, LockTimeout, StoreError, UnavailableBeforeCommit, Undetermined
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.clients.client_go.mvcc import RecordsQuery, WantedKey, read_records
from quorumquake.cluster.tikv.clients.client_py.store import TikvStore
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.harness.core.op import find_lock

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


def test_waiting_for_a_lock_ends_with_the_name_of_the_lock(standin):
    async def work(cluster: ExternalCluster) -> tuple[int, str] | None:
        holder = await cluster.store("a").begin("pessimistic")
        await holder.get_for_update(b"held")
        waiter = await cluster.store("b").begin("pessimistic")
        with pytest.raises(LockTimeout) as raised:
            await waiter.get_for_update(b"held")
        await holder.rollback()
        return find_lock(str(raised.value))

    found = standin.in_client(work)
    assert found is not None
    assert found[0] > 0
    assert found[1] == "held"


async def write_for(seconds: float, store: TikvStore, number: int) -> dict[str, str]:
    """Repeatedly write one key to each of two regions; return the outcome of each write by its name."""
    words: dict[str, str] = {}
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        turn = len(words)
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
    return words


RECOVERY_S = 600


async def read_when_it_works(store: TikvStore, keys: list[bytes]) -> dict[bytes, bytes]:
    """Read these keys as soon as the cluster answers.

    The stand-in applies five entries of the Raft log in a second. A new leader with a backlog answers after minutes.
    """
    deadline = time.monotonic() + RECOVERY_S
    while time.monotonic() < deadline:
        try:
            return await (await store.snapshot(await store.current_timestamp())).batch_get(keys)
        except StoreError:
            await asyncio.sleep(1)
    pytest.fail("the cluster did not recover")


def write_while_stores_are_killed(standin, client: str) -> tuple[list[tuple[str, str]], dict[bytes, bytes]]:
    """Kill two stores in turn while six clients write; return each write with its outcome, and what was written."""

    async def work(cluster: ExternalCluster):
        writers = (write_for(24, cluster.store(f"c{number}"), number) for number in range(6))
        return [each for words in await asyncio.gather(*writers) for each in words.items()]

    def kill_two() -> None:
        for victim in standin.stores[:2]:
            time.sleep(6)
            victim.kill()
            time.sleep(4)
            victim.start()

    outcomes = standin.in_client(work, kill_two, client=client)
    standin.wait_until_ready()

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
    halves = [name for name, _ in outcomes if seen[name] == half]
    assert len(halves) < counts["ok"] / 20, halves  # rare, because regions have no leader only for a moment
    assert counts["ok"] > 50, counts
    assert counts.total() - counts["ok"] > 0, counts  # otherwise the faults had no effect


def test_calls_time_out_with_a_definite_error_while_pd_is_frozen(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        await store.current_timestamp()
        standin.pd.signal(signal.SIGSTOP)
        try:
            with pytest.raises(UnavailableBeforeCommit, match="no response within 8 s"):
                await store.begin("optimistic")
        finally:
            standin.pd.signal(signal.SIGCONT)
        await store.close()

    standin.in_client(work)


def test_a_commit_while_pd_is_frozen_is_undetermined(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        txn = await store.begin("optimistic")
        await txn.put(b"frozen", b"1")
        standin.pd.signal(signal.SIGSTOP)
        try:
            with pytest.raises(Undetermined):
                await txn.commit()
            await txn.rollback()
        finally:
            standin.pd.signal(signal.SIGCONT)

    standin.in_client(work)


def write_while_pd_restarts(standin, folder, client: str, down_s: float) -> str:
    """Return the outcomes of repeated writes, + or -, until three in a row succeed after an error.

    Args:
        standin: the cluster.
        folder: where the client says that it is connected; then PD is killed.
        client: the client library.
        down_s: how long PD is down.
    """
    connected = folder / "connected"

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
            await asyncio.sleep(0.3)
        await store.close()
        return outcomes

    def restart_pd() -> None:
        until = time.monotonic() + 30
        while not connected.exists() and time.monotonic() < until:
            time.sleep(0.1)
        standin.pd.kill()
        time.sleep(down_s)
        standin.pd.start()

    return standin.in_client(work, restart_pd, client=client)


def test_a_client_reconnects_to_a_restarted_pd(standin, tmp_path):
    assert write_while_pd_restarts(standin, tmp_path, "tikv-client", down_s=5).endswith("-+++")


def test_the_description_contains_versions_and_stores(standin):
    async def work(cluster: ExternalCluster):
        return cluster.describe()

    description = standin.in_client(work)
    assert description["pd"] == [standin.pd_address]
    assert description["client"] == "tikv-client 0.0.4"
    assert description["cluster_id"] > 0
    assert [store["state"] for store in description["stores"]] == ["Up"]
