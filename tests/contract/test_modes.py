"""The contract in every way to commit and to read. The stand-in, tikv-client and SQL have only one of each."""

import pytest

from quorumquake.cluster.api.errors import KeyExists, WriteConflict
from quorumquake.cluster.tikv.releases import MODES_SINCE, is_older
from tests.cluster.sim.clients import read_now, write

WAYS = [(locks, commit) for locks in ("optimistic", "pessimistic") for commit in ("two-phase", "async", "one-phase")]
WAYS += [("optimistic", "pipelined")]
COMMITS = [commit for locks, commit in WAYS if locks == "optimistic"]


def need(world, commit):
    if commit == "pipelined" and any(
        is_older(each, MODES_SINCE[commit]) for each in world.store_versions() or ["0.0.0"]
    ):
        pytest.skip("pipelined commits need a real TiKV 8.0 or newer")


def keys_for(world, commit):
    """One phase needs one region. The others get several."""
    keys = world.keys()
    return [keys[1] + b"/%d" % number for number in range(4)] if commit == "one-phase" else keys


@pytest.mark.parametrize(("locks", "commit"), WAYS)
def test_a_commit_shows_whole_from_its_timestamp_on_and_not_to_earlier_readers(world_with_modes, locks, commit):
    need(world_with_modes, commit)

    async def work(world, cluster):
        store, other, keys = cluster.store("a"), cluster.store("b"), keys_for(world, commit)
        old = dict.fromkeys(keys[:3], b"old")
        await write(store, old)
        txn = await store.begin(locks, commit)
        await txn.put(keys[0], b"new")
        await txn.put(keys[1], b"long" * 100)
        await txn.delete(keys[2])
        await txn.insert(keys[3], b"new")
        read_ts = await other.current_timestamp()  # the stores choose the timestamp of the fast ways: it must be later
        assert await (await other.snapshot(read_ts)).batch_get(keys) == old
        commit_ts = await txn.commit()
        assert txn.committed_by == commit
        assert commit_ts > read_ts
        new = {keys[0]: b"new", keys[1]: b"long" * 100, keys[3]: b"new"}
        assert await read_now(other, keys) == new
        assert await (await other.snapshot(commit_ts)).batch_get(keys) == new
        assert await (await other.snapshot(commit_ts - 1)).batch_get(keys) == old

    world_with_modes.run(work)


@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.parametrize("error", [WriteConflict, KeyExists])
def test_a_commit_that_is_refused_for_one_key_writes_none(world_with_modes, commit, error):
    need(world_with_modes, commit)

    async def work(world, cluster):
        store, other, keys = cluster.store("a"), cluster.store("b"), keys_for(world, commit)
        if error is KeyExists:
            await write(other, {keys[3]: b"first"})
        txn = await store.begin("optimistic", commit)
        if error is WriteConflict:
            await write(other, {keys[3]: b"first"})
        await txn.put(keys[0], b"second")
        await (txn.insert if error is KeyExists else txn.put)(keys[3], b"second")
        with pytest.raises(error):
            await txn.commit()
        assert await read_now(other, keys) == {keys[3]: b"first"}

    world_with_modes.run(work)


@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.parametrize("read_from", ["leader", "follower", "stale"])
def test_every_way_to_read_sees_every_way_to_commit(world_with_modes, commit, read_from):
    need(world_with_modes, commit)

    async def work(world, cluster):
        store, other, keys = cluster.store("a"), cluster.store("b"), keys_for(world, commit)
        await write(store, dict.fromkeys(keys, b"old"))
        txn = await store.begin("optimistic", commit)
        for key in keys:
            await txn.put(key, b"new")
        commit_ts, now = await txn.commit(), await other.current_timestamp()
        for _ in range(60):  # a replica that is behind sends the client on, and the answer must be right all the same
            before, after = await other.snapshot(commit_ts - 1, read_from), await other.snapshot(now, read_from)
            assert await before.batch_get(keys) == dict.fromkeys(keys, b"old")
            assert await after.batch_get(keys) == dict.fromkeys(keys, b"new")
            assert await after.get(keys[0]) == b"new"
            assert await after.scan(keys[3], keys[3] + b"\xff", 9) == [(keys[3], b"new")]
            if read_from in {source.served_as for source in after.read_sources}:
                return
            await world.wait(cluster, 0.5)
        pytest.fail(f"no store answered a {read_from} read")

    world_with_modes.run(work)
