"""Merges of regions: what moves, who serves, and what happens when servers are cut off or killed meanwhile."""

import pytest

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.raft_messages import InstallSnapshot
from quorumquake.cluster.sim.region_machine import SplitEntry
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.sim.test_tikv import NAMES, World
from tests.support import properties

LEFT, RIGHT = b"a", b"z"  # a key of each region


def split_world(leaders=("kv1", "kv1"), seed=1):
    """Return a world with the regions 1 and 101, split at m, and their leaders on these servers."""
    world = World(seed)
    world.put(LEFT, b"1")
    world.put(RIGHT, b"2")
    world.split(b"m")
    world.run(3 * SECOND)
    for region_id, leader in zip((1, 101), leaders, strict=True):
        if world.leader(region_id) != leader:
            world.ask(world.leader(region_id), wire.TransferLeader(region_id, leader))
        assert world.leader(region_id) == leader
    return world


@pytest.fixture
def world():
    """Region 101, led by kv1, can merge into region 1, led by kv2."""
    return split_world(("kv2", "kv1"))


def request(world, source, target):
    return wire.MergeRegion(world.region(source).id, world.region(target))


def merge(world, source, target):
    return world.ask(world.leader(world.region(source).id), request(world, source, target))


def run_until(world, condition):
    end = world.loop.now() + 30 * SECOND
    while not condition():
        assert world.loop.now() < end
        world.run(MILLISECOND)


def merging(world, name, region_id=101):
    peer = world.stores[name].peer(region_id)
    return peer is not None and peer.machine.merging is not None


def check_one_region(world, region_id):
    """Check that one region has all keys, that it serves them, and that all servers agree."""
    assert [world.region(key).id for key in (LEFT, RIGHT)] == [region_id] * 2
    assert (world.get(LEFT), world.get(RIGHT)) == (b"1", b"2")
    world.put(RIGHT, b"3")
    assert world.get(RIGHT) == b"3"
    world.run(10 * SECOND)
    world.check_replicas_agree()


# Without faults.


@pytest.mark.parametrize(("source", "target"), [(LEFT, RIGHT), (RIGHT, LEFT)])
@pytest.mark.parametrize("leaders", [("kv1", "kv1"), ("kv1", "kv2")])
def test_two_regions_become_one(source, target, leaders):
    world = split_world(leaders)
    expected = world.region(target)
    assert merge(world, source, target) == wire.Done()
    assert world.region(source) == wire.Region(expected.id, b"", b"", wire.RegionEpoch(1, 4), NAMES)
    assert (expected.id, 4, world.leader(expected.id)) in world.pd[1].heartbeats
    check_one_region(world, expected.id)
    assert world.split(b"m") == wire.Done()
    assert (world.get(LEFT), world.get(RIGHT)) == (b"1", b"3")


def test_locks_and_rollbacks_move_with_the_data(world):
    lock = wire.Prewrite((wire.Mutation("put", RIGHT, b"3"),), RIGHT, 1000, 3000)
    assert world.command(RIGHT, lock) == wire.Done()
    assert world.command(b"y", wire.Rollback((b"y",), 1000)) == wire.Done()
    assert merge(world, RIGHT, LEFT) == wire.Done()
    assert isinstance(world.command(RIGHT, wire.Get(RIGHT, 1001)), wire.Locked)
    late = wire.Prewrite((wire.Mutation("put", b"y", b"3"),), b"y", 1000, 3000)
    assert world.command(b"y", late) == wire.AlreadyRolledBack(b"y", 1000)
    assert world.command(RIGHT, wire.Commit((RIGHT,), 1000, 1002)) == wire.Done()
    assert world.command(RIGHT, wire.Get(RIGHT, 1003)) == wire.GetResult(b"3")


def test_clients_with_old_regions_learn_of_the_merge(world):
    old = [world.region(key) for key in (LEFT, RIGHT)]
    merge(world, RIGHT, LEFT)
    world.run(3 * SECOND)
    assert world.command(LEFT, wire.Get(LEFT, 99), old[0]) == wire.EpochNotMatch((world.region(LEFT),))
    gone = wire.StoreRequest(wire.RegionContext(101, old[1].epoch), wire.Get(RIGHT, 99))
    assert world.ask("kv1", gone) == wire.RegionNotFound(101)


def test_impossible_merges_are_refused(world):
    assert world.ask("kv2", request(world, RIGHT, LEFT)) == wire.NotLeader(101, "kv1")
    assert world.ask("kv1", wire.MergeRegion(7, world.region(LEFT))) == wire.RegionNotFound(7)
    assert isinstance(merge(world, RIGHT, RIGHT), wire.ServerIsBusy)
    stale = request(world, RIGHT, LEFT)
    world.split(b"f")
    world.run(3 * SECOND)
    assert isinstance(world.ask("kv1", stale), wire.ServerIsBusy)
    assert isinstance(merge(world, RIGHT, LEFT), wire.ServerIsBusy)  # b"f" is between them
    world.cut("kv3")
    for number in range(20):
        world.put(RIGHT, b"%d" % number)
    assert merge(world, RIGHT, b"g") == wire.ServerIsBusy("a replica is too far behind")
    world.mend("kv3")


