"""How many unknown trials a valid search may have."""

from typing import Final

_UNKNOWN_ONE_IN: Final = 5


def may_forgive(unknown: int, *, suspicious: int, trials: int) -> bool:
    """Return whether a search is valid despite ``unknown`` of its ``trials``.

    ``suspicious`` counts the unknown trials that may have seen something wrong.
    """
    return not suspicious and _UNKNOWN_ONE_IN * unknown <= trials
