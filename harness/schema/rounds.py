"""Rounds of the workload ``schema``, in which TiDB's tables change their schema under load."""

import dataclasses
from typing import Final

from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import RUN, SERVERS, RunSpec
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sort import Turn
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.records.schema.entries import SCHEMA
from quorumquake.harness.run.plan import spec_of

_OWNER: Final = "ddl-owner"
_OF_ALL_SERVERS: Final = ("kill", "partition", "pause")  # many others aim at the regions of the small bank


class SchemaChanges(DeepRun):
    """Episodes of schema changes. Most known bugs need no fault, so every other round has none, the first too."""

    name = SCHEMA
    rank = 4
    title = "schema changes"
    shortest_s = 60
    wanted_s = 480  # each episode draws a new table, so a new cluster adds little
    overhead_s = 100  # with the start of TiDB, and the end of the last episode

    def is_only_sort(self, turn: Turn) -> bool:
        """Take every round of ``explore schema``."""
        return turn.tally.workload == SCHEMA

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round if there is a TiDB, unless the user has chosen the load."""
        return bool(turn.given.get("tidb")) and turn.may_choose_load

    def draw(self, turn: Turn) -> Recipe:
        """Draw the faults. The seed of the run decides its episodes."""
        seed = turn.stream.below(2**32)
        if "nemesis" in turn.given:
            return Recipe(SCHEMA, seed, tuple(turn.nemeses))
        drawn = {_OWNER, *turn.stream.shuffle([name for name in turn.nemeses if name in _OF_ALL_SERVERS])[:1]}
        drawn |= {*turn.stream.shuffle([name for name in turn.nemeses if name not in drawn])[:1]}
        return Recipe(SCHEMA, seed, tuple(name for name in turn.nemeses if name in drawn and turn.drawn % 2))

    def spec(self, order: RoundOrder) -> RunSpec:
        """Make the spec of the round. The episodes need the cores, so it is deep only if it has faults."""
        if order.recipe.nemeses:
            return super().spec(order)
        options = {name: value for name, value in order.without_rules().given.items() if name != "known"}
        options |= {"cluster": NEW_IN_DOCKER, "seed": order.recipe.seed, "nemesis": (), "time-limit": order.length_s}
        return dataclasses.replace(spec_of(SCHEMA, read_options(options, RUN | SERVERS), {}), accepted=order.accepted)
