"""The sorts of rounds. They are loaded by name, because a capability such as ``backups`` has its own folder."""

from pkgutil import resolve_name
from typing import Final

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.explore.rounds.sort import Sort
from quorumquake.harness.explore.rounds.tally import Recipe

# A search first tries each sort once, in this order. After the bank, the order follows the findings per minute.
_NAMES: Final = (
    "explore.rounds.sorts.added_bank:AddedBank",
    "explore.rounds.sorts.follow_up:FollowUp",
    "explore.rounds.sorts.single_requests:SingleRequests",
    "storm.rounds:Storms",
    "explore.rounds.sorts.focused:Focused",
    "explore.rounds.sorts.programs:Programs",
    "backups.rounds:WithBackups",
    "explore.rounds.sorts.outage:WithOutage",
    "drill.disaster.rounds:Disasters",
    "table.rounds:Tables",
    "explore.rounds.sorts.guided:Guided",  # the usual sort, which must stay last
)
SORTS: Final[tuple[Sort, ...]] = tuple(resolve_name(f"quorumquake.harness.{name}")() for name in _NAMES)


def sort_of(recipe: Recipe) -> Sort:
    """Return the sort that carries out a round. Raise a UsageError if this version lacks that sort."""
    for sort in SORTS:
        if sort.name == recipe.sort:
            return sort
    raise UsageError(f"the search has a round of the unknown sort {printable(recipe.sort)}: use a newer quorumquake")


def reserved_nemeses() -> tuple[str, ...]:
    """Return the nemeses that only one sort draws."""
    return tuple(name for sort in SORTS for name in sort.own_nemeses)
