"""TiKV servers: region errors, reads, writes, latches, splits and restarts. A fake PD only allocates ids."""

import itertools

import pytest

from quorumquake.cluster.api import Cut
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import SimNode
from quorumquake.cluster.sim.peer import RAFT_CONFIG, Latches
from quorumquake.cluster.sim.raft_messages import InstallSnapshot
from quorumquake.cluster.sim.region_machine import SplitEntry
from quorumquake.cluster.sim.tikv import TikvServer
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop

NAMES = ("kv1", "kv2", "kv3")
WHOLE = wire.Region(1, b"", b"", wire.RegionEpoch(1, 1), NAMES)


class FakePd(SimNode):
    """A PD member that allocates ids and records heartbeats if it is the leader."""

    def __init__(self, name, loop, leader):
        super().__init__(name, loop)
        self.leader = leader
        self.heartbeats = []
        self.last = 100

    def handle(self, request, reply):
        if self.name != self.leader:
            reply(wire.PdNotLeader(self.leader))
        elif isinstance(request, wire.AskSplit):
            self.last += 1
            reply(wire.SplitId(self.last))
        else:
            assert isinstance(request, wire.RegionHeartbeat)
            self.heartbeats.append((request.region.id, request.region.epoch.version, request.leader))
            reply(wire.Done())


class World:
    def __init__(self, seed=1):
        self.loop = VirtualLoop()
        self.network = SimNetwork(self.loop, Streams(seed))
        self.stores = {name: TikvServer(name, self.network, ("pd1", "pd2"), RAFT_CONFIG) for name in NAMES}
        self.pd = [FakePd(name, self.loop, "pd2") for name in ("pd1", "pd2")]
        self.client = SimNode("client", self.loop)
        for store in self.stores.values():
            store.bootstrap([WHOLE])
        for node in (*self.pd, self.client):
            self.network.add(node)
        for node in (*self.stores.values(), *self.pd, self.client):
            node.start()
        self.run(50 * MILLISECOND)
        self.ts = 10

    def run(self, ns):
        self.loop.run_until_complete(self.loop.sleep_until(self.loop.now() + ns))

    def send(self, store, request):
        """Send a request; return a list that will contain the answer."""
        answers = []
        self.network.call("client", store, request, answers.append, 2 * SECOND)
        return answers

    def ask(self, store, request):
        answers = self.send(store, request)
        self.run(100 * MILLISECOND)
        assert len(answers) == 1
        return answers[0]

    def region(self, key):
        found = [r for s in self.stores.values() for r in s.regions() if r.contains(key)]
        return max(found, key=lambda region: region.epoch.version)

    def leader(self, region_id):
        return next((s.name for s in self.stores.values() if s.alive and s.leads(region_id)), None)

    def command(self, key, command, region=None):
        region = region or self.region(key)
        return self.ask(self.leader(region.id), wire.StoreRequest(wire.RegionContext(region.id, region.epoch), command))

    def put(self, key, value):
        """Commit a transaction that writes one key; return its commit_ts."""
        self.ts += 10
        start = self.ts
        assert self.command(key, wire.Prewrite((wire.Mutation("put", key, value),), key, start, 3000)) == wire.Done()
        self.ts += 10
        assert self.command(key, wire.Commit((key,), start, self.ts)) == wire.Done()
        return self.ts

    def get(self, key):
        self.ts += 10
        answer = self.command(key, wire.Get(key, self.ts))
        assert isinstance(answer, wire.GetResult)
        return answer.value

    def cut(self, name, among=None):
        """Cut a node off from all others, or only from those in ``among``."""
        for link in Cut.between([name], among or self.network._nodes).links:
            self.network.cut(*link)

    def mend(self, name, among=None):
        for link in Cut.between([name], among or self.network._nodes).links:
            self.network.mend(*link)

    def split(self, key):
        return self.ask(self.leader(self.region(key).id), wire.SplitRegion(key))

    def check_replicas_agree(self):
        """Check that every server has every region, with the same bounds and data."""
        peers = [store._peers for store in self.stores.values()]
        assert peers[0].keys() == peers[1].keys() == peers[2].keys()
        for region_id in peers[0]:
            machines = [found[region_id].machine for found in peers]
            assert machines[0].region == machines[1].region == machines[2].region
            assert machines[0].region is not None
            contents = [(m.data.default, m.data.lock, m.data.write) for m in machines]
            assert contents[0] == contents[1] == contents[2]
        regions = sorted((peer.region for peer in peers[0].values()), key=lambda region: region.start)
        assert regions[0].start == b""
        assert regions[-1].end == b""
        assert all(a.end == b.start for a, b in itertools.pairwise(regions))


