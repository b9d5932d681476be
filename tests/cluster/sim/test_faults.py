"""Each fault has its effect, its evidence shows it, and undoing it restores the cluster."""

import asyncio

from quorumquake.cluster.api import Cut, Degradation
from quorumquake.cluster.sim.node import EPOCH_NS
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.sim.clients import write


async def test_healing_one_cut_keeps_the_others(cluster):
    faults = cluster.faults
    wide, narrow = Cut.between(["kv1"], ["kv2", "kv3"]), Cut.one_way(["kv1"], ["kv2"])
    for cut in (wide, wide, narrow, narrow):
        assert (await faults.partition(cut)).verified
    for _ in range(3):
        healed = await faults.heal(wide)
        assert healed.verified
        assert healed.measured["held_by_others"] == 1
        assert sorted(healed.measured["carrying"]) == ["kv1>kv3", "kv2>kv1", "kv3>kv1"]
    assert (await faults.heal(narrow)).measured["carrying"] == ["kv1>kv2"]
    assert (await faults.heal(narrow)).verified


async def test_a_partition_without_links_is_not_verified(cluster):
    assert not (await cluster.faults.partition(Cut(()))).verified


async def test_kill_start_pause_and_resume_may_be_repeated(cluster):
    faults = cluster.faults
    for node in ("kv2", "pd3"):
        for fault, state in (
            (faults.kill, "dead"),
            (faults.start, "running"),
            (faults.pause, "paused"),
            (faults.resume, "running"),
        ):
            for _ in range(2):
                evidence = await fault(node)
                assert evidence.verified, (fault, evidence)
                assert evidence.measured == {"state": state, "answers": state == "running"}


async def test_pause_and_resume_of_a_dead_process_are_not_verified(cluster):
    await cluster.faults.kill("kv1")
    assert not (await cluster.faults.pause("kv1")).verified
    assert (await cluster.faults.resume("kv1")).measured["state"] == "dead"


async def test_clock_faults_change_only_their_clock(cluster):
    faults, clock = cluster.faults, cluster.clock
    node = cluster._network.node("kv1")
    assert (await faults.skew("kv1", -7 * SECOND)).verified
    assert node.wall() == EPOCH_NS + clock.now() - 7 * SECOND
    for ppm in (20_000, -20_000, 1):
        evidence = await faults.drift("kv1", ppm)
        assert evidence.verified
        assert abs(evidence.measured["wall_ppm"] - ppm) <= 1
    assert (await faults.drift("kv1", 0)).measured == {"monotonic_ppm": 0, "wall_ppm": 0}
    before = node.monotonic()
    evidence = await faults.step_monotonic("kv1", 12 * SECOND)
    assert evidence.verified
    assert node.monotonic() - before == 12 * SECOND
    assert (await faults.skew("kv1", 0)).verified
    assert node.wall() == EPOCH_NS + clock.now()


async def test_links_between_degraded_nodes_get_the_worse_degradation(cluster):
    faults = cluster.faults
    cluster.store("client-0")
    slow = await faults.degrade(["kv1"], Degradation(loss_ppm=0, delay_ns=40 * MILLISECOND))
    assert slow.verified
    assert slow.measured["fastest_ns"] >= 40 * MILLISECOND
    lossy = await faults.degrade(["kv2", "kv3"], Degradation(loss_ppm=300_000, delay_ns=0))
    assert lossy.verified
    assert 20 <= lossy.measured["lost"] <= lossy.measured["sent"] // 2
    cluster.store("client-1")  # a client that connects later is affected too
    for src, dst in (("kv1", "kv2"), ("kv2", "kv1")):
        assert cluster._network.degradation(src, dst) == (300_000, 40 * MILLISECOND)
    for _ in range(2):
        undone = await faults.degrade(["kv1"], Degradation())
        assert undone.verified
        assert undone.measured["lost"] == 0
    assert cluster._network.degradation("kv1", "client-1") == (0, 0)
    assert cluster._network.degradation("kv1", "kv2") == (300_000, 0)
    assert (await faults.degrade(["kv2", "kv3"], Degradation())).verified
    assert cluster._network.degradation("kv1", "kv2") == (0, 0)


