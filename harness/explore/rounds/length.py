"""Chooses how long a round tests, from the remaining time and from the overhead of earlier rounds."""

import math
from collections.abc import Sequence
from statistics import median, median_low
from typing import Final

from quorumquake.harness.explore.rounds.sort import Sort
from quorumquake.harness.explore.rounds.tally import Round
from quorumquake.harness.fuzz.policy import SHRINK_SHARE

_TESTING_PER_OVERHEAD: Final = 4  # so the overhead is a fifth of the time
_FIRST_S: Final = 120  # until a round has ended
_OVERHEAD_MARGIN: Final = 1.2  # the next cluster may start more slowly than the earlier ones
SHORTEST_S: Final = 90  # a round needs time for several faults of each kind
_LONGEST_S: Final = 600  # even a very slow machine must get to other sorts


def next_length_s(rounds: Sequence[Round]) -> int:
    """Return how long the next round must test, so that the usual overhead is a fifth of its time.

    The usual overhead is the low median. So one slow start, as after a build or a pull, does not lengthen the rounds.
    """
    if not rounds:
        return _FIRST_S
    lengths = [
        _TESTING_PER_OVERHEAD * round_.overhead_s
        for round_ in rounds
        if round_.testing_s and not round_.is_first_on_machine
    ]
    return min(max(math.ceil(median_low([SHORTEST_S, *lengths])), SHORTEST_S), _LONGEST_S)


def recurring_overhead_s(sort: Sort, ended: Round) -> float:
    """Return the overhead of a round, without the builds and pulls that the first round on a machine may have had."""
    return min(ended.overhead_s, sort.overhead_s) if ended.is_first_on_machine else ended.overhead_s


def fits(sort: Sort, rounds: Sequence[Round], left_s: float, fixed_s: float | None) -> bool:
    """Return whether a round of this sort can end within ``left_s``. ``fixed_s`` is the user's length, if any."""
    return (fixed_s or sort.shortest_s) + _overhead_s(sort, rounds) <= left_s


def length_within(sort: Sort, rounds: Sequence[Round], left_s: float, waiting: int) -> int:
    """Return how long a round tests, so that the search ends on time and has time for the ``waiting`` other sorts."""
    available_s = left_s / (1 + waiting) - _overhead_s(sort, rounds)
    return math.floor(min(max(next_length_s(rounds), sort.wanted_s), max(available_s, sort.shortest_s)))


def _overhead_s(sort: Sort, rounds: Sequence[Round]) -> float:
    measured = [
        recurring_overhead_s(sort, round_) for round_ in rounds if round_.testing_s and round_.recipe.sort == sort.name
    ]
    return _OVERHEAD_MARGIN * median(measured or [sort.overhead_s])


def saved_for_shrinking_s(rounds: Sequence[Round]) -> float:
    """Return how long the next round may shrink programs. All the time of a round with a failed program counts."""
    used_s = sum(round_.testing_s for round_ in rounds if any(finding.program for finding in round_.findings))
    return max(0.0, SHRINK_SHARE * sum(round_.testing_s + round_.overhead_s for round_ in rounds) - used_s)