@pytest.fixture
def world():
    return World()


# Commands.


def test_region_errors_have_the_same_precedence_as_in_tikv(world):
    good = wire.RegionContext(1, WHOLE.epoch)
    old = wire.RegionContext(1, wire.RegionEpoch(1, 0))
    assert world.ask(
        "kv1", wire.StoreRequest(wire.RegionContext(9, WHOLE.epoch), wire.Get(b"a", 1))
    ) == wire.RegionNotFound(9)
    assert world.ask("kv2", wire.StoreRequest(old, wire.Get(b"a", 1))) == wire.NotLeader(1, "kv1")
    assert world.ask("kv1", wire.StoreRequest(old, wire.Get(b"a", 1))) == wire.EpochNotMatch((WHOLE,))
    assert world.ask("kv1", wire.StoreRequest(good, wire.Get(b"a", 1))) == wire.GetResult(None)


def test_keys_outside_the_region_are_refused(world):
    world.split(b"m")
    left = world.region(b"a")
    for command in (
        wire.Get(b"m", 1),
        wire.Scan(b"m", b"", 9, 1),
        wire.Prewrite((wire.Mutation("put", b"z", b""),), b"z", 1, 1),
    ):
        assert isinstance(world.command(b"a", command, left), wire.KeyNotInRegion)


def test_commands_on_one_key_run_one_after_another(world):
    """All arrive at the same time. The first locks the key, and the others find its lock."""
    context = wire.RegionContext(1, WHOLE.epoch)
    prewrites = [wire.Prewrite((wire.Mutation("put", b"a", b"%d" % ts),), b"a", ts, 3000) for ts in range(10, 15)]
    answers = [world.send("kv1", wire.StoreRequest(context, prewrite)) for prewrite in prewrites]
    world.run(100 * MILLISECOND)
    assert answers[0] == [wire.Done()]
    assert [type(answer[0]) for answer in answers[1:]] == [wire.Locked] * 4


def test_a_resolve_lock_that_waited_finds_new_locks(world):
    context = wire.RegionContext(1, WHOLE.epoch)
    lock = wire.Prewrite((wire.Mutation("put", b"a", b"1"),), b"a", 10, 3000)
    assert world.command(b"a", lock) == wire.Done()
    more = wire.Prewrite((wire.Mutation("put", b"b", b"1"), wire.Mutation("put", b"a", b"1")), b"a", 10, 3000)
    answers = [
        world.send("kv1", wire.StoreRequest(context, command))
        for command in (more, *[wire.ResolveLock(10, 0, (b"a", b"b"))] * 2)
    ]
    world.run(100 * MILLISECOND)
    assert answers == [[wire.Done()]] * 3
    assert world.stores["kv1"].peer(1).machine.data.lock == {}


def test_a_deposed_leader_answers_stale_command(world):
    world.cut("kv1")
    world.network.mend("client", "kv1")
    world.network.mend("kv1", "client")
    context = wire.RegionContext(1, WHOLE.epoch)
    answers = []
    prewrite = wire.Prewrite((wire.Mutation("put", b"a", b"1"),), b"a", 10, 3000)
    world.network.call("client", "kv1", wire.StoreRequest(context, prewrite), answers.append, 60 * SECOND)
    world.run(40 * SECOND)
    assert [type(answer).__name__ for answer in answers] == ["StaleCommand"]
    assert world.leader(1) in {"kv2", "kv3"}


