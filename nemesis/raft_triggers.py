"""Faults that a Raft message triggers.

The window between two steps of a merge or an election lasts a millisecond, and a kill takes a hundred. So the relay
holds the region's traffic from the triggering message on, which keeps the window open until the fault is in force.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, ClassVar, Final, cast

import msgspec

from quorumquake.cluster.api import RELAY_RAFT, Cut, Evidence, Faults
from quorumquake.cluster.api.faults import Aims
from quorumquake.cluster.api.raft import MESSAGE_NAMES, RaftMessages, RaftRule, RaftSighting
from quorumquake.harness.config.option_types import NAMES, choice, whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import RAFT_POWER_LOSS
from quorumquake.nemesis.churn import attempt, has_border, spare_border
from quorumquake.nemesis.effects import Dead, Effect, Paused, Severed
from quorumquake.nemesis.fault import InstantFault, Parameter
from quorumquake.nemesis.raft_faults import LONGEST_MS, RaftFault, ends_of, members_at
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams, complete_key

ENDS: Final = ("sender", "receiver")  # of the triggering message
WATCH_S: Final = 6.0  # for the triggering message
POLL_S: Final = 0.01

# The messages that an order to PD brings about. For all others, the fault only waits.
_OF_BORDERS: Final = ("split", "prepare-merge", "commit-merge")
_OF_MOVES: Final = ("change-members", "snapshot")
_OF_TRANSFERS: Final = ("transfer-leader", "timeout-now", "transfer-vote", "vote-response")

_DRAWN_LINKS: Final = (
    ("*>receiver",),  # the others go on without the receiver
    ("sender>*",),  # only the sender knows of the change
    ("*>sender",),  # all have the change, and none knows that it is committed
)


class _Triggered(RaftFault, InstantFault):
    """The base of faults that wait for a Raft message, hold its region's traffic, and strike one of its two stores.

    Attributes:
        first_percent: when the first fault of this kind is due, in percent of ``every_ns``.
        every_ns: from one fault of this kind to the next.
        holds_ms: the times from the trigger to the strike, of which the schedule draws one.
        lasts_ms: the times from the release of the messages until the strike is undone, likewise.
    """

    wording = ("fault at a Raft message", "faults at Raft messages")
    needs_majority = True
    slows = True
    real_ms = 4_000
    parameters = (
        Parameter("when", choice(*MESSAGE_NAMES), default="prepare-merge"),
        Parameter("links", NAMES, default=_DRAWN_LINKS[0]),
        Parameter("store", choice(*ENDS), default=ENDS[0]),
        Parameter("hold_ms", whole_number(0, LONGEST_MS), default=0),
        Parameter("for_ms", whole_number(0, LONGEST_MS), default=0),
        Parameter("messages", NAMES),
    )
    first_percent: ClassVar[int]
    every_ns: ClassVar = 60 * SECOND  # four kinds take a store away, so one of them strikes every 15 s
    holds_ms: ClassVar[tuple[int, ...]] = (0, 50, 500)
    lasts_ms: ClassVar[tuple[int, ...]] = (0,)

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:
        """Return ``(start, 0)`` in ns for a fault every ``every_ns``, beside all other faults."""
        first = min(self.every_ns, limit_ns) * self.first_percent // 100
        return [(start, 0) for start in range(first, limit_ns, self.every_ns)]

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a key, the triggering message, the links to hold, the store to strike, and the two times."""
        moves = _OF_MOVES if len(topology.stores) > 3 else ()  # a move needs a store without a replica
        return {
            "key": stream.below(max(1, topology.keys)),
            "when": stream.choice((*_OF_BORDERS, *moves, "vote-response")),
            "links": list(stream.choice(_DRAWN_LINKS)),
            "store": stream.choice(ENDS),
            "hold_ms": stream.choice(self.holds_ms),
            "for_ms": stream.choice(self.lasts_ms),
        }

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. The ends of its links may be those of the triggering message."""
        return {"key": complete_key(given, topology), **self.with_links(given, topology, ENDS)}

    def timeout_s(self, topology: Topology) -> float:  # noqa: ARG002
        """Return a time limit that covers the longest hold and the longest strike."""
        return WATCH_S + 2 * LONGEST_MS / 1000

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return what the strike does to a store; by default nothing."""
        return []

    def strike_store(self, store: str, key: bytes, situation: Situation) -> AbstractAsyncContextManager[Evidence]:  # noqa: ARG002
        """Return a context in which the fault is in force on a store, and which has the evidence of that."""
        return situation.under(self.effects(store, situation.topology))

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Bring the triggering message about, hold its region's traffic, strike a store, and release the traffic.

        Return that store and the evidence, which is verified only if all these steps were seen.
        """
        members = members_at(plan, situation)
        region = 0 if plan["when"] in _OF_BORDERS else members.region  # a split gives the key's region another id
        relay = cast("RaftMessages", situation.faults)
        links = tuple(ends_of(plan["links"]))
        rule = RaftRule(plan["id"], "hold", links, region, messages=tuple(plan.get("messages", ())), after=plan["when"])
        try:
            await relay.add_raft_rule(rule)
            async with _provoking(plan, situation, members.followers[0]):
                seen = await _await_trigger(relay, rule, situation)
                store = seen.sender if plan["store"] == "sender" else seen.receiver
                if store in situation.down or store not in situation.topology.stores:
                    raise NotApplicable(f"another fault has stopped {store}, or will remove it")
                await _sleep(plan["hold_ms"], situation)
                async with self.strike_store(store, situation.keys[plan["key"]], situation) as struck:
                    tally = await relay.remove_raft_rule(rule)
                    await _sleep(plan["for_ms"], situation)
        finally:
            await relay.remove_raft_rule(rule)
        is_whole = struck.verified and bool(tally.held or tally.lost)
        return [store], Evidence(is_whole, {**msgspec.to_builtins(tally), **struck.measured})


async def _sleep(ms: int, situation: Situation) -> None:
    """Sleep for ``ms`` milliseconds, or until the main phase ends."""
    await asyncio.sleep(min(ms / 1000, situation.ends_at - asyncio.get_running_loop().time()))


async def _await_trigger(relay: RaftMessages, rule: RaftRule, situation: Situation) -> RaftSighting:
    """Return the message that triggers a rule. Raise NotApplicable if none comes in time."""
    clock = asyncio.get_running_loop()
    deadline = min(clock.time() + WATCH_S, situation.ends_at)
    while (seen := (await relay.raft_tally(rule)).trigger) is None:
        if clock.time() > deadline:
            raise NotApplicable(f"no store sent a {rule.after}")
        await asyncio.sleep(POLL_S)
    return seen


@contextlib.asynccontextmanager
async def _provoking(plan: FaultParams, situation: Situation, follower: str) -> AsyncIterator[None]:
    """While the block runs, let PD change the region of the plan's key so that the triggering message is sent."""
    orders = asyncio.create_task(_provoke(plan["when"], situation.keys, plan["key"], follower, situation.faults))
    try:
        yield
    finally:
        orders.cancel()
        await asyncio.wait([orders])


