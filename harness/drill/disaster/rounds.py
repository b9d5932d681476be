"""Rounds with a disaster. Each draws the load, and the steps that lead to its moment.

A round also draws the disaster and the tick, and always has ``--short-timers``.
"""

import dataclasses
from collections.abc import Iterator, Sequence
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sort import Offer, Turn, leaves_load_open
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.records.drill.disasters import DISASTERS, LINKS, REGION_CHANGES, SYNC, Disaster
from quorumquake.harness.run.plan import Plan, spec_of
from quorumquake.workloads.payments import Payments

# Their timing matters most; the others weigh 1.
_WEIGHTS: Final = frozendict({"first-site-lost": 4, "majority-lost": 2})
_PAYMENTS: Final = (3, 5, 20, 40)  # with fewer, a round that pauses its payments has too few for a verdict
_TICKS_MS: Final = (200, 500, 1000)
_COMMITS: Final = ("two-phase", "mixed")
_STORES: Final = (3, 4, 5)  # with more than three, some regions lose all their replicas
_MOST_STEPS: Final = 6
_SHORT_S: Final = (0, 1, 3, 8)
_STATE_S: Final = 30  # with short timers, PD reaches a state by then, unless the link prevents it
_BASELINE_S: Final = 10
# For a state of PD, the states of the link that lead out of it, and the states that follow.
_WAYS_OUT: Final = frozendict({
    SYNC: (("cut",), ("async_wait", "async", "async")),
    "async_wait": (("cut",), ("async",)),
    "async": (("up", "lag"), ("sync_recover", SYNC)),
    "sync_recover": (("up", "lag"), (SYNC,)),
})


class Disasters(DeepRun):
    """A drill of one disaster with short timers. It is no deep run: TiKV keeps its limits for the Raft log."""

    name = title = "disasters"
    rank = 8
    shortest_s = 120

    def spec(self, order: RoundOrder) -> RunSpec:
        """Make the spec of the drill."""
        recipe, disaster = order.recipe, DISASTERS[order.recipe.theme]
        given = {name: value for name, value in order.without_rules().given.items() if name != "known"}
        options = {**recipe.options, **given, "cluster": NEW_IN_DOCKER, "seed": recipe.seed, "drill": (recipe.theme,)}
        options |= {"short-timers": True, "two-sites": disaster.needs_sites and not given.get("topology")}
        options |= {"failure-time": _BASELINE_S} if disaster.is_final else {}
        spec = spec_of(Payments.name, read_options(options, RUN | SERVERS), {})
        return dataclasses.replace(spec, accepted=order.accepted)

    def length_s(self, order: RoundOrder) -> float:
        """Return an estimate, because the recovery decides."""
        del order
        return self.shortest_s

    def offer(self, sample: RoundOrder, plan: Plan, nemeses: Sequence[str]) -> Offer:
        """Offer the disasters that can be planned here. With ``explore payments``, at least one must be possible."""
        del plan, nemeses
        is_asked_for = sample.recipe.workload == Payments.name
        if not is_asked_for and not leaves_load_open(sample.given):
            return Offer()
        orders = {name: replace(sample, recipe=Recipe(Payments.name, 0, theme=name)) for name in DISASTERS}
        reasons = {name: self.why_not_planned(order) for name, order in orders.items()}
        themes = tuple(name for name, reason in reasons.items() if not reason)
        lacking = [name for name in DISASTERS if name not in themes]
        if is_asked_for and not themes:
            raise UsageError(f"a search of {Payments.name} draws disasters, and {reasons[lacking[-1]]}")
        which = "a disaster" if not themes else ", ".join(lacking)
        return Offer(themes, (f"no round has {which}: {reasons[lacking[0]]}",) if lacking else ())

    def is_only_sort(self, turn: Turn) -> bool:
        """Take every round of ``explore payments``."""
        return turn.tally.workload == Payments.name and bool(turn.themes)

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has chosen the load."""
        return bool(turn.themes) and turn.may_choose_load

    def draw(self, turn: Turn) -> Recipe:
        """Draw the disaster, its load and its prelude."""
        stream = turn.stream
        name = stream.choice([name for name in turn.themes for _ in range(_WEIGHTS.get(name, 1))])
        disaster = DISASTERS[name]
        options: dict[str, Any] = {
            "payments": stream.choice(_PAYMENTS),
            "tick-ms": stream.choice(_TICKS_MS),
            "commit": stream.choice(_COMMITS),
            "prelude": ",".join(draw_prelude(stream, disaster)),
        }
        if "link-down" in disaster.options:
            options["link-down"] = f"{stream.choice(_SHORT_S[1:])}s"
        if not disaster.needs_sites and turn.given.keys().isdisjoint((
            "topology",
            "replicas",
            "pd-config",
            "placement-rules",
        )):
            options["kv"] = stream.choice(_STORES)
        drawn = {option: value for option, value in options.items() if option not in turn.given}
        return Recipe(Payments.name, stream.below(2**32), (), drawn, theme=name)


def draw_prelude(stream: Stream, disaster: Disaster) -> Iterator[str]:
    """Draw a walk through PD's states, among changes of the link and of regions, and times without payments."""
    if disaster.hits == "first site" and stream.chance(1, 2):
        yield "ahead:6s"
    state = SYNC
    for _ in range(stream.between(1, _MOST_STEPS)):
        if disaster.needs_sites and stream.chance(1, 2):
            links, states = _WAYS_OUT[state]
            link, state = stream.choice(links), stream.choice(states)
            yield f"{link}:{state}:{_STATE_S}s"
            if state == "async":  # so that payments succeed without the second site
                yield f"{link}:{stream.choice(_SHORT_S[1:])}s"
        elif (action := stream.choice((*LINKS, *REGION_CHANGES, "rest"))) == "rest":
            yield action
        else:
            yield f"{action}:{stream.choice(_SHORT_S)}s"
