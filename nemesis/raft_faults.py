"""Raft messages that are lost or late, so that one replica lags or is cut off while its store serves the others."""

import itertools
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, cast

import msgspec

from quorumquake.cluster.api import RELAY_RAFT, Evidence, Faults
from quorumquake.cluster.api.raft import MESSAGE_NAMES, RaftMessages, RaftRule, RegionMembers
from quorumquake.harness.config.option_types import NAMES, choice, whole_number
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import NO_EFFECT
from quorumquake.harness.history.raft_tally import ANY_STORE
from quorumquake.nemesis.effects import Effect, Resource, Stage
from quorumquake.nemesis.fault import Fault, Injection, LastingFault, Parameter
from quorumquake.nemesis.given_targets import complete_key
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ROLES: Final = ("leader", "follower", "second-follower")  # in the region of the fault's key
EVERY_NS: Final = 5 * SECOND
DURATIONS_S: Final = (2, 4, 3, 8)  # in turn; with the settings of --deep, an election begins after 2 to 4 s
DELAYS_MS: Final = (100, 400, 1_500, 4_000)
LONGEST_MS: Final = 60_000


class _Disturbance(NamedTuple):
    """One way to disturb Raft messages that a schedule can draw."""

    links: tuple[str, ...]
    actions: tuple[str, ...]
    messages: tuple[str, ...] = ()
    percent: int = 100


_DRAWN: Final = (
    _Disturbance(("leader>follower",), ("delay", "hold"), ("append", "snapshot")),  # it lags, but knows its leader
    _Disturbance(("leader>second-follower",), ("hold", "lose"), ("append",)),  # five replicas survive two that lag
    _Disturbance(("leader>follower",), ("delay", "hold", "lose")),
    _Disturbance(("*>follower", "follower>*"), ("hold", "lose")),  # it may be removed or merged meanwhile
    _Disturbance(("*>leader", "leader>*"), ("hold", "lose")),  # it is deposed while its store serves
    _Disturbance(("*>leader",), ("delay", "hold")),
    _Disturbance(("*>*",), ("delay", "hold"), percent=3),  # stragglers, which arrive in a changed region
    _Disturbance(("*>*",), ("hold",), ("read-index", "read-index-response", "pre-vote", "vote", "heartbeat"), 10),
    _Disturbance(("*>*",), ("delay", "hold"), ("check-leader", "snapshot"), 50),
    *[_Disturbance(("*>{store}",), ("hold", "lose"), ("append",))] * 3,  # all its followers lag; clients hardly wait
)


def ends_of(links: Sequence[str]) -> list[tuple[str, str]]:
    """Return sender and receiver of each link, which is written as ``SENDER>RECEIVER``. Raises UsageError."""
    if not links or any(link.count(">") != 1 for link in links):
        raise UsageError('links needs a sender and a receiver for each link, such as links = ["kv1>kv2", "*>kv3"]')
    return [(sender.strip(), receiver.strip()) for sender, receiver in (link.split(">") for link in links)]


def members_at(plan: FaultParams, situation: Situation) -> RegionMembers:
    """Return the stores of the region of a plan's key. Raise NotApplicable without a leader and two followers."""
    if not situation.keys:
        raise NotApplicable("the workload has no keys")
    return members_of(situation.keys[plan["key"]], situation)


def members_of(key: bytes, situation: Situation) -> RegionMembers:
    """Return the stores of the region of ``key``. Raise NotApplicable without a leader and two followers."""
    members = cast("RaftMessages", situation.faults).members_of(key)
    if members is None or len(members.followers) < 2:
        raise NotApplicable("the region does not have a leader and two followers just now")
    return members


