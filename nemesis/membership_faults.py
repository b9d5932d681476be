"""Faults that replace servers: all nodes restart one after another, and a store joins and leaves again."""

import asyncio
from collections.abc import Mapping
from typing import Any, Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.leader_moves import EVICT_S, RETURN_S, LeaderMoves
from quorumquake.harness.config.option_types import FLAG
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.nemesis.effects import NodeEffect, Stage
from quorumquake.nemesis.fault import LONG_MS, Injection, InstantFault, LastingFault, Parameter
from quorumquake.nemesis.found_targets import find_available_targets
from quorumquake.nemesis.given_targets import complete_targets
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

NODE_MS: Final = 8_000  # the usual time for the restart of one node
NODE_S: Final = 13.0  # the longest time, including the wait for stable leaders; TiKV may take 40 s of 65 s to stop
LEADERS_S: Final = 5.0  # the longest wait for stable leaders
# Leaders count as stable after this time without a change. For stores it is longer: PD still names a leader that has
# gone, and its region takes some 10 s to elect another one.
STABLE_S: Final = 2.0
PD_STABLE_S: Final = 0.4
POLL_S: Final = 0.2


class RollingRestart(InstantFault):
    """Nodes restart one after another, all if there is time. Each must serve again before the next one stops.

    With ``move_leaders``, PD's leader first resigns, and a store first loses its leaders.
    """

    kind = "rolling-restart"
    wording = ("rolling restart", "rolling restarts")
    needs = ("stop",)
    needs_majority = True
    exclusive = True
    real_ms = 40_000  # for one node
    recovery_ms = (4_000, 8_000)
    parameters = (Parameter("move_leaders", FLAG),)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the order in which the nodes restart."""
        return {"on": "all", "nodes": stream.shuffle(topology.servers)}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's targets. If it names none, all nodes restart."""
        plan = self.with_parameters(given, topology, complete_targets({"on": "all", **given}, topology))
        if plan.get("move_leaders") and not topology.pds:
            raise UsageError("move_leaders needs a cluster with PD, which moves the leaders")
        return plan

    def target_roles(self, topology: Topology) -> list[str]:
        """Return all roles."""
        return list(topology.roles)

    def exclusive_ms(self, topology: Topology) -> int:
        """Return the usual time for restarting all nodes, in which the schedule plans no other fault."""
        return NODE_MS * len(topology.servers)

    def timeout_s(self, topology: Topology) -> float:
        """Return the time limit for restarting all nodes."""
        return NODE_S * len(topology.servers)

    def waits_s(self, plan: FaultParams) -> float:
        """Return the longest time for leaders to leave and to return."""
        return (EVICT_S + RETURN_S) * len(plan["nodes"]) if plan.get("move_leaders") else 0.0

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Restart the plan's nodes one by one; return the restarted nodes and the evidence.

        A drawn fault skips nodes that are down, and stops when one more would not be up by the end of the phase. A
        written one needs all its nodes, and is not verified if the phase ends before the turn of one.
        """
        is_drawn = situation.takes_substitutes
        if is_drawn and situation.down.keys() >= set(plan["nodes"]):
            raise NotApplicable("every node is down already")
        nodes = find_available_targets(plan, situation, situation.down)
        clock = asyncio.get_running_loop()
        slowest_s: dict[tuple[str, ...], float] = {}  # of the nodes restarted so far, for each role
        restarted: dict[str, Evidence] = {}
        for node in nodes:
            began = clock.time()
            peers = situation.topology.peers(node)
            if restarted and began + is_drawn * slowest_s.get(peers, self.real_ms / 1000) > situation.ends_at:
                break
            restarted[node] = await _restart(situation, node, moves_leaders=plan.get("move_leaders", False))
            slowest_s[peers] = max(slowest_s.get(peers, 0.0), clock.time() - began)
        measured = {node: evidence.measured for node, evidence in restarted.items()}
        is_whole = is_drawn or len(restarted) == len(nodes)
        return list(restarted), Evidence(is_whole and all(each.verified for each in restarted.values()), measured)


class Evicted(NodeEffect, frozen=True):
    """PD moves all leaders away from a store, and gives it none."""

    acts_on = "leaders"
    stage = Stage.SCHEDULERS

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Begin the eviction, or end it."""
        return await cast("LeaderMoves", faults).evict_leaders(self.node, on=on)


