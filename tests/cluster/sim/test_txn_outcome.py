"""What the client reports about a commit whose messages are lost, compared with what really happened."""

import asyncio
from itertools import product

import pytest

from quorumquake.cluster.api.errors import Aborted, RolledBack, UnavailableBeforeCommit, Undetermined
from quorumquake.cluster.sim import wire
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.sim.clients import later, read_now, write
from tests.support import properties

KEYS = (b"a", b"h")  # in two regions; the first is the primary
CLIENT = ("client-0",)
STORES = tuple(f"kv{i}" for i in range(1, 6))
PDS = tuple(f"pd{i}" for i in range(1, 4))


def sent_of(cluster, command, before_first=lambda: None):
    """Return a list to which every later command of this type by client-0 is added.

    Calls ``before_first()`` right before the first of them is sent.
    """
    send = cluster._network.call
    sent = []

    def call(src, dst, request, on_reply, timeout_ns):
        of_interest = getattr(request, "command", request)
        if src == "client-0" and isinstance(of_interest, command):
            if not sent:
                before_first()
            sent.append(of_interest)
        send(src, dst, request, on_reply, timeout_ns)

    cluster._network.call = call
    return sent


def cut(cluster, sources, destinations):
    for link in product(sources, destinations):
        cluster._network.cut(*link)


def mend(cluster, sources, destinations):
    for link in product(sources, destinations):
        cluster._network.mend(*link)


def kill(cluster, name):
    cluster._network.node(name).kill()
    cluster._network.break_connections(name)


async def prepared(cluster, mode):
    """Return a transaction that replaces ``old`` by ``new`` in two regions."""
    await write(cluster.store("setup"), dict.fromkeys(KEYS, b"old"))
    txn = await cluster.store("client-0").begin(mode)
    for key in KEYS:
        await txn.put(key, b"new")
    return txn


async def found(cluster):
    """Return what another client reads, after resolving all locks."""
    pairs = await read_now(cluster.store("reader"), KEYS)
    assert len(set(pairs.values())) == 1, "half a transaction"
    return pairs[KEYS[0]]


@pytest.fixture(params=["optimistic", "pessimistic"])
def mode(request):
    return request.param


async def test_lost_responses_are_undetermined(cluster, mode):
    txn = await prepared(cluster, mode)
    sent_of(cluster, wire.Commit, lambda: cut(cluster, STORES, CLIENT))
    with pytest.raises(Undetermined):
        await txn.commit()
    assert await found(cluster) == b"new"


async def test_lost_requests_are_undetermined(cluster, mode):
    txn = await prepared(cluster, mode)
    sent = sent_of(cluster, wire.Commit, lambda: cut(cluster, CLIENT, STORES))
    rollbacks = sent_of(cluster, wire.Rollback)
    with pytest.raises(Undetermined):
        await txn.commit()
    await txn.rollback()
    await later(cluster, 13 * SECOND)  # until pessimistic locks have expired, too
    assert len(sent) > 1
    assert not rollbacks, "a rollback could decide an undetermined transaction"
    assert await found(cluster) == b"old"


async def test_a_retry_confirms_a_commit_whose_response_was_lost(cluster, mode):
    txn = await prepared(cluster, mode)

    def lose_the_response():
        cut(cluster, STORES, CLIENT)
        cluster.clock.after(SECOND, mend, cluster, STORES, CLIENT)

    sent = sent_of(cluster, wire.Commit, lose_the_response)
    commit_ts = await txn.commit()
    assert len(sent) > 1
    reader = cluster.store("reader")
    assert await (await reader.snapshot(commit_ts)).get(KEYS[0]) == b"new"
    assert await (await reader.snapshot(commit_ts - 1)).get(KEYS[0]) == b"old"


async def test_a_rollback_by_another_client_before_the_retry_is_a_definite_abort(cluster):
    """Only possible without pessimistic locks, which live longer than a client tries to commit."""
    txn = await prepared(cluster, "optimistic")

    def isolate():
        cut(cluster, CLIENT, STORES)
        cluster.clock.after(5500 * MILLISECOND, mend, cluster, CLIENT, STORES)

    sent = sent_of(cluster, wire.Commit, isolate)
    committing = asyncio.ensure_future(txn.commit())
    await later(cluster, SECOND)
    began = cluster.clock.now()
    assert await found(cluster) == b"old"
    assert SECOND < cluster.clock.now() - began < 3 * SECOND  # the locks expire after three seconds
    with pytest.raises(RolledBack):
        await committing
    assert len(sent) > 1
    assert await found(cluster) == b"old"


async def test_refused_connections_are_a_definite_abort(cluster):
    txn = await prepared(cluster, "optimistic")
    sent_of(cluster, wire.Commit, lambda: [kill(cluster, name) for name in STORES])
    with pytest.raises(UnavailableBeforeCommit):
        await txn.commit()
    for name in STORES:
        await cluster.faults.start(name)
    await later(cluster, 40 * SECOND)
    assert await found(cluster) == b"old"


@pytest.mark.parametrize("command", [wire.Prewrite, wire.GetTimestamps])
async def test_errors_before_the_commit_is_sent_are_definite_aborts(cluster, mode, command):
    txn = await prepared(cluster, mode)
    servers = STORES if command is wire.Prewrite else PDS
    sent_of(cluster, command, lambda: cut(cluster, servers, CLIENT))
    commits = sent_of(cluster, wire.Commit)
    with pytest.raises(Aborted):
        await txn.commit()
    assert not commits
    assert await found(cluster) == b"old"


async def test_a_cancelled_commit_sends_no_rollback(cluster, mode):
    txn = await prepared(cluster, mode)
    sent_of(cluster, wire.Commit, lambda: cut(cluster, STORES, CLIENT))
    rollbacks = sent_of(cluster, wire.Rollback | wire.PessimisticRollback)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.5):
            await txn.commit()
    await txn.rollback()
    mend(cluster, STORES, CLIENT)
    await later(cluster, 50 * MILLISECOND)
    assert not rollbacks
    assert await found(cluster) == b"new"


@pytest.mark.parametrize("cluster", range(3 * properties.SEEDS), indirect=True)
async def test_a_commit_is_reported_only_if_it_survives_the_death_of_its_server(cluster, mode):
    txn = await prepared(cluster, mode)

    def kill_soon():
        cluster.clock.after(600_000, kill, cluster, cluster.faults.region_leader(KEYS[0]))

    sent_of(cluster, wire.Commit, kill_soon)
    try:
        commit_ts = await txn.commit()
    except Undetermined:
        commit_ts = None
    await later(cluster, 40 * SECOND)
    value = await found(cluster)
    assert value == b"new" or commit_ts is None
