"""The sorts of rounds that the capabilities declare."""

from operator import attrgetter
from typing import Final

from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.explore.rounds.sort import Sort
from quorumquake.harness.explore.rounds.tally import Recipe

SORTS: Final[tuple[Sort, ...]] = tuple(sorted((sort() for sort in declared("rounds")), key=attrgetter("rank")))


def sort_of(recipe: Recipe) -> Sort:
    """Return the sort that carries out a round. Raise a UsageError if this version lacks that sort."""
    for sort in SORTS:
        if sort.name == recipe.sort:
            return sort
    raise UsageError(f"the search has a round of the unknown sort {printable(recipe.sort)}: use a newer quorumquake")


def reserved_nemeses() -> tuple[str, ...]:
    """Return the nemeses that only one sort draws."""
    return tuple(name for sort in SORTS for name in sort.own_nemeses)
