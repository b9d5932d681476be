"""A measured number with the bounds that the record proves, and the percentile from which all latencies come."""

import math
from collections.abc import Mapping
from typing import Final

import msgspec
import numpy as np
from numpy.typing import ArrayLike

PERCENTILES: Final = frozendict({"p50": 0.5, "p95": 0.95, "p99": 0.99})


class Figure(msgspec.Struct, frozen=True):
    """A figure with the bounds that the record proves. They are the same if it is exact.

    Attributes:
        most: None if only a lower bound is known, as for a service that did not return while the fault lasted.
    """

    least: float
    most: float | None

    @staticmethod
    def between(least: float, upper: float) -> Figure:
        """Return the figure with these bounds; ``upper`` may be infinite."""
        return Figure(least, None if math.isinf(upper) else upper)

    @property
    def upper(self) -> float:
        """``most``, or infinity."""
        return math.inf if self.most is None else self.most


def percentile(values: ArrayLike | Mapping[int, float], share: float, weights: ArrayLike | None = None) -> float:
    """Return the lowest value that at least ``share`` of the values do not exceed: the nearest rank.

    So the result is always one of the values, of which there must be at least one. ``weights`` says how often each
    counts. A mapping has the values with their weights.
    """
    if isinstance(values, Mapping):
        values, weights = list(values), list(values.values())
    numbers = np.asarray(values, np.float64)
    counts = np.ones(len(numbers)) if weights is None else np.asarray(weights, np.float64)
    return float(np.quantile(numbers, share, method="inverted_cdf", weights=counts))
