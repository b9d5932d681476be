"""Single threads of a store fall behind the others. A scheduler may do that to any thread, at any instruction."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.inside_stores import SLOW_THREADS, Threads
from quorumquake.harness.config.option_types import NAMES, choice, whole_number
from quorumquake.harness.core.errors import require_names
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.effects import Effect, NodeEffect, Stage
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault, require_single_hold
from quorumquake.nemesis.targets import FaultParams

# How the names of the threads begin. Each request passes some of the first group.
_OF_REQUESTS: Final = frozendict({
    "grpc": "grpc-server",
    "scheduler": "sched",
    "reads": "unified-read",
    "raft": "raftstore|rs-",
    "apply": "apply",
})
_OTHERS: Final = frozendict({
    "log-writer": "store-writer",
    "snapshots": "region-worker|snap-",
    "resolved-ts": "resolved-ts|advanced-ts|rts-scan|check-leader",
    "feed": "cdc",
    "pd": "pd-worker|tso",
    "lock-waits": "waiter-manager|deadlock",
    "gc": "gc-",
    "rocksdb": "rocksdb",
})
POOLS: Final = _OF_REQUESTS | _OTHERS
# Most of a store's checks exist because it applies entries later than it commits them.
_DRAWN: Final = ((*_OF_REQUESTS, "apply", "apply"), tuple(_OTHERS))
STALL_MS: Final = (50, 200, 1_000, 1_000, 3_000)  # a long one has room for a transaction and a change of leader


class Lagging(NodeEffect, frozen=True):
    """Threads of the node stand still in turn; see ``Threads.slow_threads``."""

    acts_on = "threads"
    stage = Stage.INSIDE_SERVERS
    makes_node = "weak"
    has_own_lock = True  # the stalls follow a server that restarts
    pools: tuple[str, ...]
    stall_ms: int
    stalls: str = "uniform"

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Stall the pools of all effects in force, in the way of the newest one."""
        del before
        in_force = [each for each in after if isinstance(each, Lagging)]
        pools = [pool for each in in_force for pool in each.pools]
        newest = in_force[-1] if in_force else self
        return await cast("Threads", faults).slow_threads(self.node, pools, newest.stall_ms, newest.stalls)


class SlowThreads(StoreFault):
    """Threads of some pools stand still in turn, while the rest of their store goes on."""

    kind = "slow-threads"
    wording = ("period of slow threads", "periods of slow threads")
    needs = (SLOW_THREADS,)
    aims_at = (("stores", 2), ("region-leader", 1), ("one", 1))
    parameters = (
        Parameter("pools", NAMES),
        Parameter("stall_ms", whole_number(10, 5_000), STALL_MS[1]),
        Parameter("stalls", choice("uniform", "logarithmic", "hold")),
    )
    lengths = (0, 90, 10)  # with few long ones, many pools get a turn

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target stores, a pool that serves requests, another pool, and the longest stall."""
        pools = [stream.choice(group) for group in _DRAWN]
        return {**super().draw(stream, topology), "pools": pools, "stall_ms": stream.choice(STALL_MS)}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Without ``pools``, it has all."""
        plan = require_single_hold(super().complete(given, topology))
        require_names("pool of threads", plan.get("pools", ()), POOLS)
        return {**plan, "pools": list(plan.get("pools") or POOLS)}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target store that runs."""
        targets = self.running_stores(plan, situation)
        stalls = plan.get("stalls", "uniform")
        pools = tuple(POOLS[name] for name in plan["pools"])
        return Injection(targets, [Lagging(node, pools, plan["stall_ms"], stalls) for node in targets])
