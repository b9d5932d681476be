"""Estimates which kinds of faults a finding needs, and chooses the kinds for the next run.

A search has time for about a dozen runs, and a run can miss the bug by chance. That rules out ddmin, which trusts each
result. This is noisy group testing instead: each small set of kinds is a possible cause, and Bayes' rule updates its
weight after each run. The weights only order the search; no result shows them.
"""

import itertools
import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from statistics import fmean
from typing import Final

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import InjectedFault

Kinds = frozenset[str]

FEW_KINDS: Final = 3  # the goal of the search, and the size of the largest cause
_FAILS: Final = 0.7  # the assumed chance that a run with all kinds of the cause fails
_PER_MISSING_KIND: Final = 0.15  # multiplies that chance; it is not 0, because another fault may have the same effect
_COVERED: Final = 0.4  # the share of the weight that a run should test; below half, because a miss says little
_MOST_MISSES: Final = 4  # a cause is given up after this many runs in a row that had it and did not fail
# How suspect a fault is, by its relation to the finding.
TOUCHED: Final = 12.0
NEARBY: Final = 4.0
EARLIER: Final = 1.0
LATER: Final = 0.2  # it did not cause this finding, but may provoke the same bug
_NEARBY_NS: Final = 5 * SECOND  # before the finding


class PossibleCauses:
    """The sets of up to ``FEW_KINDS`` kinds of faults, each with the likelihood of the runs so far.

    Args:
        suspicion: a positive number for each kind: how close its faults came to the original finding.
    """

    def __init__(self, suspicion: Mapping[str, float]) -> None:
        self._suspicions = {kind: [value] for kind, value in suspicion.items()}
        self._likelihood = {
            frozenset(kinds): 1.0
            for size in range(1, FEW_KINDS + 1)
            for kinds in itertools.combinations(suspicion, size)
        }
        self._misses = Counter[Kinds]()

    def record_run(self, kinds: Kinds, *, failed: bool, suspicion: Mapping[str, float]) -> None:
        """Update the causes after a run with these kinds. ``suspicion`` is about the finding of that run, if any."""
        for kind in kinds.intersection(suspicion):
            self._suspicions[kind].append(suspicion[kind])
        for cause in self._likelihood:
            chance = _FAILS * _PER_MISSING_KIND ** len(cause - kinds)
            self._likelihood[cause] *= chance if failed else 1 - chance
            if cause <= kinds:
                self._misses[cause] = 0 if failed else self._misses[cause] + 1

    def most_suspected(self, kinds: Kinds) -> list[str]:
        """Sort kinds by how close their faults came to the findings, the closest first."""
        return sorted(kinds, key=lambda kind: (-fmean(self._suspicions[kind]), kind))

    def next_kinds(self, failing: Kinds, too_rare: Collection[Kinds]) -> Kinds | None:
        """Return the subset of ``failing`` that contains the likeliest causes; None if all causes were given up.

        Runs with one of the sets in ``too_rare`` seldom fail, so no cause lies within such a set.
        """
        weights = self._weights(failing, too_rare)
        wanted = _COVERED * sum(weights.values())
        most = max(FEW_KINDS, len(failing) // 2)
        chosen: Kinds = frozenset()
        for cause in sorted(weights, key=lambda cause: -weights[cause]):
            if cause <= chosen or len(chosen | cause) > most:
                continue
            chosen |= cause
            covered = sum(weight for other, weight in weights.items() if other <= chosen)
            if len(chosen) >= FEW_KINDS and covered >= wanted:
                break
        return chosen or None

    def _weights(self, failing: Kinds, too_rare: Collection[Kinds]) -> dict[Kinds, float]:
        """Return the weight of each cause within ``failing`` that is still worth a run."""
        suspicion = {kind: fmean(values) for kind, values in self._suspicions.items()}
        total = sum(suspicion.values())
        weights = {}
        for cause, likelihood in self._likelihood.items():
            is_given_up = self._misses[cause] >= _MOST_MISSES or any(cause <= kinds for kinds in too_rare)
            if cause <= failing and not is_given_up:
                # The factorial makes causes of one, two and three kinds about equally likely.
                prior = math.factorial(len(cause)) * math.prod(suspicion[kind] / total for kind in sorted(cause))
                weights[cause] = prior * likelihood
        return weights


def suspicion_of(anomaly: Anomaly, faults: Sequence[InjectedFault], touching: Sequence[str]) -> dict[str, float]:
    """Return how suspect each kind of fault is. ``touching`` has the kinds that hit the anomaly, the closest first."""
    suspicion: dict[str, float] = {}
    for fault in faults:
        suspicion[fault.kind] = max(_closeness_in_time(fault, anomaly), suspicion.get(fault.kind, 0))
    for rank, kind in enumerate(dict.fromkeys(kind for kind in touching if kind in suspicion)):
        suspicion[kind] = max(TOUCHED - rank, NEARBY)
    return suspicion


def _closeness_in_time(fault: InjectedFault, anomaly: Anomaly) -> float:
    if anomaly.start_ns is None or anomaly.end_ns is None:
        return EARLIER
    if fault.start_ns > anomaly.end_ns:
        return LATER
    return NEARBY if fault.error is None and fault.end_ns >= anomaly.start_ns - _NEARBY_NS else EARLIER
