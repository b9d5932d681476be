"""Focused rounds, which repeat one kind of Raft fault under a load that can see its harm.

Such a fault is a sequence of several steps. In a round with many kinds, the others mostly break it off, and all clients
wait for some blocked region at the moment that matters.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.tikv.varied_settings import LOG_LIMIT, LONG_LOG, SHORT_LOG, draw_settings
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.run.fault_planning import topology_of
from quorumquake.harness.run.plan import Plan
from quorumquake.nemesis.registry import FAULTS, NEMESES, RAFT
from quorumquake.nemesis.schedule import Schedule

Choices = Mapping[str, Sequence[Any]]  # the values of each option; a repeated value is drawn more often

# An operation on a register needs only one region, and the spare clients go on while others wait for that region.
WORKLOAD: Final = "register"
WORKLOAD_OPTIONS: Final = {"keys": 12, "read_share": 50}
LOAD: Final[Choices] = {
    "concurrency": (40,),
    "rate": (60,),
    "pd": (1,),
    "replicas": (3,),
    "tick-ms": (200,),
    "value-size": ("none",),
    "change-feed": (False,),
}


class Focus(msgspec.Struct, frozen=True):
    """How a round repeats one kind of fault.

    Attributes:
        every_s: the time from one fault to the next.
        options: the choices that replace the usual ones.
        nemeses: the nemeses of the round.
        needs: further nemeses that the Docker engine must support, since the fault uses their means.
        settings: values that ``--vary-settings`` must draw for the stores.
    """

    every_s: int
    options: Choices = {}
    nemeses: tuple[str, ...] = (RAFT,)
    needs: tuple[str, ...] = ()
    settings: Mapping[str, Any] = {}


def draw_seed(stream: Stream, settings: Mapping[str, Any]) -> int:
    """Draw a seed for a round's run that gives the stores these settings."""
    while True:
        seed = stream.below(2**32)
        if settings.items() <= draw_settings(seed, {}, varies_log=True, has_outages=True).items():
            return seed


FOCUSES: Final = {
    "raft-hand-over": Focus(5, {"read-from": ("follower",)}),
    "raft-slow-disk": Focus(
        12,
        {"read-from": ("safe-ts",), "locks": ("optimistic",), "commit": ("one-phase", "one-phase", "async")},
        needs=("disk-slow",),
        settings={LOG_LIMIT: SHORT_LOG},
    ),
    # With these settings, a leader goes on proposing while its disk stalls, and later catches up by the log.
    "raft-power-loss": Focus(
        12,
        {"rate": (30,)},
        needs=("store-power-loss",),
        settings={"raftstore.store-io-pool-size": 1, "raftstore.cmd-batch": False, LOG_LIMIT: LONG_LOG},
    ),
    # `requests` sends reads to a former leader. There the memory locks of other commits would block them.
    # A follower that hibernates does not notice that it is cut off, so it would ask for no votes.
    "raft-restart": Focus(
        30,
        {"tick-ms": (1000,), "read-from": ("leader",), "commit": ("two-phase",)},
        ("requests", RAFT),
        settings={"raftstore.hibernate-regions": False},
    ),
    "raft-kill": Focus(6),
}


def focused_spec(plan: Plan, kind: str) -> RunSpec:
    """Return the spec of a planned run, with faults of this kind in place of all its Raft faults."""
    spec = plan.spec
    topology = topology_of(spec, plan.cluster, plan.workload, plan.selection)
    stream = Streams(spec.seed)("focus")
    every_ns = FOCUSES[kind].every_s * SECOND
    starts = range(min(2 * SECOND, spec.time_limit_ns // 4), spec.time_limit_ns, every_ns)
    repeated = [PlannedFault(0, kind, start, 0, FAULTS[kind].draw(stream, topology)) for start in starts]
    others = [fault for fault in plan.schedule.faults if fault.kind not in NEMESES[RAFT].kinds]
    return dataclasses.replace(spec, faults=Schedule.of(repeated + others, spec.time_limit_ns).faults)