async def _provoke(when: str, keys: Sequence[bytes], number: int, follower: str, faults: Faults) -> None:
    """Order the move, the transfer to ``follower``, or the split and merge that leads to the message ``when``."""
    if when in _OF_MOVES:
        await attempt(faults.transfer_region(keys[number]))
    elif when in _OF_TRANSFERS:
        await attempt(cast("Aims", faults).hand_over(keys[number], follower))
    elif when in _OF_BORDERS:
        border = spare_border(keys, number)
        split = await attempt(faults.split_region(border))
        if has_border(split):
            await attempt(faults.merge_region(border))
        if when == "split" and not split.verified:  # an earlier fault had left the border
            await attempt(faults.split_region(border))


class TriggeredHold(_Triggered):
    """The relay only holds the region's traffic, so that a replica learns late of a change."""

    kind = "raft-hold"
    first_percent = 20
    every_ns = 15 * SECOND
    holds_ms = (500, 2_000, 5_000)


class TriggeredHandOver(_Triggered):
    """A follower becomes the leader while its messages are held, so that they arrive in the next term."""

    kind = "raft-hand-over"
    first_percent = 60
    every_ns = 15 * SECOND

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a type of message that followers send, and without which a follower can still take over."""
        when = stream.choice(("read-index", "heartbeat-response"))
        held = {"when": when, "links": ["sender>*"], "messages": [when], "store": "sender"}
        return {**super().draw(stream, topology), **held}

    @contextlib.asynccontextmanager
    async def strike_store(self, store: str, key: bytes, situation: Situation) -> AsyncIterator[Evidence]:
        """Make the store the leader of the region of ``key``, and yield the evidence."""
        yield await attempt(cast("Aims", situation.faults).hand_over(key, store))


class TriggeredKill(_Triggered):
    """A store is killed, and starts again."""

    kind = "raft-kill"
    needs = (RELAY_RAFT, "kill")
    first_percent = 10

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that kills the store."""
        return [Dead(store)]


class TriggeredPartition(_Triggered):
    """A store is cut off from the other stores."""

    kind = "raft-partition"
    needs = (RELAY_RAFT, "partition")
    first_percent = 35
    lasts_ms = (1_000, 5_000)

    def effects(self, store: str, topology: Topology) -> list[Effect]:
        """Return the effect that cuts the links between the store and the other stores."""
        return [Severed(Cut.between([store], topology.stores))]


class TriggeredPowerLoss(_Triggered):
    """A store is killed, loses what it has not synced, and starts again."""

    kind = RAFT_POWER_LOSS
    needs = (RELAY_RAFT, "cut_power")
    first_percent = 60

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that cuts the store's power."""
        return [Dead(store, power_loss=True)]


class TriggeredPause(_Triggered):
    """A store is frozen."""

    kind = "raft-pause"
    needs = (RELAY_RAFT, "pause")
    first_percent = 80
    lasts_ms = (1_000, 5_000)

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return the effect that freezes the store."""
        return [Paused(store)]


TRIGGERED: Final = (
    TriggeredHold(),
    TriggeredHandOver(),
    TriggeredKill(),
    TriggeredPartition(),
    TriggeredPowerLoss(),
    TriggeredPause(),
)
