"""Rounds of the workload ``storm``, in which many small ranges split, merge and move under their own faults."""

from collections.abc import Sequence
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api.raft import QUICK_TICK_MS
from quorumquake.harness.core.op import STORM
from quorumquake.harness.explore.rounds.choices import SMALL_LIMITS, OpenChoices, beyond_driver
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.ruled_out import WITH_SETTINGS, WITH_SQL
from quorumquake.harness.explore.rounds.sort import Offer, Turn, leaves_load_open
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.run.plan import Plan, plan_run

_THEME: Final = "drawn programs"
_REPLICAS: Final = (3, 5)  # in turn; three are faster, but only five commit while two of them lag
# The programs need the cores.
_LIGHT: Final = frozendict({"tick-ms": QUICK_TICK_MS, "value-size": "none", "change-feed": False})
_DEADLY: Final = ("kill", "store-power-loss")  # a round has one of them
_HOLDING: Final = ("slow-threads", "failpoints")


class Storms(DeepRun):
    """A storm with drawn settings of the stores, and drawn ways to lock, to commit and to read."""

    name = STORM
    rank = 3
    title = "storms"
    ruled_out_by = WITH_SQL
    theme_phrase = ""
    shortest_s = 90  # its programs take long to reach the states in which bugs show
    overhead_s = 50  # its last programs and its probes follow the time limit

    def offer(self, sample: RoundOrder, plan: Plan, nemeses: Sequence[str]) -> Offer:
        """Offer storms if one can be planned here. If the user has asked for storms, raise the error instead."""
        del plan
        named = tuple(nemeses) if "nemesis" in sample.given else ()
        order = replace(sample, recipe=Recipe(STORM, 0, named))
        if sample.recipe.workload == STORM:
            plan_run(self.spec(order))
            return Offer((_THEME,))
        if not leaves_load_open(sample.given):
            return Offer()
        reason = self._why_not(order)
        return Offer(notes=(f"no round is a storm: {reason}",)) if reason else Offer((_THEME,))

    def _why_not(self, order: RoundOrder) -> str:
        if own := [name for name in (*WITH_SETTINGS, SMALL_LIMITS) if name in order.given]:
            return f"its settings would replace those of --{own[0]}"
        return self.why_not_planned(order)

    def is_only_sort(self, turn: Turn) -> bool:
        """Take every round of ``explore storm``."""
        return turn.tally.workload == STORM

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has chosen the load."""
        return bool(turn.themes) and turn.may_choose_load

    def draw(self, turn: Turn) -> Recipe:
        """Draw the clients' options and the faults of whole stores. The seed of the run decides its programs."""
        seed = turn.stream.below(2**32)
        drawn, _ = OpenChoices(STORM, turn.given, beyond_driver(turn.given)).draw(turn.stream, None)
        fixed: dict[str, Any] = {**_LIGHT, "replicas": _REPLICAS[turn.drawn % len(_REPLICAS)]}
        options = {name: fixed.get(name, value) for name, value in drawn.items()}
        return Recipe(STORM, seed, _draw_nemeses(turn), options | {"record-messages": True}, theme=_THEME)


def _draw_nemeses(turn: Turn) -> tuple[str, ...]:
    if "nemesis" in turn.given:
        return tuple(turn.nemeses)
    deadly = turn.stream.shuffle([name for name in turn.nemeses if name in _DEADLY])[:1]
    return tuple(name for name in turn.nemeses if name in (*deadly, *_HOLDING))
