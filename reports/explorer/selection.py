"""Chooses the operations that a timeline keeps: all of them, or those in windows around the important moments."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.time import merge_spans
from quorumquake.harness.history.columns import INVOKE_CODE, NEMESIS_CODE
from quorumquake.harness.history.history import History

_MOMENTS: Final = 60  # with more windows, each would be too short to show anything


class Selection(NamedTuple):
    """The operations that are kept.

    Attributes:
        begins: the positions of their invocations, in order.
        windows: the first and the last position of the parts of the history of which every operation is kept; None if
            the whole history is.
    """

    begins: Longs
    windows: list[tuple[int, int]] | None


def find_invocations(history: History) -> Longs:
    """Return the positions at which clients invoked operations."""
    return np.flatnonzero((history.type == INVOKE_CODE) & (history.process != NEMESIS_CODE))


def select_operations(history: History, moments: Sequence[int], needed: Iterable[int], limit: int) -> Selection:
    """Keep at most ``limit`` operations.

    Args:
        history: the history.
        moments: the positions around which to keep windows, the most important first; at least one.
        needed: the positions of invocations that are kept wherever they are.
        limit: the number of operations.
    """
    begins = find_invocations(history)
    if len(begins) <= limit:
        return Selection(begins, None)
    points = np.unique(list(dict.fromkeys(moments))[:_MOMENTS])
    ends = np.where(history.pair[begins] < 0, history.n, history.pair[begins])
    padded = np.concatenate(([-2 * history.n], points, [3 * history.n]))
    after = np.searchsorted(padded, begins)
    distance = np.maximum(np.minimum(begins - padded[after - 1], padded[after] - ends), 0)
    distance[np.isin(begins, list(needed))] = -1
    nearest = np.argsort(distance, kind="stable")
    radius = int(distance[nearest[limit]]) - 1  # every operation that comes this close is kept
    spans = [(max(point - radius, 0), min(point + radius, history.n - 1)) for point in points.tolist()]
    return Selection(begins[np.sort(nearest[:limit])], merge_spans(spans) if radius >= 0 else [])