async def _restart_without_leaders(situation: Situation, node: str) -> Evidence:
    """Restart a node as an upgrade does. A store stops even if leaders are left; the evidence has their number."""
    moves = cast("LeaderMoves", situation.faults)
    if node in situation.topology.pds:
        resigned = await moves.resign(node)
        restarted = await situation.restart(node, graceful=True)
        measured = {"resigned": resigned.measured} if resigned.measured else {}
        return Evidence(resigned.verified and restarted.verified, measured | restarted.measured)
    async with situation.under([Evicted(node)]) as evicted:
        if not evicted.verified:
            raise NotApplicable(f"PD does not evict the leaders of {node}")
        measured = {**evicted.measured, "leaders_left": await moves.await_eviction(node)}
        restarted = await situation.restart(node, graceful=True)
    measured["leaders_back"] = await moves.await_leaders(node, measured["leaders_before"])
    return Evidence(restarted.verified, measured | restarted.measured)


async def _restart(situation: Situation, node: str, *, moves_leaders: bool) -> Evidence:
    """Restart a node gracefully, wait for stable leaders, and return the evidence of the restart.

    It is verified even if the leaders stay unstable, because other faults may cause that.
    """
    await situation.faults.look()
    led = len(situation.faults.leaders())
    if node in situation.topology.tidbs:  # it leads nothing
        return await situation.restart(node, graceful=True)
    restart = _restart_without_leaders(situation, node) if moves_leaders else situation.restart(node, graceful=True)
    evidence = await restart
    if not led and not situation.topology.pds:  # this cluster has no leaders to wait for
        return evidence
    stable_s = PD_STABLE_S if node in situation.topology.pds else STABLE_S
    stable_after_s = await _time_until_stable(situation, led, stable_s * situation.timeout_factor)
    return Evidence(evidence.verified, {**evidence.measured, "leaders_at_rest_after_s": stable_after_s})


async def _time_until_stable(situation: Situation, led: int, stable_s: float) -> float | None:
    """Wait until there are at least ``led`` leaders of PD and regions, and none changes for ``stable_s``.

    Returns the seconds until the last change, or None if the leaders do not become stable in time.
    """
    loop = asyncio.get_running_loop()
    begin = since = loop.time()
    before: dict[str, str] | None = None
    while loop.time() - begin < LEADERS_S * situation.timeout_factor:
        await situation.faults.look()
        leaders = dict(situation.faults.leaders())
        if len(leaders) < led or before not in (None, leaders):
            since = loop.time()
        elif loop.time() - since >= stable_s:
            return round(since - begin, 3)
        before = leaders
        await asyncio.sleep(POLL_S * situation.timeout_factor)
    return None


class Joined(NodeEffect, frozen=True):
    """A store joined that was not part of the cluster at the start."""

    acts_on = "membership"
    stage = Stage.MEMBERSHIP
    timeout_s = 240.0  # PD moves every region to a new store, or off one that leaves

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Add the store, or remove it."""
        return await (faults.add_store(self.node) if on else faults.remove_store(self.node))


class StoreReplacement(LastingFault):
    """A store joins and receives regions. At the end PD drains it, and it leaves."""

    kind = "store-replacement"
    wording = ("replaced server", "replaced servers")
    needs = ("add_store",)
    needs_roles = (TIKV,)
    needs_majority = True
    real_ms = 60_000

    def draw_duration_ns(self, stream: Stream, plan: FaultParams) -> int:  # noqa: ARG002
        """Draw a long duration, because PD needs time to move regions."""
        return stream.choice(LONG_MS) * MILLISECOND

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:  # noqa: ARG002
        """Return the effect that adds a store under the first unused name ``kvN``. Ignores ``plan``."""
        used = situation.topology.servers
        name = next(f"kv{i}" for i in range(1, len(used) + 2) if f"kv{i}" not in used)
        return Injection([name], [Joined(name)])
