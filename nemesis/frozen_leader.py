"""A leader sleeps through its own replacement. When it wakes, only its lease keeps it from serving stale reads."""

import asyncio
from functools import partial
from typing import Final, cast

from quorumquake.cluster.api import AIM_AT_CHANGES, DISTURB_REQUESTS, Cut, Evidence
from quorumquake.cluster.api.faults import Aims, Place
from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.aio import until
from quorumquake.nemesis.aimed_faults import known_place
from quorumquake.nemesis.effects import Paused, Severed
from quorumquake.nemesis.fault import InstantFault
from quorumquake.nemesis.raft_triggers import sleep_ms
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ELECTION_TICKS: Final = 40  # an election begins after at most 20, and may need a second attempt
WRITES_MS: Final = 1_500  # for the clients to find the new leader, and to commit there
AWAKE_MS: Final = 1_000  # less than the ticks after which a leader without followers steps down
POLL_S: Final = 0.2


class FrozenLeader(InstantFault):
    """A region's leader is frozen until another store leads, and is still cut off from the stores when it wakes.

    A pause alone leaves only a moment, because the news of the election waits in the store's sockets. A partition alone
    leaves little more, because the leader steps down at about the time of the election. The clients send some reads to
    a former leader until it refuses one (``cluster/go/faults``).
    """

    kind = "frozen-leader"
    wording = ("frozen leader", "frozen leaders")
    needs = (AIM_AT_CHANGES, DISTURB_REQUESTS, "pause", "partition")
    needs_roles = (TIKV,)
    in_all = False
    needs_calm = True
    follows_tick = True
    real_ms = 8_000
    aims_at_key = True
    first_ns = 4 * SECOND  # after the first of each other aimed fault
    every_ns = 45 * SECOND

    def max_count(self, topology: Topology) -> int | None:
        """Return 0 if the other replicas are no majority; otherwise None, for no limit."""
        return None if min(topology.replicas, len(topology.stores)) >= USUAL_REPLICAS else 0

    def timeout_s(self, topology: Topology) -> float:
        """Return a time limit that covers the election and the time after it."""
        return _election_s(topology) + (WRITES_MS + AWAKE_MS) / 1000

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Freeze and cut off the leader. Return it, and evidence that is verified if PD has reported another leader."""
        find = partial(known_place, cast("Aims", situation.faults), situation.keys[plan["key"]])
        place = await find()
        if place is None or len(place.followers) < USUAL_REPLICAS - 1:
            raise NotApplicable("the region lacks a leader, or two followers")
        leader = place.leader
        left_s = situation.ends_at - asyncio.get_running_loop().time()

        def has_new_leader(now: Place | None) -> bool:
            return now is not None and now.leader != leader

        both_ways = Cut.between([leader], situation.topology.stores)
        inward = Cut.one_way(situation.topology.stores, [leader])
        async with situation.under([Severed(both_ways), Paused(leader)]) as frozen:
            now = await until(find, has_new_leader, min(_election_s(situation.topology), left_s), POLL_S)
            await sleep_ms(WRITES_MS, situation)
            async with situation.under([Severed(inward)]) as cut:  # it replaces the outer effects without a gap
                await sleep_ms(AWAKE_MS, situation)
        successor = {"new_leader": now.leader} if now and has_new_leader(now) else {}
        is_verified = cut.verified and frozen.verified and bool(successor)
        return [leader], Evidence(is_verified, {**frozen.measured, **successor})


def _election_s(topology: Topology) -> float:
    return ELECTION_TICKS * topology.tick_ms / 1000
