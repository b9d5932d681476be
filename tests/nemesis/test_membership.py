"""Rolling restarts, stores that join and leave, and faults that need a cluster like the one in Docker."""

import asyncio

import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import Journal, open_entries
from quorumquake.nemesis.effects import Dead, Effect, Paused
from quorumquake.nemesis.effects.base import reconcile
from quorumquake.nemesis.journal_healing import effects_in, heal_from_journal
from quorumquake.nemesis.membership_faults import NODE_S, STABLE_S, Evicted

NODES = ["kv2", "pd1", "kv1"]
ROLL = {"id": 1, "on": "all", "nodes": NODES}


def test_nodes_restart_one_after_another(docker_like):
    client = docker_like.nemesis()
    states: list[list[str]] = []
    for name in NODES:
        docker_like.servers[name].on_start = lambda: states.append([docker_like.state(node) for node in NODES])

    async def main():
        done = await client.do("rolling-restart", **ROLL)
        assert done.error is None
        assert done.value["targets"] == docker_like.faults.stopped == NODES
        measured = done.value["evidence"]["measured"]["kv1"]
        assert measured["stopped"]["state"] == "dead"
        assert measured["started"]["state"] == "running"
        assert measured["leaders_at_rest_after_s"] == 0
        assert client.in_force() == []

    docker_like.run(main())
    assert states == [["running"] * 3] * 3  # the node that starts was the only one down
    assert docker_like.abnormal() == []


def test_a_rolling_restart_waits_until_regions_have_leaders(docker_like):
    client = docker_like.nemesis()
    led = {"pd": "pd1", "region 1": "kv1", "region 2": "kv2"}
    lost_until = 0

    def leaders():
        return led if docker_like.loop.now() >= lost_until else {"pd": "pd1"}

    def lose():
        nonlocal lost_until
        lost_until = docker_like.loop.now() + 2 * SECOND

    docker_like.faults.leaders = leaders
    docker_like.servers["kv2"].on_kill = lose
    ended = 0

    def next_one():
        nonlocal ended
        ended = docker_like.loop.now()

    docker_like.servers["pd1"].on_kill = next_one

    async def main():
        done = await client.do("rolling-restart", **ROLL)
        after = {node: done.value["evidence"]["measured"][node]["leaders_at_rest_after_s"] for node in NODES}
        assert 1 < after["kv2"] <= 2
        assert after["pd1"] == after["kv1"] == 0
        assert ended - lost_until >= STABLE_S * SECOND

    docker_like.run(main())


def test_the_journal_names_the_node_that_is_down(docker_like, tmp_path):
    path = tmp_path / "faults.journal"
    journal = Journal(path)
    client = docker_like.nemesis(journal)
    named: list[list[Effect]] = []

    def look():
        (entry,) = open_entries(path)
        named.append(effects_in(entry))

    docker_like.servers["pd1"].on_kill = look
    docker_like.run(client.do("rolling-restart", **ROLL))
    assert named == [[Dead("pd1", graceful=True)]]
    assert open_entries(path) == []
    journal.close()


def test_a_store_is_evicted_from_before_its_stop_until_after_its_start(docker_like, tmp_path):
    path = tmp_path / "faults.journal"
    journal = Journal(path)
    seen = []

    def look():
        seen.append(([effects_in(entry) for entry in open_entries(path)], sorted(docker_like.faults.disks)))

    docker_like.servers["kv1"].on_kill = docker_like.servers["kv1"].on_start = look
    done = docker_like.run(docker_like.nemesis(journal).do("rolling-restart", **ROLL, move_leaders=True))
    journal.close()
    assert done.error is None
    assert seen == [([[Evicted("kv1"), Dead("kv1", graceful=True)]], ["kv1 is evicted"])] * 2
    measured = done.value["evidence"]["measured"]
    assert [measured["kv1"][f"leaders_{when}"] for when in ("before", "left", "back")] == [3, 1, 3]
    assert measured["pd1"]["resigned"] == {"before": "pd1"}
    assert docker_like.abnormal() == open_entries(path) == []


def test_the_journal_ends_the_eviction_of_a_harness_that_died(docker_like, tmp_path):
    path = tmp_path / "faults.journal"
    journal = Journal(path)

    async def main():
        task = asyncio.ensure_future(docker_like.nemesis(journal).do("rolling-restart", **ROLL, move_leaders=True))
        await asyncio.sleep(1)
        task.cancel()
        await asyncio.wait([task])
        assert docker_like.abnormal() == ["kv2 is evicted"]
        await heal_from_journal(open_entries(path), docker_like.faults, journal.undone)

    docker_like.run(main())
    journal.close()
    assert docker_like.abnormal() == open_entries(path) == []


