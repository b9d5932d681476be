"""Rounds of ``quorumquake fuzz``, which runs short programs of transactions in place of a workload."""

from pathlib import Path
from typing import Any, Final

from quorumquake.checkers.anomalies import rests_on_time
from quorumquake.cluster.api.raft import QUICK_TICK_MS
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import ADVISORY, RUN, SERVERS
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.rounds.choices import draw_limits, draw_nemeses
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.ruled_out import WITH_SQL
from quorumquake.harness.explore.rounds.sort import Repeat, Sort, Turn
from quorumquake.harness.explore.rounds.tally import Recipe, Round
from quorumquake.harness.fuzz.trial import ProgramTrial
from quorumquake.harness.history.fault_table import nemesis_row
from quorumquake.nemesis.registry import names_of

FUZZ: Final = "fuzz"  # stands for the workload in tallies and reports
_OPTIONS: Final = frozendict({"extremes": True})
# Each round would meet this mistake of client-go (docs/findings.md).
_LEFT_OUT_STEPS: Final = ("open-reverse-scan",)


class Programs(Sort):
    """A search for failing programs. Half of these rounds have the change feed, and half have faults."""

    name = "programs"
    rank = 5
    title = "programs of fuzz"
    trials = "programs"
    ruled_out_by = WITH_SQL
    overhead_s = 25

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has chosen the load."""
        return turn.may_choose_load

    def draw(self, turn: Turn) -> Recipe:
        """Draw the options of ``fuzz``. With faults, the stores elect their leaders quickly."""
        stream = turn.stream
        seed = stream.below(2**32)
        options = draw_limits(stream, turn.given) | {"change-feed": stream.chance(1, 2)}
        fitting = [name for name in turn.nemeses if nemesis_row(name).fits_programs]
        if not fitting or stream.chance(1, 2):
            return Recipe(FUZZ, seed, options=options)
        if "tick-ms" not in turn.given:
            options["tick-ms"] = QUICK_TICK_MS
        return Recipe(FUZZ, seed, draw_nemeses(stream, fitting, ()), options)

    def options(self, order: RoundOrder) -> dict[str, Any]:
        """Return the options of ``fuzz``, without its folder."""
        return {**_OPTIONS, **options_of_round(order), "without": (*_LEFT_OUT_STEPS, *order.recipe.without)}

    def run(self, order: RoundOrder, scratch: str) -> Round:
        """Carry out ``fuzz`` on a new cluster."""
        recipe = order.recipe
        options = self.options(order) | {"out": scratch}
        trial = ProgramTrial(None, options, order.accepted, will_move=True, left_s=order.left_s, saved_s=order.shrink_s)
        outcome = trial.carry_out()
        ended = Round(order.number, recipe, outcome.code, outcome.findings, outcome.took_s, known=outcome.known)
        ended.faults, ended.crowding = outcome.faults, outcome.crowding or ""
        ended.only_fell_short = bool(outcome.only_fell_short)
        if ended.crowding and ended.code == ExitCode.UNKNOWN:
            ended.doubted = [finding.name for finding in ended.findings if rests_on_time(finding.name)]
        ended.unverified = [name for name in recipe.nemeses if name not in names_of(outcome.faults)]
        return ended

    def repeat(self, finding: Finding, folder: Path) -> Repeat | None:
        """Return how to repeat the program that has shown the finding; None if the finding has no program."""
        if not finding.program:
            return None
        file = folder / finding.program
        return Repeat(file, [FUZZ, str(file), *finding.cluster_options])


def options_of_round(order: RoundOrder) -> dict[str, Any]:
    """Return the options of ``fuzz`` that the search has drawn, and those that the user has fixed."""
    recipe = order.recipe
    options = read_options({**recipe.options, "nemesis": recipe.nemeses}, RUN | SERVERS)
    options |= {name: value for name, value in order.without_rules().given.items() if name not in ADVISORY}
    if "broken-rules" in order.given:  # programs have no other advisory check
        options["broken-rules"] = order.given["broken-rules"]
    options.pop("known", None)  # the order has its entries
    options.pop("no-keep-data", None)  # programs keep no data anyway
    return options | {"seed": recipe.seed, "time-limit": float(order.length_s), "without": recipe.without}
