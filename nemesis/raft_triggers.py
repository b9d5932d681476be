"""The steps of a fault that a Raft message triggers. The kinds of such faults are in ``raft_strikes.py``.

The window between two steps of a merge or an election lasts a millisecond, and a kill takes a hundred. So the relay
holds the region's traffic from the triggering message on, which keeps the window open until the fault is in force.
"""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, ClassVar, Final, NamedTuple, cast

import msgspec

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.faults import Aims
from quorumquake.cluster.api.raft import MESSAGE_NAMES, RaftMessages, RaftRule, RegionMembers
from quorumquake.harness.config.option_types import FLAG, NAMES, choice, whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.raft_tally import RaftSighting
from quorumquake.harness.system.aio import until
from quorumquake.nemesis.churn import attempt, has_border, spare_border
from quorumquake.nemesis.effects import Effect
from quorumquake.nemesis.fault import InstantFault, Parameter
from quorumquake.nemesis.given_targets import complete_key
from quorumquake.nemesis.raft_faults import LONGEST_MS, RaftFault, ends_of, members_at
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ENDS: Final = ("sender", "receiver")  # of the triggering message
POLL_S: Final = 0.01
LAG_S: Final = 9.0  # for a leader to cut its log beyond a follower, at a few writes a second
SIDE_RULES: Final = itertools.count(-1, -1)  # the ids of a fault's further rules; the ids of faults are positive

# The messages that an order to PD brings about. For all others, the fault only waits.
OF_BORDERS: Final = ("split", "prepare-merge", "commit-merge")
_OF_MOVES: Final = ("change-members", "snapshot")
_OF_TRANSFERS: Final = ("transfer-leader", "timeout-now", "transfer-vote", "vote-response")

_DRAWN_LINKS: Final = (
    ("*>receiver",),  # the others go on without the receiver
    ("sender>*",),  # only the sender knows of the change
    ("*>sender",),  # all have the change, and none knows that it is committed
)


class Strike(NamedTuple):
    """A fault whose message has come: its plan, the store to strike, and the watched region as it was before."""

    plan: FaultParams
    store: str
    members: RegionMembers