def test_a_killed_leader_recovers_its_data(world):
    for number in range(120):
        world.put(b"k%03d" % number, b"%d" % number)
    world.stores["kv1"].kill()
    world.run(30 * SECOND)
    assert world.leader(1) in {"kv2", "kv3"}
    assert world.get(b"k119") == b"119"
    world.put(b"k119", b"new")
    world.stores["kv1"].start()
    world.run(5 * SECOND)
    world.ask(world.leader(1), wire.TransferLeader(1, "kv1"))
    world.run(1 * SECOND)
    assert world.leader(1) == "kv1"
    assert world.get(b"k119") == b"new"
    assert world.get(b"k007") == b"7"
    world.run(5 * SECOND)
    world.check_replicas_agree()


def test_leadership_transfer(world):
    world.put(b"a", b"1")
    assert world.ask("kv2", wire.TransferLeader(1, "kv2")) == wire.NotLeader(1, "kv1")
    assert world.ask("kv1", wire.TransferLeader(1, "kv2")) == wire.Done()
    assert world.leader(1) == "kv2"
    assert world.get(b"a") == b"1"


# Splits.


def test_a_split_creates_a_region_with_the_upper_keys(world):
    world.put(b"a", b"1")
    world.put(b"z", b"2")
    assert world.split(b"m") == wire.Done()
    left, right = world.region(b"a"), world.region(b"z")
    assert (left.id, left.start, left.end) == (1, b"", b"m")
    assert (right.id, right.start, right.end) == (101, b"m", b"")
    assert left.epoch == right.epoch == wire.RegionEpoch(1, 2)
    assert world.leader(101) == "kv1"  # without waiting for an election timeout
    assert (world.get(b"a"), world.get(b"z")) == (b"1", b"2")
    assert world.command(b"a", wire.Get(b"a", 99), WHOLE) == wire.EpochNotMatch((left, right))
    world.run(3 * SECOND)
    world.check_replicas_agree()


def test_a_split_at_the_start_of_a_region_changes_nothing(world):
    world.split(b"m")
    assert world.split(b"m") == wire.Done()
    assert world.ask("kv2", wire.SplitRegion(b"a")) == wire.NotLeader(1, "kv1")
    world.run(3 * SECOND)
    world.check_replicas_agree()


def test_a_write_that_the_log_places_after_a_split_is_discarded(world):
    context = wire.RegionContext(1, WHOLE.epoch)
    store = world.stores["kv1"]
    split, late = [], []
    store.peer(1).change(SplitEntry(1, b"m", 101), split.append)
    prewrite = wire.Prewrite((wire.Mutation("put", b"z", b"1"),), b"z", 10, 3000)
    store.handle(wire.StoreRequest(context, prewrite), late.append)
    assert late == []  # evaluated and proposed
    world.run(100 * MILLISECOND)
    assert split == [wire.Done()]
    assert late == [wire.EpochNotMatch((world.region(b"a"), world.region(b"z")))]
    assert store.peer(101).machine.data.lock == {}


def test_the_second_of_two_simultaneous_splits_is_discarded(world):
    store = world.stores["kv1"]
    first, second = [], []
    store.peer(1).change(SplitEntry(1, b"m", 101), first.append)
    store.peer(1).change(SplitEntry(1, b"f", 102), second.append)
    world.run(100 * MILLISECOND)
    assert first == [wire.Done()]
    assert isinstance(second[0], wire.EpochNotMatch)
    assert store.peer(102) is None
    world.run(3 * SECOND)
    world.check_replicas_agree()


