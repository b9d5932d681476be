"""Rounds of the bank, which a search adds when the bank would fall below its share of the time."""

from typing import Final

from msgspec.structs import replace

from quorumquake.harness.explore.rounds.choices import BANK, beyond_driver
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.length import SHORTEST_S
from quorumquake.harness.explore.rounds.sort import Turn
from quorumquake.harness.explore.rounds.sorts.guided import draw_guided
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.nemesis.registry import CHURN, RAFT
from quorumquake.nemesis.schedule import ALWAYS_KEPT

_SHARE: Final = 0.25  # of the testing time, at least; the bank sees the most kinds of harm


class AddedBank(DeepRun):
    """A guided round whose workload is the bank. The first one has partitions, kills and clock faults."""

    name = "bank"
    rank = 0
    title = "the bank"
    is_urgent = True
    shortest_s = 60

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round if the bank would otherwise fall below its share of the time."""
        return needs_bank(turn)

    def comes_first(self, turn: Turn) -> bool:
        """Take the first round even if ``--diff`` aims the search elsewhere. Only ``--against`` precedes it."""
        return turn.tally.drawn == (1 if turn.tally.lockstep else 0)

    def draw(self, turn: Turn) -> Recipe:
        """Draw a guided round with the bank as its workload."""
        recipe = draw_guided(turn, BANK)
        if turn.drawn or set(ALWAYS_KEPT).isdisjoint(turn.nemeses):
            return recipe
        wanted = {*ALWAYS_KEPT, *{RAFT, CHURN}.intersection(recipe.nemeses)}
        return replace(recipe, nemeses=tuple(name for name in turn.nemeses if name in wanted))


def needs_bank(turn: Turn) -> bool:
    """Return whether the bank would fall below its share after one more long round of another workload."""
    rounds = [*turn.tally.rounds, *turn.running]
    longest_s = max((round_.testing_s for round_ in rounds), default=0) or SHORTEST_S
    # A round that did not test counts as the longest. Otherwise a bank that cannot start would take all rounds.
    lengths = [round_.testing_s or longest_s for round_ in rounds]
    bank_s = sum(length for round_, length in zip(rounds, lengths, strict=True) if round_.recipe.workload == BANK)
    is_short = bank_s < _SHARE * (sum(lengths) + longest_s)
    return is_short and not turn.tally.workload and BANK not in beyond_driver(turn.given)
