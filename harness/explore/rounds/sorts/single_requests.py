"""Rounds of ``quorumquake fuzz --requests``, whose programs send single requests with chosen timestamps.

They need TiKV 7.5, and do not go with ``--small-limits``.
"""

from collections.abc import Sequence
from typing import Any, Final

from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.tikv.releases import OLDEST, is_older
from quorumquake.harness.config.given_options import DEFAULT_KEYSPACE
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.explore.rounds.choices import SINGLE_REQUESTS, SMALL_LIMITS, version_in
from quorumquake.harness.explore.rounds.components import components_of
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.ruled_out import WITH_REPLICAS, WITH_STORE_SETTINGS
from quorumquake.harness.explore.rounds.sort import Offer, Turn
from quorumquake.harness.explore.rounds.sorts.programs import Programs, options_of_round
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.fuzz.trial import with_enough_stores
from quorumquake.harness.run.plan import Plan

_ONE_IN: Final = 3  # one round in three has three stores; independently, one in three has API version 2
_IN_LOCKSTEP_ONE_IN: Final = 4  # one round in four; the other rounds do not use the build of --against


class SingleRequests(Programs):
    """A search for programs of single requests. The programs have their own events, so the round has no nemesis.

    With ``--against``, both builds get the programs in lockstep.
    """

    name = "single-requests"
    rank = 2
    title = SINGLE_REQUESTS
    # With small limits, a store would refuse requests, drop locks or split regions by itself.
    ruled_out_by = (SMALL_LIMITS, *Programs.ruled_out_by)
    shortest_s = 60  # enough for most of the mutants that this sort finds

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has chosen the load, or TiKV is older than the releases that we support."""
        return turn.may_choose_load and not is_older(version_in(turn.given), OLDEST)

    def comes_first(self, turn: Turn) -> bool:
        """With ``--against``, take the first round, and every fourth round unless ``--diff`` aims the search."""
        tally = turn.tally
        is_aimed = tally.diff and components_of(tally.diff.paths)
        is_due = not turn.drawn or (not is_aimed and _IN_LOCKSTEP_ONE_IN * turn.drawn <= tally.drawn)
        return bool(tally.lockstep) and is_due

    def offer(self, sample: RoundOrder, plan: Plan, nemeses: Sequence[str]) -> Offer:
        """Raise a UsageError if the search has ``--against``, and could not compare the builds."""
        del plan, nemeses
        if sample.lockstep and is_older(sample.version, OLDEST):
            raise UsageError(f"--against needs single requests, and TiKV {sample.version} is too old for them")
        return Offer()

    def draw(self, turn: Turn) -> Recipe:
        """Draw the cluster. Only three stores have changes of leader, and only API version 2 has raw keys with TTL."""
        stream = turn.stream
        seed = stream.below(2**32)
        options: dict[str, Any] = {}
        if stream.chance(1, _ONE_IN) and turn.given.keys().isdisjoint(("replicas", *WITH_REPLICAS)):
            options["kv"] = USUAL_REPLICAS
        if stream.chance(1, _ONE_IN) and turn.given.keys().isdisjoint(WITH_STORE_SETTINGS):
            options["keyspace"] = DEFAULT_KEYSPACE
        return Recipe(SINGLE_REQUESTS, seed, options=options)

    def options(self, order: RoundOrder) -> dict[str, Any]:
        """Return the options of ``fuzz --requests``."""
        return with_enough_stores(options_of_round(order)) | {"requests": True, **order.lockstep}