async def test_degradation_behind_a_partition_is_not_verified(cluster):
    names = [node.name for node in cluster.nodes]
    await cluster.faults.partition(Cut.between(["kv1"], names))
    assert not (await cluster.faults.degrade(["kv1"], Degradation(loss_ppm=0, delay_ns=MILLISECOND))).verified


async def test_a_partition_that_begins_during_the_measurement_is_no_loss(cluster):
    delay = Degradation(loss_ppm=0, delay_ns=40 * MILLISECOND)
    degrading = asyncio.create_task(cluster.faults.degrade(["kv1"], delay))
    await asyncio.sleep(0.005)
    await cluster.faults.partition(Cut.one_way(["kv1"], ["kv2"]))
    assert (await degrading).verified


async def test_pd_leader_transfer(cluster):
    store = cluster.store("client-0")
    faults = cluster.faults
    last = 0
    for _ in range(4):
        before = faults.pd_leader()
        evidence = await faults.transfer_pd_leader()
        assert evidence.verified
        assert evidence.measured == {"before": before, "after": faults.pd_leader()}
        assert faults.pd_leader() != before
        ts = await store.current_timestamp()
        assert ts > last
        last = ts


async def test_region_leader_transfer(cluster):
    store = cluster.store("client-0")
    for i in range(6):
        before = cluster.faults.region_leader(b"h")
        evidence = await cluster.faults.transfer_region_leader(b"h")
        assert evidence.verified
        assert before != evidence.measured["after"] == cluster.faults.region_leader(b"h")
        await write(store, {b"h": b"%d" % i})


async def test_a_split_does_not_disturb_open_transactions(cluster):
    store, faults = cluster.store("client-0"), cluster.faults
    keys = [b"h%d" % i for i in range(10)]
    await write(store, dict.fromkeys(keys, b"0"))
    locking = await store.begin("pessimistic")
    await locking.lock_keys(keys)
    buffered = await cluster.store("client-1").begin("optimistic")
    await buffered.put(b"i0", b"1")
    await buffered.put(b"h0a", b"1")
    regions = [cluster.faults.region(key) for key in (b"h0", b"h9")]
    assert regions[0] == regions[1]
    for _ in range(2):
        evidence = await faults.split_region(b"h5")
        assert evidence.verified
        assert evidence.measured["routed"]
    low, high = (cluster.faults.region(key) for key in (b"h0", b"h9"))
    assert low.end == high.start == b"h5"
    assert high.end == regions[0].end
    for key in keys:
        await locking.put(key, b"1")
    commit_ts = await locking.commit()
    later = await buffered.commit()
    for name in ("client-0", "client-2"):  # the second has an empty region cache
        snapshot = await cluster.store(name).snapshot(commit_ts)
        assert await snapshot.scan(b"h", b"i", 100) == [(key, b"1") for key in keys]
    assert await (await store.snapshot(later)).batch_get([b"i0", b"h0a"]) == {b"i0": b"1", b"h0a": b"1"}


async def test_a_merge_does_not_disturb_open_transactions(cluster):
    store, faults = cluster.store("client-0"), cluster.faults
    keys = [b"h%d" % i for i in range(10)]
    unmerged = await faults.merge_region(b"h")
    assert not unmerged.verified
    await faults.split_region(b"h5")
    await write(store, dict.fromkeys(keys, b"0"))
    locking = await store.begin("pessimistic")
    await locking.lock_keys(keys)
    before = [faults.region(key).id for key in (b"h0", b"h9")]
    evidence = await faults.merge_region(b"a")  # this region cannot merge, so the next possible one does
    assert evidence.verified
    assert [evidence.measured["region"], evidence.measured["into"]] in (before, before[::-1])
    assert faults.region(b"h0") == faults.region(b"h9")
    into = evidence.measured["into"]
    assert faults.leaders().keys() == {"pd", "region 1", f"region {into}", "region 3", "region 4"}
    for key in keys:
        await locking.put(key, b"1")
    commit_ts = await locking.commit()
    for name in ("client-0", "client-2"):  # the second has an empty region cache
        snapshot = await cluster.store(name).snapshot(commit_ts)
        assert await snapshot.scan(b"h", b"i", 100) == [(key, b"1") for key in keys]
