"""PD members: leadership, unique ids, and regions learnt from heartbeats."""

from typing import Any

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import SimNode
from quorumquake.cluster.sim.pd import RAFT_CONFIG, PdMember
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from tests.support import properties

MEMBERS = ("pd1", "pd2", "pd3")
WHOLE = wire.Region(4, b"", b"", wire.RegionEpoch(1, 1), ("kv1", "kv2", "kv3"))


class Pd:
    def __init__(self, seed: int) -> None:
        streams = Streams(seed)
        self.loop = VirtualLoop()
        self.network = SimNetwork(self.loop, streams)
        self.members = {name: PdMember(name, self.network, MEMBERS, RAFT_CONFIG) for name in MEMBERS}
        self.asker = SimNode("kv1", self.loop)
        self.network.add(self.asker)
        self.asker.start()
        for member in self.members.values():
            member.bootstrap([WHOLE])
            member.start()

    def run(self, ns: int) -> None:
        self.loop.run_until_complete(self.loop.sleep_until(self.loop.now() + ns))

    def leader(self) -> PdMember:
        return next(member for member in self.members.values() if member.alive and member.is_leader)

    def ask(self, name: str, request: Any) -> list[Any]:
        """Return a list that will contain the answer."""
        heard: list[Any] = []
        self.network.call("kv1", name, request, heard.append, SECOND)
        return heard

    def answer(self, name: str, request: Any) -> Any:
        heard = self.ask(name, request)
        self.run(100 * MILLISECOND)
        return heard[0]


def test_followers_name_the_leader() -> None:
    pd = Pd(1)
    pd.run(SECOND)
    leader = pd.leader().name
    for name in MEMBERS:
        for request in (
            wire.GetTimestamps(1),
            wire.GetRegion(b"k"),
            wire.RegionHeartbeat(WHOLE, "kv1", 6),
            wire.AskSplit(4),
        ):
            answer = pd.answer(name, request)
            assert (answer == wire.PdNotLeader(leader)) == (name != leader)


def test_ids_are_unique() -> None:
    for seed in range(4 * properties.SEEDS):
        pd = Pd(seed)
        draw = Streams(seed)("faults")
        asked: list[list[Any]] = []
        for _ in range(30):
            asked += [pd.ask(name, wire.AskSplit(4)) for name in MEMBERS]
            pd.run(draw.between(0, 3) * MILLISECOND)
            victim = pd.members[draw.choice(MEMBERS)]
            match draw.below(6):
                case 0:
                    victim.kill()
                    pd.network.break_connections(victim.name)
                case 1:
                    victim.transfer_leader()
                case _:
                    pass
            pd.run(draw.between(1, 4000) * MILLISECOND)
            victim.start()
        given = [answer.region_id for heard in asked for answer in heard if isinstance(answer, wire.SplitId)]
        assert len(given) > 10
        assert len(given) == len(set(given))
        assert min(given) > WHOLE.id


def test_a_new_leader_learns_regions_from_heartbeats() -> None:
    pd = Pd(3)
    pd.run(SECOND)
    old = pd.leader()
    assert pd.answer(old.name, wire.GetRegion(b"x")) == wire.RegionInfo(WHOLE, None)
    left = wire.Region(4, b"", b"m", wire.RegionEpoch(1, 2), WHOLE.peers)
    right = wire.Region(5, b"m", b"", wire.RegionEpoch(1, 2), WHOLE.peers)
    for region in (left, right):
        assert pd.answer(old.name, wire.RegionHeartbeat(region, "kv2", 7)) == wire.SafePointResult(0)
    assert pd.answer(old.name, wire.GetRegion(b"x")) == wire.RegionInfo(right, "kv2")
    old.transfer_leader()
    pd.run(SECOND)
    new = pd.leader()
    assert new is not old
    assert pd.answer(new.name, wire.GetRegion(b"x")) == wire.RegionInfo(WHOLE, None)
    pd.answer(new.name, wire.RegionHeartbeat(right, "kv3", 8))
    assert pd.answer(new.name, wire.GetRegion(b"x")) == wire.RegionInfo(right, "kv3")
    assert pd.answer(new.name, wire.GetRegion(b"a")) == wire.RegionInfo(None, None)


def test_a_member_that_missed_compacted_entries_catches_up() -> None:
    pd = Pd(4)
    pd.run(SECOND)
    leader = pd.leader()
    late = next(member for member in pd.members.values() if member is not leader)
    late.kill()
    for _ in range(200):
        pd.ask(leader.name, wire.AskSplit(4))
    pd.run(2500 * MILLISECOND)
    late.start()
    pd.run(SECOND)
    late.kill()  # the snapshot must have been flushed
    late.start()
    pd.run(3 * SECOND)
    leader.transfer_leader(late.name)
    pd.run(SECOND)
    assert pd.leader() is late
    answer = pd.answer(late.name, wire.AskSplit(4))
    assert answer == wire.SplitId(WHOLE.id + 201)
