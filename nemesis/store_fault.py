"""The base of faults that only a running store can have."""

from collections.abc import Mapping
from typing import Any

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.found_targets import find_available_targets
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams


class StoreFault(LastingFault):
    """A fault within stores. It is not part of ``all``."""

    in_all = False
    needs_roles = (TIKV,)

    def target_roles(self, topology: Topology) -> list[str]:  # noqa: ARG002
        """Return the role of stores."""
        return [TIKV]

    def draw_targets(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target stores. The aim ``one`` is a random store."""
        plan = super().draw_targets(stream, topology)
        return {**plan, "nodes": [stream.choice(topology.stores)]} if plan["on"] == "one" else plan

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Raise UsageError unless its nodes have ``target_roles``."""
        plan = super().complete(given, topology)
        allowed = [node for role in self.target_roles(topology) for node in topology.roles.get(role, ())]
        if others := [node for node in plan["nodes"] if node not in allowed]:
            raise UsageError(f"only stores have this fault, and {others[0]} is none")
        return plan

    def running_stores(self, plan: FaultParams, situation: Situation) -> list[str]:
        """Return the running targets, as ``find_available_targets`` does, but only stores. Raises NotApplicable."""
        running = find_available_targets(plan, situation, situation.down)
        if not (targets := [node for node in running if node in situation.topology.stores]):
            raise NotApplicable("every store is down already")
        return targets


def require_single_hold(plan: FaultParams) -> FaultParams:
    """Return the plan. Raise a UsageError if it holds the threads of several stores."""
    if plan.get("stalls") == "hold" and len(plan["nodes"]) > 1:
        raise UsageError("a hold stops the threads of one store at a time: name only one")
    return plan
