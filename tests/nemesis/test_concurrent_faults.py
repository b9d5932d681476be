"""Faults that are injected and undone at the same time: each ends at its own time, and nothing stays in force."""

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import Evidence
from quorumquake.harness.core.generators import phases, time_limit
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.nemesis.schedule import PlannedFault, Schedule
from tests.support.properties import examples

PDS = ["pd1", "pd2", "pd3"]
NODES = ("kv1", "kv2")  # few, so that faults meet
PLANS = {
    "kill": {},
    "stop": {},
    "pause": {},
    "clock-drift": {"ppm": [500]},
    "clock-skew": {"offsets_ms": [-250], "period_ms": 100},
    "clock-step": {"back_ms": 20_000},
    "partition": {"shape": "alone"},
}
STEPS = ("kill", "stop", "start", "pause", "resume", "skew", "drift", "step_monotonic")


def slow_down(faults, seconds) -> None:
    """Let each call take one of these times before it has its effect."""

    def delayed(real):
        async def step(*arguments):
            await asyncio.sleep(next(seconds))
            return await real(*arguments)

        return step

    for name in STEPS:
        setattr(faults, name, delayed(getattr(faults, name)))


@settings(deadline=None, max_examples=examples(60))
@given(
    st.lists(
        st.tuples(st.sampled_from(list(PLANS)), st.sampled_from(NODES), st.integers(0, 50), st.integers(0, 50)),
        min_size=2,
        max_size=8,
    ),
    st.lists(st.integers(0, 30), min_size=1, max_size=20),
)
def test_overlapping_steps_leave_nothing_in_force(make_docker_like, faults, delays):
    cluster = make_docker_like()
    client = cluster.nemesis()
    slow_down(cluster.faults, (delays[number % len(delays)] / 10 for number in range(10**6)))

    async def one(number: int, kind: str, node: str, start: int, length: int) -> None:
        await asyncio.sleep(start / 10)
        await client.do(f"start-{kind}", {"id": number, "on": "one", "nodes": [node], **PLANS[kind]})
        await asyncio.sleep(length / 10)
        await client.do(f"stop-{kind}", id=number)

    async def main() -> None:
        await asyncio.gather(*(one(number, *fault) for number, fault in enumerate(faults)))
        healing = await client.heal_all()
        assert healing.failures == []
        assert client.in_force() == []
        # Clocks keep the offset that a drift has caused.
        assert [line for line in cluster.abnormal() if "off by" not in line] == []

    cluster.run(main())


def play(cluster, client, limit_ns: int) -> History:
    """Run the schedule of a client without any other operations, then heal."""
    ops: list[Op] = []

    def record(op: Op) -> Op:
        ops.append(op.replace(index=len(ops)))
        return op

    cluster.run(
        interpret(
            clock=cluster.loop,
            generator=phases(time_limit(client.executor(), limit_ns), client.healing()),
            open_client=lambda process: None,
            nemesis=client,
            nemesis_threads=client.threads,
            concurrency=0,
            record=record,
            streams=Streams(1),
            deadline_ns=SECOND,
        )
    )
    return History.from_ops(ops)


def test_a_slow_step_does_not_delay_the_end_of_other_faults(docker_like):
    async def add_store(node):
        await asyncio.sleep(45)
        return Evidence(verified=True, measured={"regions": 1})

    docker_like.faults.add_store = add_store
    client = docker_like.nemesis()
    client._schedule = Schedule(
        (
            PlannedFault(1, "store-replacement", 1 * SECOND, 50 * SECOND, {}),
            PlannedFault(2, "kill", 2 * SECOND, 3 * SECOND, {"on": "one", "nodes": ["kv1"]}),
            PlannedFault(3, "pause", 3 * SECOND, 3 * SECOND, {"on": "one", "nodes": ["kv2"]}),
        ),
        60 * SECOND,
    )
    history = play(docker_like, client, 60 * SECOND)
    ends = {fault.kind: fault.end_ns // SECOND for fault in faults_of(history)}
    assert ends == {"store-replacement": 51, "kill": 5, "pause": 6}
    assert (history.pair >= 0).all()
    assert docker_like.abnormal() == []


def test_a_step_that_needs_a_majority_does_not_start_without_one(docker_like):
    client = docker_like.nemesis()
    asked: list[str] = []
    real = docker_like.faults.remove_store

    async def remove_store(node):
        asked.append(node)
        return await real(node)

    docker_like.faults.remove_store = remove_store

    async def main() -> None:
        await client.do("start-store-replacement", id=1)
        await client.do("start-kill", id=2, on="pds", nodes=PDS[:2])
        for f in ("start-store-replacement", "rolling-restart"):
            done = await client.do(f, id=3, on="all", nodes=["kv1"])
            assert "majority of the PD" in done.error
        assert (await client.do("stop-store-replacement", id=1)).error
        assert asked == []
        assert docker_like.abnormal() == ["pd1 is dead", "pd2 is dead", "kv6 is there"]
        assert (await client.do(HEAL_ALL)).error is None  # the kill first
        assert docker_like.abnormal() == []

    docker_like.run(main())


@pytest.mark.parametrize(
    ("shape", "nodes", "expected"),
    [
        ("alone", ["kv1", "kv2"], True),
        ("alone", ["kv1", "kv2", "kv3"], True),  # they are a majority by themselves
        ("bridge", ["kv1", "kv2", "kv3", "kv4", "kv5"], True),  # kv3 reaches all others
    ],
)
def test_a_partition_may_leave_a_majority(cluster, shape, nodes, expected):
    client = cluster.nemesis()
    cluster.run(client.do("start-partition", id=1, shape=shape, on="some", nodes=nodes))
    assert client._active.has_majority([f"kv{i}" for i in range(1, 6)]) is expected
    cluster.run(client.do("start-kill", id=2, on="one", nodes=["kv3"]))
    cluster.run(client.do("start-kill", id=3, on="some", nodes=["kv4", "kv5"]))
    assert not client._active.has_majority([f"kv{i}" for i in range(1, 6)])


def test_a_rolling_restart_ends_within_the_main_phase(docker_like):
    """Each node takes 12 s here, with the wait for stable leaders, and the main phase ends after 35 s."""
    start = docker_like.faults.start

    async def slow_start(node):
        await asyncio.sleep(10)
        return await start(node)

    docker_like.faults.start = slow_start
    client = docker_like.nemesis()
    client._schedule = Schedule((), 35 * SECOND)
    done = docker_like.run(client.do("rolling-restart", id=1, on="all", nodes=["kv1", "kv2", "kv3", "kv4", "kv5"]))
    assert done.value["targets"] == ["kv1", "kv2"]
    assert done.value["evidence"]["verified"]
    assert docker_like.loop.now() < 35 * SECOND
