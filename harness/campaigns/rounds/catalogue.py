"""The sorts of rounds. No other module outside ``sorts/`` imports one."""

from __future__ import annotations

from typing import Final

from quorumquake.harness.campaigns.rounds.sort import Sort
from quorumquake.harness.campaigns.rounds.sorts.added_bank import AddedBank
from quorumquake.harness.campaigns.rounds.sorts.backups import WithBackups
from quorumquake.harness.campaigns.rounds.sorts.disasters import Disasters
from quorumquake.harness.campaigns.rounds.sorts.focused import Focused
from quorumquake.harness.campaigns.rounds.sorts.follow_up import FollowUp
from quorumquake.harness.campaigns.rounds.sorts.guided import Guided
from quorumquake.harness.campaigns.rounds.sorts.outage import WithOutage
from quorumquake.harness.campaigns.rounds.sorts.programs import Programs
from quorumquake.harness.campaigns.rounds.sorts.single_requests import SingleRequests
from quorumquake.harness.campaigns.rounds.sorts.storms import Storms
from quorumquake.harness.campaigns.rounds.sorts.tables import Tables
from quorumquake.harness.campaigns.rounds.tally import Recipe
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable

# A search first tries each sort once, in this order. After the bank, those come first that have found most in a minute
# (docs/explanation/scores.md).
SORTS: Final[tuple[Sort, ...]] = (
    AddedBank(),
    FollowUp(),
    SingleRequests(),
    Storms(),
    Focused(),
    Programs(),
    WithBackups(),
    WithOutage(),
    Disasters(),
    Tables(),
    Guided(),  # the usual sort, which stays the last
)


def sort_of(recipe: Recipe) -> Sort:
    """Return the sort that carries out a round. Raise a UsageError if this version lacks that sort."""
    for sort in SORTS:
        if sort.name == recipe.sort:
            return sort
    raise UsageError(f"the search has a round of the unknown sort {printable(recipe.sort)}: use a newer quorumquake")


def reserved_nemeses() -> tuple[str, ...]:
    """Return the nemeses that only one sort draws."""
    return tuple(name for sort in SORTS for name in sort.own_nemeses)
