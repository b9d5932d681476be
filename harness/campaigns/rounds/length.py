"""Chooses how long a round tests, from the time that is left, and that earlier rounds needed to start and stop."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import Final

from quorumquake.harness.campaigns.rounds.sort import Sort
from quorumquake.harness.campaigns.rounds.tally import Round

_TESTING_PER_OVERHEAD: Final = 4  # so the overhead is a fifth of the time
_FIRST_OVERHEAD_S: Final = 30.0  # the estimate until a round has been measured
_OVERHEAD_MARGIN: Final = 1.2  # the next cluster may start more slowly than the earlier ones
SHORTEST_S: Final = 90  # a round needs time for several faults of each kind
_LONGEST_S: Final = 600  # several rounds make up for one very slow start, such as one that pulled the images


def next_length_s(rounds: Sequence[Round]) -> int:
    """Return how long the next round must test, so that the overhead of all rounds is at most a fifth of their time."""
    measured = [each.overhead_s for each in rounds if each.testing_s]
    expected_s = _OVERHEAD_MARGIN * median(measured) if measured else _FIRST_OVERHEAD_S
    overhead_s = sum(each.overhead_s for each in rounds) + expected_s
    missing_s = _TESTING_PER_OVERHEAD * overhead_s - sum(each.testing_s for each in rounds)
    return min(max(math.ceil(missing_s), SHORTEST_S), _LONGEST_S)


def fits(sort: Sort, rounds: Sequence[Round], left_s: float, fixed_s: float | None) -> bool:
    """Return whether a round of this sort can end within ``left_s``. The user may have fixed its length."""
    return (fixed_s or sort.shortest_s) + _overhead_s(sort, rounds) <= left_s


def length_within(sort: Sort, rounds: Sequence[Round], left_s: float, waiting: int) -> int:
    """Return how long a round tests, so that the search ends on time and has time for the ``waiting`` other sorts."""
    available_s = left_s / (1 + waiting) - _overhead_s(sort, rounds)
    return math.floor(min(next_length_s(rounds), max(available_s, sort.shortest_s)))


def _overhead_s(sort: Sort, rounds: Sequence[Round]) -> float:
    measured = [each.overhead_s for each in rounds if each.testing_s and each.recipe.sort == sort.name]
    return _OVERHEAD_MARGIN * median(measured or [sort.overhead_s])