# While a merge is under way.


def cut_target(world):
    """Merge region 101 into region 1, of which the leader is cut off from the other servers."""
    world.cut("kv2", NAMES)
    assert merge(world, RIGHT, LEFT) == wire.Done()


def test_a_merging_region_serves_nothing(world):
    cut_target(world)
    old = wire.Region(101, b"m", b"", wire.RegionEpoch(1, 2), NAMES)
    assert isinstance(world.command(RIGHT, wire.Get(RIGHT, 99), old), wire.EpochNotMatch)
    lock = wire.Prewrite((wire.Mutation("put", RIGHT, b"3"),), RIGHT, 1000, 3000)
    for command in (wire.Get(RIGHT, 99), lock):
        assert world.command(RIGHT, command) == wire.ServerIsBusy("the region is merging")
    assert isinstance(world.split(b"t"), wire.ServerIsBusy)
    assert isinstance(merge(world, LEFT, RIGHT), wire.ServerIsBusy | wire.NotLeader)
    world.mend("kv2", NAMES)
    run_until(world, lambda: world.region(RIGHT).id == 1)
    world.run(SECOND)
    check_one_region(world, 1)


def test_a_write_that_the_log_places_after_the_merge_began_is_discarded(world):
    late, prepared = [], []
    store = world.stores["kv1"]
    store.handle(request(world, RIGHT, LEFT), prepared.append)
    prewrite = wire.Prewrite((wire.Mutation("put", RIGHT, b"3"),), RIGHT, 1000, 3000)
    context = wire.RegionContext(101, world.region(RIGHT).epoch)
    store.handle(wire.StoreRequest(context, prewrite), late.append)
    world.run(100 * MILLISECOND)
    assert prepared == [wire.Done()]
    assert isinstance(late[0], wire.EpochNotMatch | wire.StaleCommand)
    check_one_region(world, 1)


def test_a_merge_is_rolled_back_if_the_target_changes(world):
    world.cut("kv1", ("kv2",))  # so the merge begins, but kv2, which leads the target, does not hear of it
    assert merge(world, RIGHT, LEFT) == wire.Done()
    assert merging(world, "kv1")
    world.stores["kv2"].peer(1).change(SplitEntry(2, b"f", 102), lambda _: None)
    world.mend("kv1", ("kv2",))
    run_until(world, lambda: not merging(world, "kv1"))
    assert world.region(RIGHT) == wire.Region(101, b"m", b"", wire.RegionEpoch(1, 4), NAMES)
    world.put(RIGHT, b"3")
    assert world.get(RIGHT) == b"3"
    world.run(5 * SECOND)
    world.check_replicas_agree()
    assert merge(world, RIGHT, b"g") == wire.Done()
    assert world.get(RIGHT) == b"3"


def test_two_regions_that_merge_into_each_other_both_roll_back():
    world = split_world(("kv1", "kv1"))
    store, requests = world.stores["kv1"], [request(world, LEFT, RIGHT), request(world, RIGHT, LEFT)]
    for item in requests:
        store.handle(item, lambda _: None)
    world.run(5 * SECOND)
    assert [world.region(key).epoch.version for key in (LEFT, RIGHT)] == [4, 4]
    assert (world.get(LEFT), world.get(RIGHT)) == (b"1", b"2")
    world.check_replicas_agree()


# Replicas that are behind.


def test_a_replica_of_the_source_gets_its_last_entries_from_the_target(world):
    """No other replica of the source is left when it comes back."""
    world.cut("kv3")
    world.put(RIGHT, b"new")
    assert merge(world, RIGHT, LEFT) == wire.Done()
    run_until(world, lambda: all(world.stores[name].peer(101) is None for name in ("kv1", "kv2")))
    behind = world.stores["kv3"].peer(101)
    assert behind.machine.data.value(RIGHT, 2**63) == b"2"
    world.mend("kv3")
    run_until(world, lambda: world.stores["kv3"].peer(101) is None)
    assert world.stores["kv3"].peer(1).machine.data.value(RIGHT, 2**63) == b"new"
    world.run(5 * SECOND)
    world.check_replicas_agree()


def test_a_leader_may_lose_the_last_entries_of_its_own_log(world):
    """The other servers have merged the regions before the leader of the source has synced its log."""
    store = world.stores["kv1"]
    store.disk._busy = True  # no fsync completes
    lock = wire.Prewrite((wire.Mutation("put", RIGHT, b"new"),), RIGHT, 1000, 3000)
    world.send("kv1", wire.StoreRequest(wire.RegionContext(101, world.region(RIGHT).epoch), lock))
    world.run(100 * MILLISECOND)
    world.send("kv1", request(world, RIGHT, LEFT))
    run_until(world, lambda: all(world.stores[name].peer(101) is None for name in ("kv2", "kv3")))
    store.kill()
    store.start()
    world.run(30 * SECOND)
    assert store.peer(1).machine.data.lock[RIGHT].start_ts == 1000
    world.check_replicas_agree()


