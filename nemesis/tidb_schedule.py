"""Draws the faults of TiDB servers, which come beside those of PD and the stores.

TiDB is no quorum and has no data, so few kinds of faults mean something there. If these took turns with the faults
below TiDB, a short run would miss one layer or the other. So a seed has the same faults there with and without TiDB.
"""

import itertools
from collections.abc import Collection, Iterator
from typing import Final, cast

from msgspec.structs import replace

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import TIDB, Topology
from quorumquake.nemesis.targets import FaultParams

# In the order of their turns. The skew finds all processes running, and the kill may leave no DDL owner for a while.
KINDS: Final = ("clock-skew", "partition", "kill", "pause", "network", "delay", "stop", "clock-drift")
_TURN_NS: Final = 16 * SECOND
_SHAPES: Final[tuple[FaultParams, ...]] = (
    {"shape": "alone"},
    {"shape": "alone"},
    {"shape": "from-stores"},  # it still gets timestamps, and keeps its leases
    {"shape": "one-way", "lost": "in"},  # its commits are unknown
)


def draw_tidb_faults(
    kinds: Collection[str], topology: Topology, streams: Streams, *, interval_ns: int, until_ns: int
) -> Iterator[PlannedFault]:
    """Yield faults of one TiDB at a time. Each of the ``kinds`` that suits TiDB has a turn before ``until_ns``."""
    own = [kind for kind in KINDS if kind in kinds]
    turn_ns = min(max(_TURN_NS, interval_ns), until_ns // (len(own) + 1))
    for number, kind in enumerate(itertools.islice(itertools.cycle(own), until_ns // max(turn_ns, 1))):
        stream = streams("fault", TIDB, number)
        plan = _draw_plan(kind, stream, topology)
        duration = min(cast("LastingFault", FAULTS[kind]).draw_duration_ns(stream, plan), turn_ns // 2)
        yield PlannedFault(0, kind, number * turn_ns + stream.between(turn_ns // 4, turn_ns * 2 // 5), duration, plan)


def _draw_plan(kind: str, stream: Stream, topology: Topology) -> FaultParams:
    """Draw the parameters as for any server, but aim at one TiDB."""
    target = {"on": stream.choice(("one", "ddl-owner")), "nodes": [stream.choice(topology.tidbs)]}
    if kind == "partition":
        return stream.choice(_SHAPES) | target
    fault = FAULTS[kind]
    usual = fault.draw(stream, replace(topology, pds=()))  # the clock of PD may go only a little ahead
    of_one = {each.name: usual[each.name][:1] for each in fault.parameters if each.each_node}
    return {name: value for name, value in usual.items() if name != "key"} | target | of_one
