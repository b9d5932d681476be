"""Clock faults: overlaps, restarts of processes, and targets that are down."""

import asyncio

import pytest

from quorumquake.harness.core.op import HEAL_ALL, INFO, NEMESIS, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.faults import read_faults
from quorumquake.nemesis.clock_faults import PD_AHEAD_MS


def test_a_strobe_ends_with_true_time(cluster):
    client = cluster.nemesis()
    node = cluster.servers["kv1"]
    seen: set[int] = set()

    async def main():
        plan = {"id": 1, "on": "one", "nodes": ["kv1"], "offsets_ms": [5_000], "period_ms": 200}
        await client.do("start-clock-skew", plan)
        for _ in range(50):
            await asyncio.sleep(0.1)
            seen.add(node.clocks.wall_offset(cluster.loop.now()))
        done = await client.do("stop-clock-skew", {"id": 1})
        assert 20 <= done.value["evidence"]["measured"]["flips"] <= 26
        await asyncio.sleep(5)
        assert cluster.abnormal() == []

    cluster.run(main())
    assert seen == {0, 5 * SECOND}


@pytest.mark.parametrize("end", ["stop-clock-skew", HEAL_ALL])
def test_a_strobe_that_cannot_switch_the_clock_is_no_verified_fault(cluster, end):
    client = cluster.nemesis()
    real = cluster.faults.skew
    calls = []

    async def broken(node, offset_ns):
        calls.append(node)
        if len(calls) == 5:
            raise OSError("the clock cannot be set")
        return await real(node, offset_ns)

    async def main():
        cluster.faults.skew = broken
        done = []
        for number, period in ((1, {"period_ms": 200}), (2, {})):  # the second skew ends the strobe of the first one
            plan = {"id": number, "on": "one", "nodes": ["kv1"], "offsets_ms": [5_000], **period}
            done += [Op(0, 0, NEMESIS, INFO, "start-clock-skew", plan), await client.do("start-clock-skew", plan)]
            await asyncio.sleep(2)
        for number in (2, 1):
            value = {} if end == HEAL_ALL else {"id": number}
            done += [Op(0, 0, NEMESIS, INFO, end, value), await client.do(end, value)]
        assert cluster.abnormal() == []
        return read_faults(done, 0)

    strobe, skew = cluster.run(main())
    assert (strobe.verified, skew.verified) == (False, True)
    assert strobe.removal["error_while_in_force"] == "OSError: the clock cannot be set"
    assert strobe.removal_verified


def test_the_latest_skew_wins_and_the_earlier_one_returns(cluster):
    client = cluster.nemesis()
    node = cluster.servers["kv1"]

    async def skew(number: int, offset_ms: int) -> None:
        plan = {"id": number, "on": "one", "nodes": ["kv1"], "offsets_ms": [offset_ms]}
        await client.do("start-clock-skew", plan)

    async def main():
        await skew(1, 1_000)
        await skew(2, -7_000)
        assert node.clocks.wall_offset(cluster.loop.now()) == -7 * SECOND
        await client.do("stop-clock-skew", {"id": 2})
        assert node.clocks.wall_offset(cluster.loop.now()) == 1 * SECOND
        await client.do("stop-clock-skew", {"id": 1})
        assert cluster.abnormal() == []

    cluster.run(main())


def test_a_step_of_a_monotonic_clock_is_undone(cluster):
    client = cluster.nemesis()
    node = cluster.servers["kv1"]

    async def main():
        plan = {"id": 1, "on": "one", "nodes": ["kv1"], "back_ms": 20_000}
        await client.do("start-clock-step", plan)
        assert node.monotonic() - cluster.loop.now() == -20 * SECOND
        assert ("kv1", "pd1") in cluster.cut_links()
        await client.do("stop-clock-step", {"id": 1})
        assert node.monotonic() == cluster.loop.now()
        assert cluster.abnormal() == []

    cluster.run(main())


def test_clock_faults_in_force_survive_a_restart(docker_like):
    client = docker_like.nemesis()
    node = docker_like.servers["kv1"]
    one = {"on": "one", "nodes": ["kv1"]}

    async def main():
        await client.do("start-clock-skew", {"id": 1, **one, "offsets_ms": [-7_000]})
        await client.do("start-clock-step", {"id": 2, **one, "back_ms": 20_000})
        await client.do("start-kill", {"id": 3, **one})
        done = await client.do("stop-kill", {"id": 3})
        clocks = done.value["evidence"]["measured"]["clocks"]
        assert clocks["wall kv1"]["offset_ns"] == -7 * SECOND
        assert clocks["monotonic kv1"]["stepped_ns"] == -20 * SECOND
        assert node.clocks.wall_offset(docker_like.loop.now()) == -7 * SECOND
        assert node.monotonic() == docker_like.loop.now() - 20 * SECOND
        assert (await client.heal_all()).failures == []
        assert node.monotonic() == docker_like.loop.now()
        assert docker_like.abnormal() == []

    docker_like.run(main())