def test_a_replica_does_not_take_an_earlier_merge_for_this_one(world):
    """tikv#6460: kv3 has not applied the end of a merge that was rolled back, when the next merge needs its data."""
    behind = world.stores["kv3"].peer(101)
    apply = behind.raft.apply_committed
    world.cut("kv1", ("kv2",))
    assert merge(world, RIGHT, LEFT) == wire.Done()
    run_until(world, lambda: merging(world, "kv3"))
    behind.raft.apply_committed = lambda: None
    world.stores["kv2"].peer(1).change(SplitEntry(2, b"f", 102), lambda _: None)
    world.mend("kv1", ("kv2",))
    run_until(world, lambda: not merging(world, "kv1"))
    world.put(RIGHT, b"new")
    assert merge(world, RIGHT, b"g") == wire.Done()
    world.run(5 * SECOND)
    assert behind.machine.merging is not None
    assert behind is world.stores["kv3"].peer(101)
    behind.raft.apply_committed = apply
    world.run(5 * SECOND)
    assert world.get(RIGHT) == b"new"
    world.check_replicas_agree()


def test_a_snapshot_of_the_target_removes_the_source(world):
    """tikv#7027. The replica of the source on kv3 has not even heard of the merge."""
    world.cut("kv3")
    merge(world, RIGHT, LEFT)
    for number in range(300):
        world.put(b"k%03d" % number, b"1")
    world.split(b"m")  # the snapshot of region 1 does not contain the keys of region 101 any more
    snapshots = []
    receive = world.stores["kv3"].receive_raft

    def note(group, message):
        snapshots.extend([group] if isinstance(message, InstallSnapshot) else [])
        receive(group, message)

    world.stores["kv3"].receive_raft = note
    world.mend("kv3")
    world.run(30 * SECOND)
    assert "1" in snapshots
    assert world.stores["kv3"].peer(101) is None
    assert (world.get(LEFT), world.get(RIGHT)) == (b"1", b"2")
    world.check_replicas_agree()


def test_a_removed_region_does_not_come_back(world):
    """Two servers have merged the regions. Their votes would make the third one a leader with old data."""
    world.cut("kv3")
    assert merge(world, RIGHT, LEFT) == wire.Done()
    world.run(5 * SECOND)
    world.stores["kv3"].peer(1).raft.apply_committed = lambda: None  # so that it does not take region 101 over
    world.mend("kv3")
    for name in ("kv1", "kv2"):
        world.stores[name].kill()
        world.stores[name].start()
    for _ in range(60):
        world.run(SECOND)
        assert world.leader(101) is None


def test_a_late_split_does_not_create_a_region_that_has_merged_since():
    """kv3 gets region 102 by a snapshot and merges it into 103, before it applies the split that created 102."""
    world = split_world(("kv1", "kv1"))
    behind = world.stores["kv3"].peer(101)
    apply = behind.raft.apply_committed
    behind.raft.apply_committed = lambda: None
    world.split(b"t")
    run_until(world, lambda: world.stores["kv3"].region(102) is not None)
    world.split(b"w")
    assert merge(world, b"t", RIGHT) == wire.Done()
    run_until(world, lambda: 102 in world.stores["kv3"].merges.removed)
    behind.raft.apply_committed = apply
    world.run(10 * SECOND)
    assert [world.region(key).id for key in (b"m", b"t", RIGHT)] == [101, 103, 103]
    assert world.get(RIGHT) == b"2"
    world.check_replicas_agree()


# Kills.


@pytest.mark.parametrize("seed", range(16 * properties.SEEDS))
def test_a_merge_survives_a_kill_at_any_moment(seed):
    """One server is killed while the regions merge, and a second one once it runs again."""
    draw = Streams(seed)("kills")
    world = split_world(draw.choice([("kv1", "kv1"), ("kv1", "kv2"), ("kv2", "kv1")]), seed)
    answers = world.send(world.leader(101), request(world, RIGHT, LEFT))
    for name in draw.sample(NAMES, 2):
        world.run(draw.below(30 * MILLISECOND))
        world.stores[name].kill()
        world.run(draw.choice((0, 1, 30)) * SECOND)
        world.stores[name].start()
    world.run(60 * SECOND)
    merged = world.region(RIGHT).id == 1
    assert merged or answers[:1] != [wire.Done()]
    assert (world.get(LEFT), world.get(RIGHT)) == (b"1", b"2")
    world.put(RIGHT, b"3")
    assert world.get(RIGHT) == b"3"
    world.run(10 * SECOND)
    world.check_replicas_agree()
