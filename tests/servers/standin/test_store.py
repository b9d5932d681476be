"""What the stand-in's store has to do as TiKV does, for the tests that kill stores."""

import asyncio
import time
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.pd.api import PdApi

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("standin")]

WAIT_S = 60


def appears(file: Path) -> None:
    until = time.monotonic() + WAIT_S
    while not file.exists():
        assert time.monotonic() < until, f"{file.name} is not there after {WAIT_S} s"
        time.sleep(0.05)


def test_a_restarted_store_has_its_locks(standin, tmp_path):
    locked, restarted = tmp_path / "locked", tmp_path / "restarted"

    async def work(cluster):
        txn = await cluster.store("a").begin("pessimistic")
        await txn.get_for_update(b"kept")
        locked.touch()
        await asyncio.to_thread(appears, restarted)
        await txn.put(b"kept", b"1")
        return await txn.commit()  # raises an error if the lock is gone

    def restart() -> None:
        appears(locked)
        standin.stores[0].kill()
        standin.stores[0].start()
        restarted.touch()

    assert standin.in_client(work, restart, client="client-go")


def test_a_store_applies_a_backlog_without_waiting_for_messages(standin):
    """At one entry for each tick, these commits would take a minute, and so run into their time limit."""

    async def write(store, number):
        txn = await store.begin("optimistic")
        await txn.put(b"backlog/%d" % number, b"1")
        return await txn.commit()

    async def work(cluster):
        store = cluster.store("a")
        await write(store, 0)
        return await asyncio.gather(*(write(store, number) for number in range(1, 151)))

    assert all(standin.in_client(work, client="client-go"))


def test_a_read_takes_committed_values_from_their_locks(standin):
    """Otherwise client-go repeats the read without a pause, and sends a ResolveLock each time."""
    primary, changed, deleted = b"through/primary", b"y/through/changed", b"y/through/deleted"  # PD splits at x

    async def work(cluster):
        store, api = cluster.store("a"), PdApi(cluster.pd_addresses)
        region = await api.region_of(changed)
        await api.close()
        txn = await store.begin("optimistic")
        await txn.put(changed, b"old")
        await txn.put(deleted, b"old")
        await txn.commit()

        held = [f"commit in {region.id}", f"resolution in {region.id}"]
        await store.hold_requests(held)
        txn = await store.begin("optimistic")
        await txn.put(primary, b"new")
        await txn.put(changed, b"new")
        await txn.delete(deleted)
        await txn.commit()

        now = await store.current_timestamp()
        values = [await (await store.snapshot(now)).get(key) for key in (changed, deleted)]
        batch = await (await store.snapshot(now)).batch_get([primary, changed, deleted])
        return values, batch, await store.hold_requests([])

    values, batch, held_requests = standin.in_client(work, client="client-go")
    assert values == [b"new", None]
    assert batch == {primary: b"new", changed: b"new"}
    assert held_requests <= 5  # the commit, and a ResolveLock for each lock that a read met
