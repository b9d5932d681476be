"""Decides which sort draws the next round: first each sort once, and then the sort furthest behind its share."""

from collections import Counter
from collections.abc import Sequence
from statistics import fmean

from quorumquake.harness.explore.rounds.groups import Key, anomaly_groups
from quorumquake.harness.explore.rounds.guide import Guide
from quorumquake.harness.explore.rounds.length import SHORTEST_S, recurring_overhead_s
from quorumquake.harness.explore.rounds.sort import Sort
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally


def next_sort(able: Sequence[Sort], tally: RoundsTally, guide: Guide) -> Sort:
    """Choose among the sorts that can draw, which are in the order of the catalogue."""
    if not tally.drawn and not able[0].is_urgent:
        return able[-1]  # the user has named a workload, and expects a usual round of it
    untried = [sort for sort in able if not tally.sorts_drawn.get(sort.name)]
    urgent = [sort for sort in able if sort.is_urgent]
    return next(iter(untried or urgent), None) or _furthest_behind(able, tally, guide)


def _furthest_behind(sorts: Sequence[Sort], tally: RoundsTally, guide: Guide) -> Sort:
    """Return the sort that has had the smallest part of its share of the time.

    Half of the time is divided by the rare states that each sort reaches per second. The other half is not, because
    states miss much: a race reaches no new state, and programs record few states.
    """
    rounds = {sort: [round_ for round_ in tally.rounds if round_.recipe.sort == sort.name] for sort in sorts}
    cost_s = {sort: fmean([_cost_s(sort, round_) for round_ in own] or [SHORTEST_S]) for sort, own in rounds.items()}
    reach = {sort: fmean(list(map(guide.worth, own)) or [0]) / cost_s[sort] for sort, own in rounds.items()}
    usual = fmean(reach.values()) or 1
    free = _rounds_with_new_anomaly(tally.rounds)

    def used(sort: Sort) -> float:
        return (tally.sorts_drawn[sort.name] - free[sort.name]) * cost_s[sort] / (sort.weight * (usual + reach[sort]))

    return min(sorts, key=used)


def _cost_s(sort: Sort, ended: Round) -> float:
    """Return the time that a round counts for. A round that fails at once must not make its sort look cheap."""
    return max(ended.testing_s + recurring_overhead_s(sort, ended), 0 if ended.has_verdict else SHORTEST_S, 1)


def _rounds_with_new_anomaly(rounds: Sequence[Round]) -> Counter[str]:
    """Count each sort's rounds with a new anomaly.

    These rounds do not count against the sort's share of the time, because a stall or a crash leaves much untried.
    """
    seen: set[Key] = set()
    counts: Counter[str] = Counter()
    for round_ in rounds:
        groups = anomaly_groups([round_])
        if not groups <= seen:
            counts[round_.recipe.sort] += 1
        seen |= groups
    return counts
