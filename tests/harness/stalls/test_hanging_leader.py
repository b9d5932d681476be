"""When the bound starts for a region whose leader has a hanging disk."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumquake.cluster.api.stalls import Answer
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import Conditions
from quorumquake.harness.stalls.prober import Prober
from tests.checkers.stalls.test_stalls import STATE, STORES, STUCK


class HangingLeader:
    """The probes, the record and the clock. Each sweep takes a second, and the bound is 10 s."""

    begin = SimpleNamespace(bound_ms=10_000)

    def __init__(self, leads_until_s):
        self.leads_until_s = leads_until_s
        self.seconds = 0
        self.stamps = itertools.count(1 << 18, 1 << 18)

    def now(self):
        return self.seconds * SECOND

    async def sleep_until(self, _):
        await asyncio.sleep(0)

    async def sync(self):
        self.seconds += 1

    def add(self, _):
        pass

    async def members(self):
        return ["pd1"]

    async def ping(self, *_):
        return True

    async def timestamp(self, *_):
        return Answer("served", ts=next(self.stamps))

    async def routes(self, _):
        return [SimpleNamespace(leader="kv1", peers=STORES)]

    async def replica(self, _, store):
        if store != "kv1":
            return STATE
        return replace(STATE, role="leader") if self.seconds < self.leads_until_s else Answer("timeout", "no answer")


@pytest.mark.parametrize(("leads_until_s", "starts_s"), [(0, [0]), (3, [3]), (9, []), (99, [])])
def test_the_bound_starts_when_the_leader_falls_silent(leads_until_s, starts_s):
    world = HangingLeader(leads_until_s)
    prober = Prober(world, world, world, lambda: Conditions(gone=("kv1",)), b"")

    async def fail(_):
        return [replace(STUCK, replicas=None)]

    async def probe():
        for _ in range(15):
            await prober.sweep(fail)

    asyncio.run(probe())
    stalls = prober.stalls.found()
    assert [stall.start // SECOND for stall in stalls] == starts_s
    assert all(stall.proof for stall in stalls)


@pytest.mark.parametrize(("hurries", "rests"), [(True, [1, 1, 1, 0, 1]), (False, [1] * 5)])
def test_only_the_sweep_that_ends_a_failure_may_skip_its_rest(hurries, rests):
    world = HangingLeader(0)
    prober = Prober(world, world, world, Conditions, b"")
    prober.hurries = hurries
    ends = []

    async def sleep_until(time):
        ends.append(time)
        await asyncio.sleep(0)

    async def count_rests(attempts):
        async def probe(_):
            return attempts

        ends.clear()
        due = world.now() + SECOND
        await prober.sweep(probe)
        return ends.count(due)

    world.sleep_until = sleep_until
    failed = [replace(STUCK, replicas=None)]
    assert [asyncio.run(count_rests(attempts)) for attempts in ([], failed, failed, [], [])] == rests