class Triggered(RaftFault, InstantFault):
    """The base of faults that wait for a Raft message, hold its region's traffic, and strike one of its two stores.

    Attributes:
        first_percent: when the first fault of this kind is due, in percent of ``every_ns``.
        holds_ms: the times from the trigger to the strike, of which the schedule draws one.
        lasts_ms: the times from the release of the messages until the strike is undone, likewise. They suit the
            tick of ``--deep``.
        needs_length: whether the strike does nothing unless it lasts for a while.
        watch_s: how long it waits for the triggering message.
    """

    wording = ("fault at a Raft message", "faults at Raft messages")
    aims_at_key = True
    needs_majority = True
    slows = True
    follows_tick = True
    percent_beside_all = 25
    most_attempts = 2  # each may stall a disk or withhold entries for the whole of ``watch_s``
    real_ms = 4_000
    parameters = (
        Parameter("when", choice(*MESSAGE_NAMES), default="prepare-merge"),
        Parameter("links", NAMES, default=_DRAWN_LINKS[0]),
        Parameter("store", choice(*ENDS), default=ENDS[0]),
        Parameter("hold_ms", whole_number(0, LONGEST_MS), default=0),
        Parameter("for_ms", whole_number(0, LONGEST_MS), default=0),
        Parameter("messages", NAMES),
        Parameter("lagging", FLAG),
    )
    first_percent: ClassVar[int]
    every_ns = 60 * SECOND  # four kinds take a store away, so one of them strikes every 15 s
    holds_ms: ClassVar[tuple[int, ...]] = (0, 50, 500)
    lasts_ms: ClassVar[tuple[int, ...]] = (0,)
    needs_length: ClassVar[bool] = False
    watch_s: ClassVar = 6.0

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:
        """Return ``(start, 0)`` in ns for a fault every ``every_ns``, beside all other faults."""
        first = min(self.every_ns, limit_ns) * self.first_percent // 100
        return [(start, 0) for start in range(first, limit_ns, self.every_ns)]

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a key, the triggering message, the links to hold, the store to strike, and the two times."""
        moves = _OF_MOVES if topology.has_spare_store else ()
        plan = {
            **self.draw_targets(stream, topology),
            "when": stream.choice((*OF_BORDERS, *moves, "vote-response")),
            "links": list(stream.choice(_DRAWN_LINKS)),
            "store": stream.choice(ENDS),
            "hold_ms": stream.choice(self.holds_ms),
            "for_ms": topology.scaled(stream.choice(self.lasts_ms)),
        }
        return {**plan, "lagging": True} if plan["when"] == "snapshot" and stream.chance(1, 2) else plan

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. The ends of its links may be those of the triggering message."""
        if self.needs_length:
            given = {"for_ms": min(topology.scaled(max(self.lasts_ms)), LONGEST_MS), **given}
        return {"key": complete_key(given, topology), **self.with_links(given, topology, ENDS)}

    def timeout_s(self, topology: Topology) -> float:  # noqa: ARG002
        """Return a time limit that covers the longest hold and the longest strike."""
        return LAG_S + self.watch_s + 2 * LONGEST_MS / 1000

    def effects(self, store: str, topology: Topology) -> list[Effect]:  # noqa: ARG002
        """Return what the strike does to a store; by default nothing."""
        return []

    @contextlib.asynccontextmanager
    async def prepared(self, plan: FaultParams, situation: Situation) -> AsyncIterator[RegionMembers]:
        """Keep in force what must precede the triggering message; yield the region to watch, with id 0 for any."""
        members = members_at(plan, situation)
        lags_throughout = plan.get("lagging") and not _lags_for_snapshot(plan)
        async with ruling(_no_entries(members), situation) if lags_throughout else contextlib.nullcontext():
            yield members._replace(region=0) if plan["when"] in OF_BORDERS else members  # a split changes the region

    def strike_store(self, strike: Strike, situation: Situation) -> AbstractAsyncContextManager[Evidence]:
        """Return a context in which the fault is in force on a store, and which has the evidence of that."""
        return situation.under(self.effects(strike.store, situation.topology))

    def store_to_strike(self, plan: FaultParams, seen: RaftSighting, members: RegionMembers) -> str:  # noqa: ARG002
        """Return the sender or the receiver of the triggering message, as the plan says."""
        return seen.sender if plan["store"] == "sender" else seen.receiver

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Bring the triggering message about, hold its region's traffic, strike a store, and release the traffic.

        Return that store and the evidence, which is verified only if all these steps were seen.
        """
        relay = cast("RaftMessages", situation.faults)
        links = tuple(ends_of(plan["links"]))
        messages = tuple(plan.get("messages", ()))
        async with self.prepared(plan, situation) as members:
            rule = RaftRule(plan["id"], "hold", links, members.region, messages=messages, after=plan["when"])
            async with ruling(rule, situation), _provoking(plan, situation, members.followers[0]):
                if _lags_for_snapshot(plan):
                    await _lag(members, rule, situation)
                seen = await _await_trigger(relay, rule, self.watch_s, situation)
                store = self.store_to_strike(plan, seen, members)
                if store in situation.down or store not in situation.topology.stores:
                    raise NotApplicable(f"another fault has stopped {store}, or will remove it")
                await sleep_ms(plan["hold_ms"], situation)
                async with self.strike_store(Strike(plan, store, members), situation) as struck:
                    tally = await relay.remove_raft_rule(rule)
                    await sleep_ms(plan["for_ms"], situation)
        is_whole = struck.verified and bool(tally.held or tally.lost)
        return [store], Evidence(is_whole, {**msgspec.to_builtins(tally), **struck.measured})


@contextlib.asynccontextmanager
async def ruling(rule: RaftRule, situation: Situation) -> AsyncIterator[None]:
    """Keep a rule of the relay in force while the block runs."""
    relay = cast("RaftMessages", situation.faults)
    try:
        await relay.add_raft_rule(rule)
        yield
    finally:
        await relay.remove_raft_rule(rule)


async def sleep_ms(ms: int, situation: Situation) -> None:
    """Sleep for ``ms`` milliseconds, or until the main phase ends."""
    await asyncio.sleep(min(ms / 1000, situation.ends_at - asyncio.get_running_loop().time()))


def _lags_for_snapshot(plan: FaultParams) -> bool:
    return bool(plan.get("lagging")) and plan["when"] == "snapshot"


def _no_entries(members: RegionMembers) -> RaftRule:
    """Return a rule that loses the entries that a region's leader sends to its first follower."""
    return RaftRule(next(SIDE_RULES), "lose", ((members.leader, members.followers[0]),), members.region, ("append",))


async def _lag(members: RegionMembers, rule: RaftRule, situation: Situation) -> None:
    """Withhold entries from the first follower for ``LAG_S``, or until ``rule`` is triggered.

    The loss must end: a leader usually sends a snapshot only after the follower has rejected an entry.
    """
    async with ruling(_no_entries(members), situation):
        with contextlib.suppress(NotApplicable):
            await _await_trigger(cast("RaftMessages", situation.faults), rule, LAG_S, situation)


async def _await_trigger(relay: RaftMessages, rule: RaftRule, watch_s: float, situation: Situation) -> RaftSighting:
    """Return the message that triggers a rule. Raise NotApplicable if none comes in time."""
    limit_s = min(watch_s, situation.ends_at - asyncio.get_running_loop().time())
    tally = await until(lambda: relay.raft_tally(rule), lambda last: last.trigger is not None, limit_s, POLL_S)
    if tally.trigger is None:
        raise NotApplicable(f"no store sent a {rule.after}")
    return tally.trigger


@contextlib.asynccontextmanager
async def _provoking(plan: FaultParams, situation: Situation, follower: str) -> AsyncIterator[None]:
    """While the block runs, let PD change the region of the plan's key so that the triggering message is sent."""
    if _lags_for_snapshot(plan):
        yield
        return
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
    elif when in OF_BORDERS:
        border = spare_border(keys, number)
        split = await attempt(faults.split_region(border))
        if has_border(split):
            await attempt(faults.merge_region(border))
        if when == "split" and not split.verified:  # an earlier fault had left the border
            await attempt(faults.split_region(border))