class Relayed(Effect, frozen=True):
    """The relay between the stores loses or holds Raft messages."""

    stage = Stage.LINKS
    rule: RaftRule

    @property
    def resource(self) -> Resource:
        """The rule itself. The relay handles rules that overlap."""
        return ("raft", str(self.rule.id))

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Give the relay the rule, or remove it. If no message has matched it, the fault counts as without effect."""
        relay = cast("RaftMessages", faults)
        if on:
            await relay.add_raft_rule(self.rule)
            links = list(map(">".join, self.rule.links))
            return Evidence(verified=True, measured={"region": self.rule.region or "all", "links": links})
        done = msgspec.to_builtins(await relay.remove_raft_rule(self.rule))
        return Evidence(verified=True, measured=done or {NO_EFFECT: "no store sent such a message"})


class RaftFault(Fault):
    """The base of the faults that need the relay between the stores."""

    needs = (RELAY_RAFT,)
    needs_roles = (TIKV,)
    in_all = False

    def why_impossible(self, topology: Topology) -> str:
        """Return why the cluster cannot have the fault, such as a lack of replication; empty if it can."""
        if reason := super().why_impossible(topology):
            return reason
        if len(topology.stores) < len(ROLES):
            return "it needs three stores"
        return "it needs three replicas" if topology.replicas < len(ROLES) else ""

    def why_idle(self, plan: FaultParams, topology: Topology) -> str:  # noqa: ARG002
        """Return a reason if the fault has links, but none with two ends."""
        if "links" in plan and all(sender == receiver != ANY_STORE for sender, receiver in ends_of(plan["links"])):
            return "a store sends itself no messages, so give links two different ends"
        return ""

    def with_links(self, given: Mapping[str, Any], topology: Topology, roles: Sequence[str]) -> FaultParams:
        """Return a scenario's checked parameters. The ends of its links may be stores or ``roles``."""
        plan = self.with_parameters(given, topology, {})
        require_names("store", itertools.chain(*ends_of(plan["links"])), (*topology.stores, *roles, ANY_STORE))
        require_names("Raft message", plan.get("messages", ()), MESSAGE_NAMES)
        return {name: list(value) if isinstance(value, tuple) else value for name, value in plan.items()}


class DisturbedMessages(RaftFault, LastingFault):
    """The relay loses, delays or holds some Raft messages of one region, or of all regions."""

    kind = "raft-messages"
    wording = ("fault of Raft messages", "faults of Raft messages")
    follows_tick = True
    percent_beside_all = 40
    real_ms = 200
    parameters = (
        Parameter("action", choice("lose", "hold", "delay"), default="lose"),
        Parameter("links", NAMES, default=("leader>follower",)),
        Parameter("messages", NAMES),
        Parameter("percent", whole_number(1, 100), default=100),
        Parameter("delay_ms", whole_number(1, LONGEST_MS)),
    )

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:
        """Return ``(start, duration)`` in ns for a fault every ``EVERY_NS``, beside all other faults."""
        starts = range(min(SECOND, limit_ns // 4), limit_ns - min(2 * SECOND, limit_ns // 2), EVERY_NS)
        durations = (seconds * SECOND for seconds in itertools.cycle(DURATIONS_S))
        return [(start, min(next(durations), (limit_ns - start) // 2)) for start in starts]

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the links, the messages and what happens to them; and a key, if the links name roles in its region."""
        drawn = stream.choice([each for each in _DRAWN if topology.keys or not _has_roles(each.links)])
        plan: dict[str, Any] = {"key": stream.below(topology.keys)} if _has_roles(drawn.links) else {}
        store = stream.choice(topology.stores)
        plan |= {"action": stream.choice(drawn.actions), "links": [link.format(store=store) for link in drawn.links]}
        if drawn.messages:
            plan["messages"] = list(drawn.messages)
        plan["percent"] = drawn.percent
        if plan["action"] == "delay":
            plan["delay_ms"] = topology.scaled(stream.choice(DELAYS_MS))
        return plan

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Without a key and without roles, it applies to all regions."""
        plan = self.with_links(given, topology, ROLES)
        if (plan["action"] == "delay") != ("delay_ms" in plan):
            raise UsageError('action = "delay" and delay_ms need each other')
        return {"key": complete_key(given, topology), **plan} if "key" in given or _has_roles(plan["links"]) else plan

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the relay's rule, with the region of the plan's key, and with the stores that have its roles now."""
        region = 0
        stores: dict[str, str] = {}
        if "key" in plan:
            members = members_at(plan, situation)
            region = members.region
            stores = dict(zip(ROLES, (members.leader, *members.followers), strict=False))
        links = [(stores.get(source, source), stores.get(target, target)) for source, target in ends_of(plan["links"])]
        rule = RaftRule(
            plan["id"],
            plan["action"],
            tuple(links),
            region=region,
            messages=tuple(plan.get("messages", ())),
            percent=plan["percent"],
            delay_ms=plan.get("delay_ms", 0),
        )
        return Injection(sorted(set(itertools.chain(*links)) - {ANY_STORE}), [Relayed(rule)])


def _has_roles(links: Sequence[str]) -> bool:
    return any(end in ROLES for ends in ends_of(links) for end in ends)