def test_a_clock_fault_can_end_while_the_process_is_dead(docker_like):
    client = docker_like.nemesis()
    one = {"on": "one", "nodes": ["kv1"]}

    async def main():
        await client.do("start-clock-skew", {"id": 1, **one, "offsets_ms": [-7_000], "period_ms": 100})
        await client.do("start-kill", {"id": 2, **one})
        await asyncio.sleep(1)
        done = await client.do("stop-clock-skew", {"id": 1})
        assert done.error is None
        await client.do("stop-kill", {"id": 2})
        assert docker_like.abnormal() == []

    docker_like.run(main())


def test_a_strobe_continues_after_a_restart(docker_like):
    client = docker_like.nemesis()
    seen: set[int] = set()
    one = {"on": "one", "nodes": ["kv1"]}

    async def main():
        await client.do("start-clock-skew", {"id": 1, **one, "offsets_ms": [5_000], "period_ms": 200})
        await client.do("start-kill", {"id": 2, **one})
        await asyncio.sleep(2)
        await client.do("stop-kill", {"id": 2})
        for _ in range(20):
            await asyncio.sleep(0.1)
            seen.add(docker_like.servers["kv1"].clocks.wall_offset(docker_like.loop.now()))
        await client.close()
        assert docker_like.abnormal() == []

    docker_like.run(main())
    assert seen == {0, 5 * SECOND}


def test_a_strobe_does_not_touch_a_frozen_process(docker_like):
    """Changing its clock would mean to resume it."""
    client = docker_like.nemesis()
    calls: list[str] = []
    real = docker_like.faults.skew

    def counting(node, offset_ns):
        calls.append(docker_like.state(node))
        return real(node, offset_ns)

    docker_like.faults.skew = counting
    one = {"on": "one", "nodes": ["kv1"]}

    async def main():
        await client.do("start-clock-skew", {"id": 1, **one, "offsets_ms": [5_000], "period_ms": 50})
        await asyncio.sleep(1)
        await client.do("start-pause", {"id": 2, **one})
        await asyncio.sleep(1)
        await client.close()

    docker_like.run(main())
    assert len(calls) > 15
    assert set(calls) == {"running"}


def test_a_running_process_replaces_a_clock_target_that_is_down(docker_like):
    """If that is a PD member, the limit for PD members applies."""
    client = docker_like.nemesis()

    async def targets_of(f, value):
        done = await client.do(f, value)
        assert done.value["evidence"]["verified"]
        return done.value["targets"]

    async def main():
        await client.do("start-pause", {"id": 1, "on": "one", "nodes": ["kv1"]})
        some = {"on": "some", "nodes": ["kv1", "kv3"], "offsets_ms": [1_000, 2_000]}
        assert await targets_of("start-clock-skew", {"id": 2, **some}) == ["kv3"]
        assert docker_like.servers["kv3"].clocks.wall_offset(docker_like.loop.now()) == 2 * SECOND
        one = {"on": "one", "nodes": ["kv1"]}
        assert await targets_of("start-clock-drift", {"id": 3, **one, "ppm": [500]}) == ["kv2"]
        assert docker_like.servers["kv2"].clocks.ppm == 500
        await client.do("start-kill", {"id": 4, "on": "stores", "nodes": [f"kv{n}" for n in range(1, 6)]})
        [pd] = await targets_of("start-clock-skew", {"id": 5, **one, "offsets_ms": [60_000]})
        assert docker_like.servers[pd].clocks.wall_offset(docker_like.loop.now()) == PD_AHEAD_MS * MILLISECOND

    docker_like.run(main())


def test_without_a_running_process_a_clock_fault_is_an_error(docker_like):
    client = docker_like.nemesis()

    async def main():
        await client.do("start-kill", {"id": 1, "on": "all", "nodes": list(docker_like.servers)})
        skew = {"id": 2, "on": "one", "nodes": ["kv1"], "offsets_ms": [1_000]}
        assert "down" in (await client.do("start-clock-skew", skew)).error

    docker_like.run(main())
