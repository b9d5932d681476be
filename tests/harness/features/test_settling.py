"""The wait for regions and locks after the faults, against scripted answers of PD and the stores."""

import asyncio
import itertools

import httpx
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.run import settling
from quorumquake.cluster.api.errors import Undetermined
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd_api import PdApi, PdRegion, decode_key, encode_key
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.settling import LockId, SettleResult, SurvivingLock, SweptLock
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.features.settling.feature import PATIENCE_S, wait_until_settled
from quorumquake.harness.features.settling.locks import LockProbe
from quorumquake.harness.features.settling.regions import RegionProbe
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History

MEMBERS = range(1, 6)
SPARE = 6
LOCK = LockId('"k"', "Put", 77, 0)


def page(peer, *, role="Follower", applied=20, commit=20, version=1, merges_into=0):
    return {
        "raft_status": {
            "id": peer,
            "soft_state": {"raft_state": role},
            "hard_state": {"term": 6, "commit": commit},
            "applied": applied,
        },
        "raft_apply": {"applied_index": applied},
        "region_state": {
            "epoch": {"version": version},
            "peers": [{"id": store, "store_id": store} for store in MEMBERS],
            "merge_state": {"region_id": merges_into} if merges_into else None,
        },
    }


class Servers:
    """PD and six stores with one region of five replicas. It is also the raw client that writes."""

    def __init__(self):
        self.pages = {store: page(store) for store in MEMBERS} | {1: page(1, role="Leader")}
        self.region = {"id": 9, "epoch": {"version": 1}, "peers": [{"store_id": store} for store in MEMBERS]}
        self.failure = None
        self.writes = 0

    async def raw(self, *_):
        if self.failure:
            raise self.failure
        self.writes += 1

    def answer(self, request):
        if request.url.host != "pd":
            found = self.pages.get(int(request.url.host[2:]), 404)
            return httpx.Response(found) if isinstance(found, int) else httpx.Response(200, json=found)
        stores = [{"store": {"id": n, "address": f"kv{n}", "status_address": f"kv{n}"}} for n in (*MEMBERS, SPARE)]
        return httpx.Response(200, json={"id": 1, "regions": [self.region], "stores": stores})


@pytest.fixture
def servers(monkeypatch):
    found = Servers()
    monkeypatch.setattr(
        Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(found.answer))
    )
    return found


@pytest.fixture
def probe(servers):
    access = Access(raw=True)
    return RegionProbe(PdApi(["pd"], access=access), servers, access.http_client(1), str)


@pytest.mark.parametrize(
    ("store", "answer", "named"),
    [
        (5, page(5, applied=19, commit=19), "kv5"),
        (5, page(55), "kv5"),
        (5, 404, "kv5"),
        (5, 500, "kv5"),
        (5, {"raft_status": None}, "kv5"),
        (4, page(4, merges_into=12), "into 12"),
        (1, page(1), "leads"),
        (1, page(1, role="Leader", version=2), "leads"),
    ],
)
def test_an_obstacle_is_named_until_it_is_gone(servers, probe, store, answer, named):
    healthy = servers.pages
    servers.pages = healthy | {store: answer}
    (obstacle,) = asyncio.run(probe.look())
    assert named in obstacle
    assert "region 9" in obstacle
    assert not probe.settled
    servers.pages = healthy
    assert asyncio.run(probe.look()) == []
    assert (list(probe.settled.values()), servers.writes) == ([5], 1)


def test_a_removed_replica_may_lag_and_merge_although_pd_still_lists_it(servers, probe):
    servers.pages[SPARE] = page(SPARE, applied=3, commit=3, merges_into=12)
    servers.region["peers"].append({"store_id": SPARE})
    assert asyncio.run(probe.look()) == []


def test_a_failed_write_and_a_gap_between_the_regions_are_obstacles(servers, probe):
    servers.failure = Undetermined("too slow")
    servers.region["end_key"] = "61"
    write, gap = asyncio.run(probe.look())
    assert "too slow" in write
    assert "all keys" in gap


@given(st.binary(max_size=30), st.binary(max_size=9))
def test_a_key_is_decoded_whatever_follows_it(key, rest):
    assert decode_key(encode_key(key) + rest) == key


@pytest.mark.usefixtures("servers")
@pytest.mark.parametrize("raw", [False, True])
@pytest.mark.parametrize("keyspace", ["", "ours"])
def test_each_region_of_the_keyspace_has_a_key_to_write(raw, keyspace):
    api = PdApi(["pd"], access=Access(keyspace=keyspace, raw=raw))
    asyncio.run(api.key_prefix())
    borders = [b"", api.encode(b"account/1"), api.encode(b"account/1~"), b""]
    keys = [b"!", b"account/1!", b"account/1~!"]
    if keyspace:
        borders = [b"", encode_key(b"a"), *borders[1:-1], encode_key(b"z"), b""]
        keys = [None, *keys, None]
    regions = [PdRegion(1, start, end, (), 0, healthy=True) for start, end in itertools.pairwise(borders)]
    assert [api.key_in(region, b"!") for region in regions] == keys


def verdict_of(*completions):
    ops = [Op(0, 0, NEMESIS, INFO, SETTLE, value) for value in ({}, *completions)]
    checker = Invariant(settling.NAME, settling.find_stuck_locks, settling.describe_settling)
    return checker.check(History.from_ops(ops, PlainEncoder()), None)


def recorded(survivors, unsettled):
    result = SettleResult(regions=1, replicas=3, resolved=0, alive=0, survivors=survivors, unsettled=unsettled)
    return msgspec.to_builtins(result)


@pytest.mark.parametrize(
    ("outcomes", "sweep_s", "valid"),
    [
        (["gone"], 0, True),
        (["alive"], 0, True),
        (["survived"] * 10 + ["gone"], 0, True),  # many late requests in a short time
        (["survived"] * 3 + ["gone"], 20, True),  # a few on a slow machine
        (["survived", "failed"], 0, "unknown"),
        (["survived"], 0, False),
    ],
)
def test_only_a_lock_that_survives_often_and_for_long_is_an_anomaly(outcomes, sweep_s, valid):
    script = itertools.cycle(outcomes)

    async def sweep():
        await asyncio.sleep(sweep_s)
        return [SweptLock(LOCK, next(script))]

    locks = LockProbe(sweep)
    unsettled = VirtualLoop().run_until_complete(wait_until_settled(locks.look))
    assert verdict_of(recorded(locks.survivors(), unsettled)).valid == valid


def test_the_wait_goes_on_while_it_makes_progress():
    counts = iter([3, 3, 2, 2, 1, 1, 0])

    async def look():
        await asyncio.sleep(PATIENCE_S * 0.9)
        return ["slow"] * next(counts)

    assert VirtualLoop().run_until_complete(wait_until_settled(look)) == []


def test_an_obstacle_is_in_the_verdict_and_hides_no_stuck_lock():
    assert "kv5 lags" in verdict_of(recorded([], ["kv5 lags"])).note
    assert verdict_of(recorded([SurvivingLock(LOCK, 20, 10_000)], ["kv5 lags"])).valid is False


@pytest.mark.parametrize("completions", [[], [{}], [{"regions": "many"}]])
def test_a_wait_without_a_result_is_unknown(completions):
    assert verdict_of(*completions).valid == "unknown"
