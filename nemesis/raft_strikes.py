"""The kinds of faults that a Raft message triggers: what each does to the store that it strikes."""

import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final, cast

from quorumquake.cluster.api import RELAY_RAFT, Cut, Evidence
from quorumquake.cluster.api.faults import Aims
from quorumquake.cluster.api.raft import MESSAGE_NAMES, QUICK_TICK_MS, USUAL_REPLICAS, RaftRule, RegionMembers
from quorumquake.harness.config.option_types import choice, whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.raft_tally import ANY_STORE, RaftSighting
from quorumquake.nemesis.churn import attempt, spare_border
from quorumquake.nemesis.effects import Dead, Effect, Paused, Severed, Slowed, Stalled
from quorumquake.nemesis.fault import Parameter
from quorumquake.nemesis.given_targets import complete_key
from quorumquake.nemesis.raft_faults import LONGEST_MS, members_at, members_of
from quorumquake.nemesis.raft_triggers import OF_BORDERS, SIDE_RULES, Strike, Triggered, ruling, sleep_ms
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

_LEASE_MS: Final = 10 * QUICK_TICK_MS  # a little longer than a lease with the tick of --deep
_RESTART_MS: Final = 5_000  # from the kill of a store until it has voted, and a client has found the new leader
_SETTLE_MS: Final = 300


class TriggeredHold(Triggered):
    """The relay only holds the region's traffic, so that a replica learns late of a change."""

    kind = "raft-hold"
    first_percent = 20
    every_ns = 15 * SECOND
    slows = False  # it holds only one region, so aimed faults need not wait
    holds_ms = (500, 2_000, 5_000)


class TriggeredHandOver(Triggered):
    """A follower becomes the leader while its messages are held, so that they arrive in the next term."""

    kind = "raft-hand-over"
    parameters = (
        Parameter("when", choice(*(name for name in MESSAGE_NAMES if name not in OF_BORDERS)), default="read-index"),
        *Triggered.parameters[1:],
        Parameter("deaf_ms", whole_number(0, LONGEST_MS), default=0),
    )
    first_percent = 60
    every_ns = 15 * SECOND
    percent_beside_all = 60
    slows = False  # it holds one type of message in one region, and its retries would keep all aimed faults waiting
    holds_ms = (0, 50)
    lasts_ms = (200,)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a type of message without which a follower can still take over, and whether its new lease runs out."""
        when = stream.choice(("read-index", "read-index", "heartbeat-response"))
        held = {"when": when, "links": ["sender>*"], "messages": [when], "store": "sender", "lagging": False}
        deaf_ms = topology.scaled(stream.choice((0, _LEASE_MS, _LEASE_MS)))
        return {**super().draw(stream, topology), **held, "deaf_ms": deaf_ms}

    @contextlib.asynccontextmanager
    async def strike_store(self, strike: Strike, situation: Situation) -> AsyncIterator[Evidence]:
        """Make the store the region's leader. With ``deaf_ms``, hold its followers' answers, and yield that late."""
        plan = strike.plan
        evidence = await attempt(cast("Aims", situation.faults).hand_over(situation.keys[plan["key"]], strike.store))
        if not (evidence.verified and plan["deaf_ms"]):
            yield evidence
            return
        answers = ("heartbeat-response", "append-response")
        deaf = RaftRule(next(SIDE_RULES), "hold", ((ANY_STORE, strike.store),), strike.members.region, answers)
        await sleep_ms(_SETTLE_MS, situation)  # a leader serves only after it has committed an entry
        async with ruling(deaf, situation):
            await sleep_ms(plan["deaf_ms"], situation)
            yield evidence


class RestartInLease(Triggered):
    """A follower restarts inside its leader's lease, and is then asked to vote for the other follower.

    It has forgotten that it renewed this lease. The leader is cut off meanwhile, so it goes on serving reads.
    """

    kind = "raft-restart"
    needs = (RELAY_RAFT, "kill")
    parameters = (Parameter("for_ms", whole_number(0, LONGEST_MS), default=10_000),)
    first_percent = 5
    every_ns = 10 * SECOND  # 50 ticks
    watch_s = 25.0  # a follower campaigns within 20 ticks

    def max_count(self, topology: Topology) -> int | None:
        """Return 0 if a restart outlasts a lease, or if one vote elects no leader; otherwise None, for no limit."""
        return None if topology.scaled(_LEASE_MS) > _RESTART_MS and topology.replicas == USUAL_REPLICAS else 0

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a key. The leader of its region stays cut off until its lease has ended."""
        return {**self.draw_targets(stream, topology), "for_ms": topology.scaled(_LEASE_MS)}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. The default is the first key."""
        return self.with_parameters(given, topology, {"key": complete_key(given, topology)})

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Hold a follower's requests for votes while the other one restarts; return that store and the evidence."""
        trigger = {"when": "pre-vote", "links": ["sender>*"], "messages": ["pre-vote"], "hold_ms": 0}
        return await super().perform({**plan, **trigger}, situation)

    @contextlib.asynccontextmanager
    async def prepared(self, plan: FaultParams, situation: Situation) -> AsyncIterator[RegionMembers]:
        """Cut the first follower off from the leader. The second gets no entries, or it would refuse its vote."""
        members = members_at(plan, situation)
        no_entries = RaftRule(next(SIDE_RULES), "lose", ((members.leader, ANY_STORE),), members.region, ("append",))
        async with ruling(no_entries, situation), ruling(_cut_from_leader(members.followers[0], members), situation):
            yield members

    def store_to_strike(self, plan: FaultParams, seen: RaftSighting, members: RegionMembers) -> str:  # noqa: ARG002
        """Return the second follower. Raise NotApplicable unless the first one has asked for votes."""
        if seen.sender != members.followers[0]:
            raise NotApplicable("another fault has started an election")
        return members.followers[1]

    @contextlib.asynccontextmanager
    async def strike_store(self, strike: Strike, situation: Situation) -> AsyncIterator[Evidence]:
        """Cut the store off from the leader, and restart it."""
        async with ruling(_cut_from_leader(strike.store, strike.members), situation):
            evidence = await situation.restart(strike.store)
            await sleep_ms(_SETTLE_MS, situation)  # the relay must connect again, or it loses the held messages
            yield evidence


