"""The steps of ``--prelude`` pass the executor and enter the history, on idle servers in virtual time."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.sim.faults import SimFaults
from quorumquake.harness.core.generators import on_nemesis, unless
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import WAIT_FOR
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.disaster.link import DisasterFaults, Link
from quorumquake.harness.drill.disaster.prelude import Prelude
from quorumquake.harness.drill.player import Player
from quorumquake.harness.history.faults import read_faults
from quorumquake.harness.records.drill.disasters import SITE_LINK, PreludeStep
from quorumquake.nemesis.client import ADDED_THREADS
from tests.nemesis.conftest import KEYS, PDS, STORES, IdleCluster


class Regions(SimFaults):
    """PD completes the first ``possible`` changes of regions."""

    possible = 100
    takes_s = 0

    def region_leader(self, key):
        return STORES[0]

    async def split_region(self, key, **_):
        await asyncio.sleep(self.takes_s)
        self.possible -= 1
        return Evidence(verified=self.possible >= 0, measured={"key": key.decode()})

    merge_region = transfer_region = split_region


class TwoSites:
    """A watch that shows async while a link is cut."""

    closely = contextlib.nullcontext

    def __init__(self, cluster):
        self._cluster = cluster

    @property
    def sync_state(self):
        return "async" if self._cluster.cut_links() else "sync"


def play(text, *, has_sites=False, possible=100, takes_s=0):
    """Carry out a prelude; return its sentences, and the operations of the nemesis."""
    cluster, run, ops = IdleCluster(Regions), SimpleNamespace(), []
    cluster.faults.possible, cluster.faults.takes_s = possible, takes_s
    watch, player = TwoSites(cluster) if has_sites else None, Player(run)
    injector = DisasterFaults(player)
    run.nemesis = cluster.nemesis(others=injector.nemesis_ops(), watch=watch)
    sides = {"near": (*PDS[:2], *STORES[:3]), "far": (PDS[2], *STORES[3:]), "stores": STORES}
    link = Link(cluster.faults, injector, cluster.loop, lambda _: None, **sides)
    prelude = Prelude(cluster, player, link, watch, keys=KEYS, draw=Streams(1)("prelude"), hold_load=lambda _: None)

    async def carry_out():
        return [await prelude.carry_out(PreludeStep.read(step)) for step in text.split(",")]

    async def main():
        steps = asyncio.create_task(carry_out())
        await interpret(
            clock=cluster.loop,
            generator=unless(on_nemesis(player), steps.done),
            open_client=None,
            nemesis=run.nemesis,
            nemesis_threads=ADDED_THREADS,
            concurrency=0,
            record=lambda op: ops.append(op) or op,
            streams=Streams(1),
            deadline_ns=0,
        )
        return await steps

    return cluster.run(main()), ops


@pytest.mark.parametrize(("action", "kind"), [("split", "split"), ("merge", "merge"), ("members", "region-transfer")])
def test_a_change_of_regions_becomes_faults_of_four_regions(action, kind):
    (sentence,), ops = play(f"{action}:1s")
    faults = read_faults(ops, ops[-1].time)
    assert [(fault.kind, fault.verified) for fault in faults] == [(kind, True)] * 4
    assert len({fault.measured["key"] for fault in faults}) == 4
    assert " 4 " in sentence


def test_a_change_that_fails_does_not_end_the_prelude():
    _, ops = play("split,cut", possible=1)
    faults = sorted((fault.kind, fault.verified) for fault in read_faults(ops, ops[-1].time))
    assert faults == [*[(SITE_LINK, True)] * 2, *[("split", False)] * 3, ("split", True)]
    assert len({op.value["id"] for op in ops}) == 6


def test_the_next_step_begins_in_the_middle_of_a_change():
    _, ops = play("merge,cut:3s", takes_s=2)
    faults = read_faults(ops, ops[-1].time)
    cut = next(fault for fault in faults if fault.kind == SITE_LINK)
    merges = [fault for fault in faults if fault.kind == "merge"]
    assert [fault.verified and fault.start_ns <= cut.start_ns < fault.end_ns for fault in merges] == [True] * 4


def test_a_state_is_awaited_up_to_its_limit_unless_pd_has_it():
    sentences, ops = play("up:sync,cut:async,cut:sync:30s,up:sync", has_sites=True)
    waits = [op for op in ops if op.f == WAIT_FOR]
    ends = [
        (done.value["state"], (done.time - began.time) // SECOND, bool(done.error))
        for began, done in zip(waits[::2], waits[1::2], strict=True)
    ]
    assert ends == [("async", 0, False), ("sync", 30, True), ("sync", 0, False)]
    assert [("until" in sentence, "without" in sentence) for sentence in sentences] == [
        (False, False),
        (True, False),
        (False, True),
        (True, False),
    ]
    assert "30 s" in sentences[2]
