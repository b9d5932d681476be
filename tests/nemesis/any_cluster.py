"""Runs the nemesis against any cluster, without a workload."""

from collections.abc import Sequence

from quorumquake.cluster.api import Cluster
from quorumquake.harness.core.generators import phases, time_limit
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND, Since
from quorumquake.harness.history.run_folder import Journal
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.registry import select
from quorumquake.nemesis.schedule import Schedule, draw_schedule
from quorumquake.nemesis.situation import Topology

ZONES = {"a": ("pd1", "kv1", "kv4"), "b": ("pd2", "kv2", "kv5"), "c": ("pd3", "kv3")}  # for the usual nodes


def draw_for(cluster: Cluster, names: Sequence[str], seed: int, limit_s: int, interval_s: int = 3) -> Schedule:
    """Draw the schedule that ``--nemesis NAMES`` gives on this cluster."""
    selection = select(names, cluster.capabilities(), cluster.nodes)
    topology = Topology.of(cluster.nodes, (), (), selection.aspects)
    times = {"interval_ns": interval_s * SECOND, "limit_ns": limit_s * SECOND}
    return draw_schedule(selection.kinds, topology, Streams(seed), **times)


async def run_schedule(cluster: Cluster, schedule: Schedule, journal: Journal | None = None) -> list[Op]:
    """Carry out the schedule and heal; return the completions, whose values have ``targets`` and ``evidence``.

    The cluster must be started. Only its ``nodes``, ``faults``, ``clock`` and ``deterministic`` are used.
    """
    nemesis = NemesisClient(cluster, schedule, (), (), journal)
    history: list[Op] = []
    try:
        await interpret(
            clock=Since(cluster.clock),
            generator=phases(time_limit(nemesis.executor(), schedule.limit_ns), nemesis.healing()),
            open_client=lambda _process: None,
            nemesis=nemesis,
            nemesis_threads=nemesis.threads,
            concurrency=0,
            record=lambda op: history.append(op) or op,
            streams=Streams(0),
            deadline_ns=SECOND,
        )
    finally:
        await nemesis.close()
    return [op for op in history if "evidence" in op.value]