def test_a_rolling_restart_skips_nodes_that_are_down(docker_like):
    client = docker_like.nemesis()

    async def main():
        await client.do("start-pause", id=2, on="one", nodes=["pd1"])
        await client.do("start-kill", id=3, on="one", nodes=["kv1"])
        done = await client.do("rolling-restart", **ROLL)
        assert done.value["targets"] == ["kv2"]
        assert docker_like.abnormal() == ["pd1 is paused", "kv1 is dead"]
        assert [fault.kind for fault in client.in_force()] == ["pause", "kill"]

    docker_like.run(main())


@pytest.mark.parametrize("how", ["fails", "hangs", "cancelled", "unverified"])
def test_an_interrupted_rolling_restart_leaves_no_node_down(docker_like, tmp_path, how):
    journal = Journal(tmp_path / "faults.journal")
    client = docker_like.nemesis(journal)
    start, starts = docker_like.faults.start, []

    async def broken(node: str) -> Evidence:
        starts.append(node)
        if len(starts) > 1:
            return await start(node)
        if how == "fails":
            raise OSError("the engine does not answer")
        if how == "unverified":
            return Evidence(verified=False)
        await asyncio.sleep(1_000)
        raise AssertionError

    docker_like.faults.start = broken

    async def main():
        task = asyncio.ensure_future(client.do("rolling-restart", **ROLL))
        if how == "cancelled":
            await asyncio.sleep(1)
            assert docker_like.state("kv2") == "dead"
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            await client.close()
        else:
            begin = docker_like.loop.now()
            done = await task
            assert done.error
            assert done.value["evidence"]["verified"] is False
            if how == "hangs":
                assert docker_like.loop.now() - begin < (8 * NODE_S + 10) * SECOND
        assert docker_like.abnormal() == []
        assert client.in_force() == []
        assert open_entries(tmp_path / "faults.journal") == []

    docker_like.run(main())
    journal.close()


def test_clock_faults_survive_a_rolling_restart(docker_like):
    client = docker_like.nemesis()

    async def main():
        await client.do("start-clock-drift", id=2, on="one", nodes=["kv1"], ppm=[5_000])
        done = await client.do("rolling-restart", **ROLL)
        started = done.value["evidence"]["measured"]["kv1"]["started"]
        assert started["clocks"] == {"monotonic_ppm": 5_000, "wall_ppm": 5_000}
        assert docker_like.servers["kv1"].clocks.ppm == 5_000
        await client.close()
        assert docker_like.servers["kv1"].clocks.ppm == 0

    docker_like.run(main())


def test_pd_shuffles_until_the_last_shuffle_ends(docker_like):
    client = docker_like.nemesis()

    async def main():
        for number in (1, 2):
            await client.do("start-shuffle", id=number, what="leader")
        await client.do("stop-shuffle", id=1)
        assert docker_like.abnormal() == ["leader is shuffled"]
        await client.do("stop-shuffle", id=2)
        assert docker_like.abnormal() == []

    docker_like.run(main())


def test_only_running_processes_are_stopped(docker_like):
    client = docker_like.nemesis()

    async def main():
        await client.do("start-pause", id=1, on="one", nodes=["kv1"])
        done = await client.do("start-stop", id=2, on="some", nodes=["kv1", "kv2"])
        assert done.value["targets"] == docker_like.faults.stopped == ["kv2"]
        await client.do("start-kill", id=3, on="some", nodes=["kv1", "kv2"])
        assert docker_like.faults.stopped == ["kv2"]
        await client.close()
        assert docker_like.abnormal() == []

    docker_like.run(main())


@pytest.mark.parametrize(
    ("before", "after", "graceful"),
    [
        ([], [Dead("kv1", graceful=True)], True),
        ([], [Dead("kv1")], False),
        ([Dead("kv1"), Dead("kv1", graceful=True)], [Dead("kv1", graceful=True)], False),
        ([Paused("kv1")], [Paused("kv1"), Dead("kv1", graceful=True)], False),
    ],
)
def test_only_a_running_process_gets_sigterm(docker_like, before, after, graceful):
    if before:
        docker_like.run(reconcile(docker_like.faults, [], before))
    docker_like.faults.stopped.clear()
    docker_like.run(reconcile(docker_like.faults, before, after))
    assert docker_like.faults.stopped == (["kv1"] if graceful else [])
    assert docker_like.state("kv1") == "dead"


class Killer:
    def __init__(self) -> None:
        self.killed = 0

    async def kill(self) -> Evidence:
        self.killed += 1
        return Evidence(verified=True, measured={"pid": 4711})


def test_client_processes_can_be_killed(docker_like):
    killer = Killer()
    done = docker_like.run(docker_like.nemesis(clients=killer).do("client-kill", id=1))
    assert done.value == {"id": 1, "targets": [], "evidence": {"verified": True, "measured": {"pid": 4711}}}
    assert killer.killed == 1
    done = docker_like.run(docker_like.nemesis().do("client-kill", id=1))
    assert "own process" in done.error