@pytest.mark.parametrize("writes", [1, 300])  # it catches up by entries, or by a snapshot
def test_a_server_that_missed_a_split_catches_up(world, writes):
    world.put(b"z", b"old")
    world.cut("kv3")
    assert world.split(b"m") == wire.Done()
    for number in range(writes):
        world.put(b"a%03d" % number, b"1")
        world.put(b"z%03d" % number, b"2")
    world.mend("kv3")
    world.run(10 * SECOND)
    if writes == 300:
        assert world.stores["kv3"].peer(1).raft.log.base_index > 100
    world.check_replicas_agree()
    world.stores["kv1"].kill()
    world.run(40 * SECOND)
    assert world.get(b"z") == b"old"
    assert world.get(b"z000") == b"2"


@pytest.mark.parametrize("first", ["snapshot", "split"])
def test_a_message_of_the_new_region_may_arrive_before_the_split(world, first):
    """The message creates a peer without data. It votes, keeps its vote over a restart, and gets its data later."""
    world.put(b"z", b"1")
    store = world.stores["kv2"]
    apply, receive = store.peer(1).raft.apply_committed, store.receive_raft

    def receive_no_snapshot(group, message):
        if not isinstance(message, InstallSnapshot):
            receive(group, message)

    store.peer(1).raft.apply_committed = lambda: None
    if first == "split":
        store.receive_raft = receive_no_snapshot
    world.cut("kv3")
    world.split(b"m")
    world.run(SECOND)
    assert world.leader(101) == "kv1"  # elected by a peer without data
    peer = store.peer(101)
    assert (peer.region is None) == (first == "split")
    store.kill()
    store.start()
    assert (peer.raft.log.term, peer.raft.log.vote) == (6, "kv1")
    store.peer(1).raft.apply_committed = apply
    world.run(5 * SECOND)
    assert world.leader(101) == "kv1"
    assert world.get(b"z") == b"1"
    world.put(b"z", b"2")
    world.mend("kv3")
    world.run(5 * SECOND)
    world.check_replicas_agree()


@pytest.mark.parametrize("name", NAMES)
def test_a_split_survives_a_kill_right_after_it(world, name):
    world.put(b"a", b"1")
    world.put(b"z", b"2")
    answers = world.send("kv1", wire.SplitRegion(b"m"))
    while not answers:
        world.run(MILLISECOND // 10)
    world.stores[name].kill()
    world.run(SECOND)
    world.stores[name].start()
    world.run(50 * SECOND)
    assert (world.get(b"a"), world.get(b"z")) == (b"1", b"2")
    world.run(5 * SECOND)
    world.check_replicas_agree()


# PD.


def test_heartbeats_follow_the_leader_of_pd(world):
    world.run(SECOND // 2)
    assert world.pd[1].heartbeats[-1] == (1, 1, "kv1")
    world.split(b"m")
    world.run(SECOND // 2)
    assert {(1, 2, "kv1"), (101, 2, "kv1")} <= set(world.pd[1].heartbeats)
    before = len(world.pd[1].heartbeats)
    for member in world.pd:
        member.leader = "pd1"
    world.run(5 * SECOND)
    assert len(world.pd[1].heartbeats) == before
    assert {(1, 2, "kv1"), (101, 2, "kv1")} <= set(world.pd[0].heartbeats)


# Latches.


def test_latches_are_granted_in_the_order_of_arrival():
    latches, ran = Latches(), []

    def runner(name):
        return lambda ticket: ran.append((name, ticket))

    latches.acquire((b"a", b"b"), runner("ab"))
    latches.acquire((b"b", b"c"), runner("bc"))
    latches.acquire((b"c",), runner("c"))
    latches.acquire((b"d",), runner("d"))
    assert [name for name, _ in ran] == ["ab", "d"]
    latches.release(ran[0][1])
    assert [name for name, _ in ran] == ["ab", "d", "bc"]
    latches.release(ran[2][1])
    assert [name for name, _ in ran] == ["ab", "d", "bc", "c"]


def test_releasing_a_long_queue_does_not_recurse():
    latches, ran, first = Latches(), [], []
    latches.acquire((b"a",), first.append)
    for number in range(5000):

        def fail(ticket, number=number):
            ran.append(number)
            latches.release(ticket)

        latches.acquire((b"a",), fail)
    latches.release(first[0])
    assert ran == list(range(5000))
