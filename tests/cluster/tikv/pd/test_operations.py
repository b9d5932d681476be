"""PD stops trying what a fault has given up: it moves no region that still has an order, so no store could leave."""

import asyncio

import httpx
import msgspec
import pytest

from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.faults import handovers
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, PdRegion, StoreInfo
from quorumquake.cluster.tikv.pd.operations import PdFaults, drain_store
from quorumquake.harness.core.stored_keys import encode_key
from tests.cluster.virtual_time import in_virtual_time


class Pd:
    """PD with two regions on two of three stores. It carries out its orders, or never does."""

    encode = staticmethod(encode_key)
    region_among = PdApi.region_among
    region_of = PdApi.region_of

    def __init__(self, carries_out):
        self.carries_out = carries_out
        self.orders = set()
        self.left = []
        split = encode_key(b"m")
        self.found = [PdRegion(1, b"", split, (1, 2), 1, True), PdRegion(2, split, b"", (1, 2), 1, True)]

    async def regions(self):
        return self.found

    async def stores(self):
        return [StoreInfo(number, f"10.0.0.{number}:20160", "v1", "Up", 2) for number in (1, 2, 3)]

    async def merge(self, source, target):
        self.orders = {source, target}
        if self.carries_out:
            self.orders, self.found = set(), [PdRegion(target, b"", b"", (1, 2), 1, True)]

    async def transfer_peer(self, region, source, target):
        self.orders = {region}
        if self.carries_out:
            stores = {1, 2, target} - {source}
            moved = [msgspec.structs.replace(found, stores=tuple(stores)) for found in self.found if found.id == region]
            self.orders, self.found = set(), moved

    async def remove_store(self, number):
        self.left.append(number)

    async def store(self, number):
        state = "Offline" if self.orders else "Tombstone"
        return StoreInfo(number, "10.0.0.2:20160", "v1", state, 0)

    async def moving_regions(self):
        return self.orders

    async def withdraw(self, *regions):
        self.orders -= set(regions)


def test_a_store_leaves_although_pd_was_moving_replicas_to_it():
    pd = Pd(carries_out=True)
    pd.orders = {1, 2}
    assert in_virtual_time(drain_store(pd, "10.0.0.2:20160")).verified
    assert pd.left == [2]


@pytest.mark.parametrize("carries_out", [True, False])
@pytest.mark.parametrize("operation", ["merge_region", "transfer_region"])
def test_no_order_is_left(operation, carries_out):
    pd = Pd(carries_out)
    evidence = in_virtual_time(getattr(PdFaults(pd, str), operation)(b"z"))
    assert evidence.verified is carries_out
    assert pd.orders == set()


class ForgetfulPd(Pd):
    def __init__(self, forgets):
        self.forgets, self.running = forgets, []

    async def add_scheduler(self, name):
        self.forgets -= 1
        self.running += [name] * (self.forgets < 0)

    async def schedulers(self):
        return self.running


@pytest.mark.parametrize(("forgets", "verified"), [(1, True), (100, False)])
def test_a_scheduler_that_a_new_leader_has_forgotten_is_ordered_again(forgets, verified):
    assert in_virtual_time(PdFaults(ForgetfulPd(forgets), str).shuffle("hot-region", on=True)).verified == verified


class PdWithADeafStore(Pd):
    """PD knows that store 4 lags, but not that 2 is cut off. It takes one order at a time."""

    def __init__(self):
        super().__init__(carries_out=True)
        self.found, self.asked = [PdRegion(1, b"", b"", (1, 2, 3, 4), 1, False, (1, 2, 3, 4), lagging=(4,))], []

    async def transfer_leader(self, region, store):
        assert not self.orders
        self.asked.append(store)
        if store == 2:
            self.orders = {region}
        else:
            self.found = [msgspec.structs.replace(self.found[0], leader=store)]


def test_a_leader_moves_to_another_store_if_the_first_does_not_answer():
    pd = PdWithADeafStore()
    assert in_virtual_time(PdFaults(pd, str).transfer_region_leader(b"z")).verified
    assert (pd.asked, pd.orders) == ([2, 3], set())


@pytest.mark.parametrize("operation", ["merge_region", "transfer_region"])
def test_no_order_is_left_after_a_timeout(operation):
    pd = Pd(carries_out=False)
    with pytest.raises(TimeoutError):
        in_virtual_time(asyncio.wait_for(getattr(PdFaults(pd, str), operation)(b"z"), 0.05))
    assert pd.orders == set()


@pytest.mark.parametrize(("store", "verified"), [(3, True), (2, False)])
def test_a_hand_over_replaces_an_earlier_order_and_leaves_none(store, verified):
    pd = PdWithADeafStore()
    pd.orders = {1}
    evidence = in_virtual_time(handovers.Handovers(pd, str).hand_over(b"z", f"10.0.0.{store}:20160"))
    assert (evidence.verified, pd.orders) == (verified, set())


@pytest.mark.parametrize(
    ("text", "members"),
    [("failed to add operator, maybe already have one", 1), ("region 7 has abnormal peer", 1), ("redirect failed", 3)],
)
def test_an_order_goes_to_further_members_unless_the_leader_has_refused_it(text, members, monkeypatch):
    transport = httpx.MockTransport(lambda _: httpx.Response(500, text=text))
    monkeypatch.setattr(Access, "http_client", lambda *_: httpx.AsyncClient(transport=transport))
    with pytest.raises(PdError) as raised:
        in_virtual_time(PdApi(["pd1:1", "pd2:1", "pd3:1"]).merge(7, 8))
    assert str(raised.value).count(text) == members
