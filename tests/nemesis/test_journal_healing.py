"""Healing by a journal alone, without knowing which of its faults were really injected."""

import asyncio

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import Cut, Evidence
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import Journal, JournalEntry, open_entries
from quorumquake.nemesis.admin_faults import Shuffling
from quorumquake.nemesis.effects import Dead, Paused, Severed, Skewed
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.journal_healing import heal_from_journal
from quorumquake.nemesis.membership_faults import Joined
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import draw_schedule
from quorumquake.nemesis.situation import Topology
from tests.nemesis.any_cluster import ZONES
from tests.support.properties import examples

LASTING = [kind for kind, fault in FAULTS.items() if isinstance(fault, LastingFault)]
TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3", "kv4", "kv5"), 8, (2, 4, 6), zones=ZONES)


def entry(number: int, *effects) -> JournalEntry:
    return JournalEntry(number, "some", {"effects": msgspec.to_builtins(effects)})


def heal_all(cluster, entries):
    """Heal by these entries; return the result and the ids that were marked as undone."""
    marked: list[int] = []
    return cluster.run(heal_from_journal(entries, cluster.faults, marked.append)), marked


@settings(deadline=None, max_examples=examples(60))
@given(st.integers(0, 2**32), st.data())
def test_the_journal_is_enough_after_a_crash_at_any_moment(make_docker_like, tmp_path_factory, seed, data):
    """Some faults start, some of them stop, then the harness dies, perhaps between a journal entry and its fault."""
    cluster = make_docker_like()
    path = tmp_path_factory.mktemp("journal") / "faults.journal"
    journal = Journal(path)
    client = cluster.nemesis(journal)
    schedule = draw_schedule(LASTING, TOPOLOGY, Streams(seed), interval_ns=SECOND, limit_ns=20 * SECOND)
    faults = data.draw(st.permutations(schedule.faults[:12]))
    ended = data.draw(st.sets(st.sampled_from([fault.id for fault in faults])))

    async def until_crash():
        for fault in faults:
            await client.do(f"start-{fault.kind}", fault.plan, id=fault.id)
            await asyncio.sleep(0.3)
        for fault in faults:
            if fault.id in ended:
                await client.do(f"stop-{fault.kind}", id=fault.id)
        for strobe in client._active._strobes.values():  # they die with the process
            await strobe.stop()

    cluster.run(until_crash())
    if data.draw(st.booleans()):
        journal.begin("kill", {"effects": msgspec.to_builtins([Dead("kv1"), Paused("pd1"), Joined("kv9")])})
    journal.close()

    again = Journal(path)
    healing = cluster.run(heal_from_journal(open_entries(path), cluster.faults, again.undone))
    again.close()
    assert healing.failures == []
    assert open_entries(path) == []
    assert [line for line in cluster.abnormal() if "off by" not in line] == []
    now = cluster.loop.now()
    for node in cluster.servers.values():
        assert abs(node.monotonic() - now) < SECOND  # steps are undone, but the offset of a drift may stay
        assert abs(node.clocks.wall_offset(now)) < SECOND


def test_frozen_and_dead_nodes_run_again(docker_like):
    docker_like.run(docker_like.faults.pause("kv1"))
    docker_like.run(docker_like.faults.kill("kv1"))
    docker_like.run(docker_like.faults.pause("kv2"))  # its kill is in the journal, but never happened
    entries = [entry(2, Dead("kv1"), Dead("kv2")), entry(1, Paused("kv1"), Paused("kv2"))]
    healing, marked = heal_all(docker_like, entries)
    assert (healing.failures, sorted(marked)) == ([], [1, 2])
    assert docker_like.abnormal() == []


def test_a_failure_is_reported_and_stays_in_the_journal(docker_like):
    docker_like.run(docker_like.faults.kill("kv1"))
    docker_like.run(docker_like.faults.shuffle("leader", on=True))
    real = docker_like.faults.start

    async def broken(node):
        if node == "kv1":
            raise OSError("no such container")
        return await real(node)

    docker_like.faults.start = broken
    odd = JournalEntry(1, "odd", {"effects": 3})
    entries = [entry(3, Shuffling("leader")), entry(2, Dead("kv1"), Dead("kv2")), odd]
    healing, marked = heal_all(docker_like, entries)
    assert marked == [3]
    assert docker_like.abnormal() == ["kv1 is dead"]
    failures = "\n".join(healing.failures)
    assert "process kv1: OSError: no such container" in failures
    assert "journal entry 1 (odd) cannot be read" in failures
    assert "shuffle leader" in healing.undone


def test_a_call_that_hangs_times_out(docker_like):
    async def hang(node):
        await asyncio.sleep(10_000)

    docker_like.run(docker_like.faults.kill("kv2"))
    docker_like.faults.skew = lambda node, _: hang(node)
    healing, marked = heal_all(docker_like, [entry(1, Skewed("kv1", SECOND)), entry(2, Dead("kv2"))])
    assert ["wall kv1" in failure for failure in healing.failures] == [True]
    assert marked == [2]


def test_an_unverified_resource_is_verified_again_later(docker_like):
    """The end of a cut cannot be verified while the server behind it is frozen."""
    cut = Cut.between(["kv1"], ["kv2"])
    docker_like.run(docker_like.faults.partition(cut))
    docker_like.run(docker_like.faults.pause("kv1"))
    real = docker_like.faults.heal

    async def prove(cut):
        evidence = await real(cut)
        return Evidence(docker_like.state("kv1") == "running" and evidence.verified, evidence.measured)

    docker_like.faults.heal = prove
    healing, marked = heal_all(docker_like, [entry(2, Paused("kv1")), entry(1, Severed(cut))])
    assert (healing.failures, sorted(marked)) == ([], [1, 2])


def test_an_unverified_resource_is_a_failure(docker_like):
    async def unproved(node):
        return Evidence(verified=False, measured={"state": "Offline"})

    docker_like.faults.remove_store = unproved
    healing, marked = heal_all(docker_like, [entry(1, Joined("kv6"))])
    assert marked == []
    assert ["Offline" in failure for failure in healing.failures] == [True]


def test_a_journal_that_cannot_be_written_is_a_failure(docker_like):
    docker_like.run(docker_like.faults.kill("kv1"))

    def full(number):
        raise OSError("the disk is full")

    healing = docker_like.run(heal_from_journal([entry(1, Dead("kv1"))], docker_like.faults, full))
    assert ["the disk is full" in failure for failure in healing.failures] == [True]
    assert docker_like.abnormal() == []


@pytest.mark.parametrize("in_force", [True, False])
def test_a_step_ends_with_true_time_whether_it_was_made_or_not(docker_like, in_force):
    nemesis = docker_like.nemesis()
    node = docker_like.servers["kv1"]
    value = {"id": 1, "on": "one", "nodes": ["kv1"], "back_ms": 60_000}
    docker_like.run(nemesis.do("start-stale-lease", value))
    effects = nemesis.in_force()[0].effects
    if not in_force:
        docker_like.run(nemesis.close())
    healing, marked = heal_all(docker_like, [entry(1, *effects)])
    assert (healing.failures, marked) == ([], [1])
    assert node.monotonic() == docker_like.loop.now()
    assert docker_like.abnormal() == []
