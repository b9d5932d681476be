"""The order in which a run calls its features. A later feature wraps the earlier ones.

Another order may change the history of a seed, and the order of the verdicts.
"""

import enum
import heapq
from collections.abc import Iterable
from graphlib import TopologicalSorter
from typing import ClassVar


class Stage(enum.IntEnum):
    """A group of features that follows all features of the earlier groups."""

    WATCH = enum.auto()  # they watch the servers before all others begin, and after all others have ended
    MAIN_PHASE = enum.auto()  # they replace the main phase, and so discard what an earlier feature adds to it
    OPERATIONS = enum.auto()  # they prolong the phases, or add operations to them
    STORED_DATA = enum.auto()  # they keep, record or change the bytes in the stores
    USUAL = enum.auto()
    LAST_WORD = enum.auto()  # they judge the verdicts of the others


class Ordered:
    """What a feature declares about its place.

    Attributes:
        stage: its group.
        after: it follows each other feature of these types, which are services or features. None need exist.
    """

    stage: ClassVar[Stage] = Stage.USUAL
    after: ClassVar[tuple[type, ...]] = ()


def in_order[F: Ordered](features: Iterable[type[F]]) -> list[type[F]]:
    """Sort features by their stage and ``after``, and then by name. The given order has no effect.

    Raises:
        graphlib.CycleError: the declarations contradict each other.
    """
    listed = sorted(features, key=lambda feature: (feature.__name__, feature.__module__))
    sorter = TopologicalSorter[int]()
    for position, feature in enumerate(listed):
        sorter.add(position, *(at for at, other in enumerate(listed) if _must_precede(other, feature)))
    sorter.prepare()
    ready: list[int] = []
    ordered = []
    while sorter.is_active():
        for position in sorter.get_ready():
            heapq.heappush(ready, position)
        position = heapq.heappop(ready)
        ordered.append(listed[position])
        sorter.done(position)
    return ordered


def _must_precede(other: type[Ordered], feature: type[Ordered]) -> bool:
    return other.stage < feature.stage or (other is not feature and issubclass(other, feature.after))
