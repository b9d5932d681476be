"""Async commit and one-phase commit of the simulated client: fallbacks, lost responses, and locks of dead clients."""

import pytest

from quorumquake.cluster.api.errors import Aborted, Undetermined
from quorumquake.cluster.sim import commit, wire
from quorumquake.harness.core.time import SECOND
from tests.cluster.sim.clients import later, read_now
from tests.cluster.sim.test_txn_outcome import CLIENT, KEYS, STORES, cut, found, kill, mend, sent_of

NEAR = (b"a", b"b")  # in one region, other than KEYS


async def begun(cluster, mode, keys=KEYS, locks="optimistic"):
    """Return a transaction that replaces ``old`` by ``new``."""
    setup = await cluster.store("setup").begin("optimistic")
    for key in keys:
        await setup.put(key, b"old")
    await setup.commit()
    txn = await cluster.store("client-0").begin(locks, mode)
    for key in keys:
        await txn.put(key, b"new")
    return txn


@pytest.mark.parametrize("locks", ["optimistic", "pessimistic"])
@pytest.mark.parametrize(
    ("mode", "keys", "actual"),
    [("async", KEYS, "async"), ("one-phase", NEAR, "one-phase"), ("one-phase", KEYS, "two-phase")],
)
async def test_the_transaction_reports_how_it_was_committed(cluster, mode, keys, actual, locks):
    txn = await begun(cluster, mode, keys, locks)
    commit_ts = await txn.commit()
    assert txn.committed_by == actual
    assert commit_ts > txn.start_ts
    assert await read_now(cluster.store("reader"), keys) == dict.fromkeys(keys, b"new")


async def test_async_commit_has_a_limit_of_keys(cluster, monkeypatch):
    monkeypatch.setattr(commit, "ASYNC_COMMIT_KEYS", 1)
    txn = await begun(cluster, "async")
    await txn.commit()
    assert txn.committed_by == "two-phase"


@pytest.mark.parametrize(("mode", "keys"), [("async", KEYS), ("one-phase", NEAR)])
async def test_a_commit_ts_that_is_too_high_leads_to_two_phases(cluster, monkeypatch, mode, keys):
    monkeypatch.setattr(commit, "SAFE_WINDOW_MS", -1000)
    txn = await begun(cluster, mode, keys)
    await txn.commit()
    assert txn.committed_by == "two-phase"
    assert await read_now(cluster.store("reader"), keys) == dict.fromkeys(keys, b"new")


@pytest.mark.parametrize(("mode", "keys"), [("async", KEYS), ("one-phase", NEAR)])
async def test_a_prewrite_without_a_response_is_undetermined(cluster, mode, keys):
    txn = await begun(cluster, mode, keys)
    sent_of(cluster, wire.Prewrite, lambda: cut(cluster, STORES, CLIENT))
    rollbacks = sent_of(cluster, wire.Rollback)
    with pytest.raises(Undetermined):
        await txn.commit()
    await txn.rollback()
    mend(cluster, STORES, CLIENT)
    await later(cluster, SECOND)
    assert not rollbacks, "a rollback could undo a part of a committed transaction"
    assert await read_now(cluster.store("reader"), keys) == dict.fromkeys(keys, b"new")


@pytest.mark.parametrize(("mode", "keys"), [("async", KEYS), ("one-phase", NEAR)])
async def test_a_retry_gets_the_commit_ts_of_the_first_request(cluster, mode, keys):
    txn = await begun(cluster, mode, keys)

    def lose_the_response():
        cut(cluster, STORES, CLIENT)
        cluster.clock.after(SECOND, mend, cluster, STORES, CLIENT)

    prewrites = sent_of(cluster, wire.Prewrite, lose_the_response)
    commit_ts = await txn.commit()
    assert len(prewrites) > len(keys) - 1
    assert txn.committed_by == mode
    reader = cluster.store("reader")
    assert await (await reader.snapshot(commit_ts)).batch_get(keys) == dict.fromkeys(keys, b"new")
    assert await (await reader.snapshot(commit_ts - 1)).batch_get(keys) == dict.fromkeys(keys, b"old")


async def test_refused_connections_are_a_definite_abort(cluster):
    txn = await begun(cluster, "async")
    sent_of(cluster, wire.Prewrite, lambda: [kill(cluster, name) for name in STORES])
    with pytest.raises(Aborted):
        await txn.commit()


async def test_others_commit_what_a_dead_client_has_prewritten(cluster):
    txn = await begun(cluster, "async")
    sent_of(cluster, wire.Commit, lambda: cut(cluster, CLIENT, STORES))
    commit_ts = await txn.commit()
    checks = sent_of(cluster, wire.CheckSecondaryLocks)
    await later(cluster, 10 * SECOND)
    assert await found(cluster) == b"new"
    assert not checks  # by this client
    reader = cluster.store("reader")
    assert await (await reader.snapshot(commit_ts - 1)).get(KEYS[1]) == b"old"


async def test_others_roll_back_what_a_dead_client_has_prewritten_in_part(cluster):
    txn = await begun(cluster, "async")
    leader = cluster.faults.region_leader(KEYS[1])
    assert leader != cluster.faults.region_leader(KEYS[0])
    sent_of(cluster, wire.Prewrite, lambda: cut(cluster, CLIENT, (leader,)))
    with pytest.raises(Undetermined):
        await txn.commit()
    await later(cluster, 10 * SECOND)
    assert await found(cluster) == b"old"
    assert await read_now(cluster.store("reader"), KEYS) == dict.fromkeys(KEYS, b"old")


async def test_a_read_for_update_has_the_timestamp_of_its_lock(cluster):
    txn = await cluster.store("client-0").begin("pessimistic")
    assert txn.for_update_ts is None
    await txn.get_for_update(b"a")
    first = txn.for_update_ts
    assert first > txn.start_ts
    await txn.put(b"b", b"locks it later")
    assert txn.for_update_ts == first
    await txn.rollback()
