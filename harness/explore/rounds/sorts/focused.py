"""Focused rounds, which repeat one kind of Raft fault under a load that can see its harm.

Such a fault is a sequence of several steps. In a round with many kinds, the other faults mostly interrupt the
sequence, and all clients wait for some blocked region at the moment that matters.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from quorumquake.cluster.tikv.settings.varied import LOG_LIMIT, LONG_LOG, SHORT_LOG
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.explore.rounds.choices import (
    Choices,
    beyond_driver,
    draw_seed,
    draw_values,
    open_options,
    too_new_modes,
)
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.ruled_out import WITH_SETTINGS
from quorumquake.harness.explore.rounds.sort import Turn
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.run.fault_planning import topology_of
from quorumquake.harness.run.plan import Plan
from quorumquake.nemesis.registry import FAULTS, NEMESES, RAFT
from quorumquake.nemesis.schedule import Schedule

# An operation on a register needs only one region, and the spare clients go on while others wait for that region.
_WORKLOAD: Final = "register"
_WORKLOAD_OPTIONS: Final = {"keys": 12, "read_share": 50}
_LOAD: Final[Choices] = frozendict({
    "concurrency": (40,),
    "rate": (60,),
    "pd": (1,),
    "replicas": (3,),
    "tick-ms": (200,),
    "value-size": ("none",),
    "change-feed": (False,),
})


class Focus(msgspec.Struct, frozen=True):
    """How a round repeats one kind of fault.

    Attributes:
        every_s: the time from one fault to the next.
        options: the choices of options that replace the usual choices.
        nemeses: the nemeses of the round.
        needs: further nemeses that the Docker engine must support, because the fault uses their mechanisms.
        settings: values that ``--vary-settings`` must draw for the stores.
    """

    every_s: int
    options: Choices = {}
    nemeses: tuple[str, ...] = (RAFT,)
    needs: tuple[str, ...] = ()
    settings: Mapping[str, Any] = frozendict()


# By the kind of the repeated fault, which is the theme of the round.
FOCUSES: Final = frozendict({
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
})


class Focused(DeepRun):
    """A round that repeats one kind of Raft fault. The kinds take turns."""

    name = "focused"
    rank = 4
    title = "repeated Raft faults"
    ruled_out_by = (*WITH_SETTINGS, "pd", "kv", "replicas", "tick-ms")  # the faults need their own tick and replicas
    theme_phrase = "(only {})"

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has chosen the load."""
        return turn.may_choose_load and bool(_possible_kinds(turn))

    def draw(self, turn: Turn) -> Recipe:
        """Draw a round for the next kind of fault."""
        kinds = _possible_kinds(turn)
        kind = kinds[(turn.tally.seed + turn.drawn) % len(kinds)]
        focus = FOCUSES[kind]
        lacking = beyond_driver(turn.given)
        choices = {**open_options(_WORKLOAD, turn.given, lacking), **_LOAD, **focus.options}
        del choices["staleness"]
        options = draw_values(turn.stream, choices, {})
        seed = draw_seed(turn.stream, focus.settings)
        return Recipe(_WORKLOAD, seed, focus.nemeses, options, _WORKLOAD_OPTIONS, theme=kind)

    def theme_faults(self, theme: str, plan: Plan) -> tuple[PlannedFault, ...]:
        """Replace all Raft faults of the plan by faults of one kind, at regular times."""
        spec = plan.spec
        topology = topology_of(spec, plan.cluster, plan.workload, plan.selection)
        stream = Streams(spec.seed)("focus")
        every_ns = FOCUSES[theme].every_s * SECOND
        starts = range(min(2 * SECOND, spec.time_limit_ns // 4), spec.time_limit_ns, every_ns)
        repeated = [PlannedFault(0, theme, start, 0, FAULTS[theme].draw(stream, topology)) for start in starts]
        others = [fault for fault in plan.schedule.faults if fault.kind not in NEMESES[RAFT].kinds]
        return Schedule.of(repeated + others, spec.time_limit_ns).faults


def _possible_kinds(turn: Turn) -> list[str]:
    """Return the kinds of faults that a round can repeat, with the release of TiKV and the available nemeses."""
    if "safe-ts" in too_new_modes(turn.given):
        return []
    lacking = set(beyond_driver(turn.given))
    return [
        kind
        for kind, focus in FOCUSES.items()
        if {*focus.nemeses, *focus.needs} <= set(turn.nemeses)
        and lacking.isdisjoint(focus.options.get("read-from", ()))
    ]
