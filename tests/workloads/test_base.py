"""What the base of workloads takes care of: keys, outcomes, initial values, and commits that the client dropped."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.api.errors import Undetermined, WriteConflict
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.workloads.parts import client
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.client import Keyspace, Refused

keys = st.integers(0, 10**9) | st.text()


@given(keys)
def test_a_key_is_below_the_prefix_of_its_run(key):
    own, other = Keyspace("set", "a"), Keyspace("set", "ab")
    data = own.bytes_of(key)
    assert own.key_of(data) == key
    assert own.start < data < own.end
    assert not other.start <= data < other.end


def test_neighbouring_keys_are_in_all_regions():
    space = Keyspace("set", "a")
    bounds = [space.start, *space.split_keys(), space.end]
    regions = Counter(sum(bound <= space.bytes_of(key) for bound in bounds) for key in range(40))
    assert sorted(regions.values()) == [10, 10, 10, 10]


class Stock(TxnWorkload):
    """Items of a shop."""

    name = "stock"
    claim = "strict-serializable"

    def initial(self):
        return dict.fromkeys(range(300), 5) | {"name": "shop"}

    async def read(self, txn, _):
        return sum(value for value in (await txn.scan()).values() if isinstance(value, int))

    async def take(self, txn, items):
        for item in items:
            left = await txn.get(item)
            if left == 0:
                raise Refused("sold-out")
            await txn.put(item, left - 1)

    async def discard(self, txn, items):
        for item in items:
            await txn.delete(item)

    async def note(self, txn, value):
        value["seen"] = await txn.get("name")
        await txn.put("name", value["to"])

    async def perform(self, client, f, value):
        if f == "take-twice":  # two transactions
            await super().perform(client, "take", value)
            f = "take"
        return await super().perform(client, f, value)


def on_a_cluster(main, bugs=()):
    """Run ``main(store, do)`` on a cluster with the initial values; ``do(f, value)`` returns the completion."""
    cluster = SimCluster(Streams(1), bugs=frozenset(bugs))
    workload = Stock({"read_share": 0}, "t")

    async def whole():
        await cluster.start(workload.split_keys())
        await workload.setup(cluster.store("setup"))
        store = cluster.store("client-0")
        own = workload.client(store)
        return await main(store, lambda f, value=None: own.invoke(Op(0, 0, 0, INVOKE, f, value)))

    return cluster.run(whole())


def test_transactions_write_and_reads_see_everything(monkeypatch):
    monkeypatch.setattr(client, "PAGE", 7)

    async def main(_, do):
        assert (await do("read")).value == 1500
        done = await do("take", [1, 2, 2])
        assert (done.type, done.value, done.ext["written"]) == (OK, [1, 2, 2], [1, 2])
        assert (await do("read")).value == 1497
        assert (await do("note", {"to": "x"})).value == {"to": "x", "seen": "shop"}

    on_a_cluster(main)


def test_a_refused_transaction_writes_nothing():
    async def main(_, do):
        done = await do("take", [9, *[3] * 6])
        assert (done.type, done.error) == (FAIL, "sold-out")
        assert (await do("read")).value == 1500

    on_a_cluster(main)


@pytest.mark.parametrize(
    ("f", "errors", "outcome"),
    [
        ("take", [WriteConflict()], FAIL),
        ("take", [Undetermined()], INFO),
        ("take-twice", [None, WriteConflict()], INFO),  # the first transaction is committed
        ("take-twice", [WriteConflict()], FAIL),
    ],
)
def test_an_operation_fails_only_if_nothing_was_committed(f, errors, outcome):
    async def main(store, do):
        begin = store.begin

        async def failing(*modes):
            txn = await begin(*modes)
            error = errors.pop(0)

            async def commit():
                raise error

            if error is not None:
                txn.commit = commit
            return txn

        store.begin = failing
        assert (await do(f, [1])).type == outcome

    on_a_cluster(main)


@pytest.mark.parametrize("bugs", [(), ("drop-secondary",)])
def test_a_readback_finds_writes_that_the_client_dropped(bugs):
    async def main(_, do):
        found = []
        for first in range(0, 200, 4):
            commit = await do("take", [first, first + 1, first + 2, first + 3])
            assert commit.type == OK
            value = {
                "of": 0,
                "commits": [{"ts": commit.ext["commit_ts"], "keys": commit.ext["written"], "deleted": []}],
            }
            found.append((await do("readback", value)).value["missing"])
        return found

    assert any(on_a_cluster(main, bugs)) is bool(bugs)


def test_a_commit_may_delete_a_key_that_is_absent():
    async def main(_, do):
        for _ in range(2):
            commit = await do("discard", [1, 2])
            written = {"ts": commit.ext["commit_ts"], "keys": [1, 2], "deleted": commit.ext["deleted"]}
            assert (await do("readback", {"of": 0, "commits": [written]})).value["missing"] == []

    on_a_cluster(main)
