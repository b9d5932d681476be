"""Rounds of the workload ``table``, which reads through the coprocessor."""

from quorumquake.harness.explore.rounds.choices import NOT_WITH_TABLE, beyond_driver
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.ruled_out import WITH_SQL
from quorumquake.harness.explore.rounds.sort import Turn
from quorumquake.harness.explore.rounds.sorts.guided import draw_guided
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.records.table.selects import TABLE


class Tables(DeepRun):
    """A guided round whose workload is the table."""

    name = TABLE
    rank = 9
    title = "the table"
    ruled_out_by = WITH_SQL
    shortest_s = 60

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has named a workload, or something that a table cannot have."""
        if turn.tally.workload or any(turn.given.get(name) for name in (*NOT_WITH_TABLE, "workload-opt")):
            return False
        return TABLE not in beyond_driver(turn.given)

    def draw(self, turn: Turn) -> Recipe:
        """Draw as for a guided round."""
        return draw_guided(turn, TABLE)
