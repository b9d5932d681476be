"""A wait sees its state or says what it saw instead, and the fault proves that a lag still held."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.drill import SeenRegion
from quorumquake.harness.core.op import STATE_LOST
from quorumquake.harness.core.planned import Wait
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.records.stalls.probes import ReplicaState
from quorumquake.nemesis.situation import NotApplicable
from quorumquake.nemesis.waits import USUAL_LAG, Waits


def run_virtually(work):
    return VirtualLoop().run_until_complete(work)


def waits_with(logs=None, **shown):
    """Return the waits of a cluster whose stores have these last positions. kv1 leads, and has committed all."""

    async def replica(_, store):
        if store not in logs:
            return "refused"
        return ReplicaState("leader" if store == "kv1" else "follower", 1, "kv1", *[logs[store]] * 3, (1, 1))

    watch = SimpleNamespace(
        lookout=SimpleNamespace(replica=replica),
        regions=[SeenRegion(7, range(1), "kv1", ("kv1", "kv2", "kv3"))],
        closely=contextlib.nullcontext,
        slow_score=lambda _: 64,
        **shown,
    )
    return Waits(watch, None, real=False)


@pytest.mark.parametrize(
    ("last", "target", "lost"),
    [(99, "kv1", ""), (100, "kv1", "kv2 had caught up"), (None, "kv1", "kv2 did not show"), (None, "kv2", "")],
)
def test_the_lag_is_read_again_once_the_fault_is_in_force(last, target, lost):
    async def measure():
        logs = {"kv1": 100, "kv2": 50}
        waits = waits_with(logs)
        await waits.wait(1, Wait("log-behind", 60 * SECOND), ["kv2"], 60)
        logs.clear()
        logs.update({"kv2": last} if last else {})
        return (await waits.confirm(1, [target], Evidence(verified=True))).measured

    measured = run_virtually(measure())
    assert (STATE_LOST in measured, measured.get(STATE_LOST, "").startswith(lost)) == (bool(lost), True)


@pytest.mark.parametrize(
    ("state", "shown", "seen"),
    [
        ("log-behind", {"logs": {"kv1": 100, "kv2": 100 - USUAL_LAG}}, "kv2 lacked 8 entries in 1 region"),
        ("log-behind", {"logs": {"kv1": 100}}, "kv2 did not answer: refused"),
        ("evicted", {"evicted": ("kv3",)}, "PD had evicted kv3, and kv2 had a slow score of 64"),
        ("async", {"sync_state": "async_wait"}, "the state was async_wait"),
    ],
)
def test_a_wait_in_vain_says_what_it_saw_last(state, shown, seen):
    with pytest.raises(NotApplicable, match=f"in vain until .*; last seen: {seen}$"):
        run_virtually(waits_with(**shown).wait(1, Wait(state, SECOND // 10), ["kv2"], 60))


@pytest.mark.parametrize(("state", "shown"), [("evicted", {"evicted": ("kv2",)}), ("sync", {"sync_state": "sync"})])
def test_a_state_that_pd_shows_ends_the_wait(state, shown):
    assert run_virtually(waits_with(**shown).wait(1, Wait(state, SECOND), ["kv2"], 60)).verified


def test_a_lost_row_ends_its_waits():
    async def wait():
        waits, loop = waits_with(sync_state="sync"), asyncio.get_running_loop()
        loop.call_later(1, waits.end_all)
        await waits.wait(1, Wait("async", 60 * SECOND), [], 60)

    with pytest.raises(NotApplicable, match=r"it waited 1(\.0+)? s in vain"):
        run_virtually(wait())