def _cut_from_leader(store: str, members: RegionMembers) -> RaftRule:
    """Return a rule that loses a region's messages between its leader and a store."""
    return RaftRule(next(SIDE_RULES), "lose", ((members.leader, store), (store, members.leader)), members.region)


class TriggeredKill(Triggered):
    """A store is killed, and starts again."""

    kind = "raft-kill"
    needs = (RELAY_RAFT, "kill")
    first_percent = 10

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that kills the store."""
        return [Dead(store)]


class TriggeredPartition(Triggered):
    """A store is cut off from the other stores."""

    kind = "raft-partition"
    needs = (RELAY_RAFT, "partition")
    first_percent = 35
    lasts_ms = (1_000, 5_000)
    needs_length = True

    def effects(self, store: str, topology: Topology) -> list[Effect]:
        """Return the effect that cuts the links between the store and the other stores."""
        return [Severed(Cut.between([store], topology.stores))]


class TriggeredPowerLoss(Triggered):
    """A store is killed, loses what it has not synced, and starts again."""

    kind = "raft-power-loss"
    needs = (RELAY_RAFT, "cut_power")
    parameters = (*Triggered.parameters, Parameter("stall_ms", whole_number(0, LONGEST_MS), default=0))
    first_percent = 60

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a plan. In half of them, a leader with a stalled disk begins a change that the others must finish."""
        plan = {**super().draw(stream, topology), "stall_ms": 0}
        if stream.chance(1, 2):
            plan["when"] = stream.choice(("prepare-merge", "prepare-merge", "split"))
            plan |= {"links": ["*>sender"], "store": "sender", "for_ms": topology.scaled(6_000), "stall_ms": 1_500}
        return plan

    @contextlib.asynccontextmanager
    async def prepared(self, plan: FaultParams, situation: Situation) -> AsyncIterator[RegionMembers]:
        """With ``stall_ms``, stall the disk of the leader that will get the order, and yield its region that late."""
        if not plan["stall_ms"]:
            async with super().prepared(plan, situation) as members:
                yield members
            return
        members = await _region_to_change(plan, situation)
        async with situation.under([Stalled(members.leader)]) as stalled:
            if not stalled.verified:
                raise NotApplicable(f"the disk of {members.leader} did not stall")
            await sleep_ms(plan["stall_ms"], situation)
            yield members._replace(region=0) if plan["when"] == "commit-merge" else members  # the target sends that

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that cuts the store's power."""
        return [Dead(store, power_loss=True)]


async def _region_to_change(plan: FaultParams, situation: Situation) -> RegionMembers:
    """Return the region that a trigger's order will change. Raises NotApplicable.

    The source of a merge is split off first, because a stalled leader could not do that. It gets another leader than
    its target, so that the target goes on without it.
    """
    members = members_at(plan, situation)
    if plan["when"] not in OF_BORDERS:
        return members
    faults = situation.faults
    border = spare_border(situation.keys, plan["key"])
    if plan["when"] != "split" and (await attempt(faults.split_region(border))).verified:
        await attempt(cast("Aims", faults).hand_over(border, members.followers[0]))
    await faults.look()
    return members_of(border, situation)


class TriggeredPause(Triggered):
    """A store is frozen."""

    kind = "raft-pause"
    needs = (RELAY_RAFT, "pause")
    first_percent = 80
    lasts_ms = (1_000, 5_000)
    needs_length = True

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that freezes the store."""
        return [Paused(store)]


class TriggeredSlowDisk(Triggered):
    """A store's disk is slow when the held messages arrive, so that clients meet it in the middle of a change."""

    kind = "raft-slow-disk"
    needs = (RELAY_RAFT, "slow_disk")
    first_percent = 25
    lasts_ms = (3_000,)
    needs_length = True
    IOPS: Final = 40  # each step of a change takes long, and the store still serves

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a plan for the receiver. In most of them, a snapshot replaces the data of a follower that lags."""
        plan = {**super().draw(stream, topology), "links": ["*>receiver"], "store": "receiver"}
        return {**plan, "when": "snapshot", "lagging": True} if stream.chance(2, 3) else plan

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that slows the store's disk."""
        return [Slowed(store, self.IOPS)]
