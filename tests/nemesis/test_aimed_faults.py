"""Faults at the moment of a change: the order of their steps, their evidence, and when they may begin."""

import asyncio
import contextlib

import msgspec
import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.faults import Place
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import PlannedFault
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from tests.cluster.virtual_time import in_virtual_time
from tests.nemesis.test_executor import play

STORES = ("kv1", "kv2", "kv3", "kv4")


class Stage:
    """A region 7 that kv1 leads, and clients. It notes what is in force when a change is ordered."""

    def __init__(self, waiting=1, ends_when_lifted=False):
        self.waiting, self.ends_when_lifted = waiting, ends_when_lifted
        self.held, self.late, self.orders = [], [], []

    async def place_of(self, _key):
        return Place(7, "kv1", ["kv2", "kv3"], ["kv4"], "kv3", {name: f"{name}:1" for name in STORES}, {"kv2": [8]})

    async def hold(self, held):
        self.held = list(held)
        return self.waiting

    @contextlib.asynccontextmanager
    async def under(self, effects):
        self.late = [(tuple(source for source, _ in late.cut.links), late.cut.links[0][1]) for late in effects]
        yield Evidence(verified=True)
        self.late = []

    async def hand_over(self, _key, store):
        self.orders.append((store, self.late, set(self.held)))
        while self.ends_when_lifted and (self.held or self.late):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        return Evidence(verified=True)

    async def merge_region(self, key):
        return await self.hand_over(key, "merge")

    def perform(self, kind, change):
        situation = Situation(self, Topology(("pd1",), STORES, keys=1), [b"k"], requests=self, under=self.under)
        return in_virtual_time(FAULTS[kind].perform({"id": 2, "key": 0, "change": change}, situation))


@pytest.mark.parametrize(
    ("kind", "change", "ordered", "late", "held", "free"),
    [
        ("deaf-leader", "transfer", "kv2", [(("kv2", "kv3", "kv4"), "kv1")], set(), "read at kv1:1"),
        (
            "late-heir",
            "transfer",
            "kv2",
            [(("pd1",), "kv2")],
            {"prewrite in 7", "read at kv2:1", "read in 8"},
            "prewrite at kv2:1",
        ),
        ("late-heir", "merge", "merge", [(("pd1",), "kv3")], {"prewrite in 7", "lock at kv3:1"}, "read at kv1:1"),
        ("open-locks", "snapshot", "kv4", [], {"commit in 7", "rollback in 7", "resolution in 7"}, "read in 7"),
    ],
)
def test_the_fault_is_in_force_when_the_change_is_ordered(kind, change, ordered, late, held, free):  # noqa: PLR0917
    stage = Stage()
    _, evidence = stage.perform(kind, change)
    ((store, late_then, held_then),) = stage.orders
    assert (store, late_then) == (ordered, late)
    assert held <= held_then
    assert free not in held_then
    assert (stage.held, stage.late) == ([], [])
    assert evidence.verified
    assert evidence.measured["changed_at_ms"] <= evidence.measured["lasted_ms"]


def test_a_change_after_the_end_of_the_fault_does_not_verify_it():
    assert not Stage(ends_when_lifted=True).perform("open-locks", "snapshot")[1].verified


def test_an_order_that_pd_refuses_is_recorded_with_its_reason():
    class Refusing(Stage):
        async def hand_over(self, _key, _store):
            raise OSError("the region is moving")

    stage = Refusing()
    _, evidence = stage.perform("open-locks", "snapshot")
    assert (evidence.verified, evidence.measured["error"]) == (False, "the region is moving")
    assert stage.held == []


def test_it_waits_for_a_follower_that_has_caught_up():
    class Recovering(Stage):
        looks = 0

        async def place_of(self, key):
            self.looks += 1
            return None if self.looks < 3 else await super().place_of(key)

    assert Recovering().perform("open-locks", "snapshot")[1].verified


class Moved(Stage):
    """Each look at the region shows the next of these changes; the last one stays."""

    def __init__(self, *changes):
        super().__init__()
        self.changes = list(changes)

    async def place_of(self, key):
        change = self.changes.pop(0) if len(self.changes) > 1 else self.changes[0]
        return msgspec.structs.replace(await super().place_of(key), **change)


MOVING = {"is_moving": True}


@pytest.mark.parametrize("before", [[MOVING, MOVING], [{}, MOVING], [{}]])
def test_it_aims_again_if_pd_moves_the_region_before_the_order(before):
    stage = Moved(*before, {"leader": "kv2", "followers": ["kv4"]})
    targets, _ = stage.perform("deaf-leader", "transfer")
    assert targets == ["kv2", "kv4"]
    assert stage.orders == [("kv4", [(("kv1", "kv3", "kv4"), "kv2")], set())]


@pytest.mark.parametrize(("looks", "change"), [(1, "snapshot"), (1000, "transfer")])
def test_a_snapshot_waits_a_while_for_a_store_that_can_take_it(looks, change):
    assert Moved(*[{"spare": []}] * looks, {}).perform("open-locks", "snapshot")[1].measured["change"] == change


def test_it_takes_a_moving_region_if_none_settles():
    assert Moved(MOVING).perform("deaf-leader", "transfer")[1].verified


def test_no_change_is_ordered_while_no_request_waits():
    stage = Stage(waiting=0)
    with pytest.raises(NotApplicable):
        stage.perform("late-heir", "transfer")
    assert (stage.orders, stage.held, stage.late) == ([], [], [])


@pytest.mark.parametrize("kind", ["pause", "network"])
@pytest.mark.parametrize(("other_s", "started"), [(5, [6]), (30, [])])
def test_it_waits_for_the_end_of_a_fault_that_disrupts_or_slows_but_not_for_ever(kind, other_s, started):
    other = PlannedFault(1, kind, SECOND, other_s * SECOND, {"on": "one", "nodes": ["kv1"]})
    aimed = PlannedFault(2, "open-locks", 2 * SECOND, 0, {"key": 0, "change": "split"})
    done = play([other, aimed], lambda _time, _f: False, real=True)
    assert [at for at, f in done if f == "open-locks"] == started
