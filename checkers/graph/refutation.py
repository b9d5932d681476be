"""Proves step by step that no order of the versions satisfies a model.

One of two versions of a key came first. If one order of a pair closes a forbidden cycle, the other order holds, and
this may decide the next pair. The proof ends at a pair for which both orders close a cycle. If no pair is decided, the
proof supposes an order. If that leads to a contradiction, the other order holds.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.graph.dsg import RW
from quorumquake.checkers.graph.levels import HIGHEST, NONADJACENT

_SUPPOSED: Final = 3  # nested suppositions; a reader could not follow more

Dependency = tuple[int, int, str]  # source, target and label
Alternative = tuple[tuple[int, int], Sequence[Dependency], Sequence[Dependency]]  # see ``argue``


class ProofStep(NamedTuple):
    """One conclusion: ``first`` wrote before ``second``.

    Attributes:
        first: the writer of the earlier version.
        second: the writer of the later version.
        cycle: the cycle that the opposite order would close; or empty, and then
        otherwise: the contradiction to which the opposite order leads.
    """

    first: int
    second: int
    cycle: list[Dependency]
    otherwise: Argument | None = None


class Argument(NamedTuple):
    """A proof: its steps, and the pair for which both orders close a cycle."""

    steps: list[ProofStep]
    pair: tuple[int, int]
    cycles: tuple[list[Dependency], list[Dependency]]

    @property
    def length(self) -> int:
        """The number of steps, including those of suppositions."""
        return sum(1 + (step.otherwise.length if step.otherwise else 0) for step in self.steps)


def argue(edges: Sequence[Dependency], alternatives: Sequence[Alternative], level: int) -> Argument | None:
    """Prove that every order of the writes closes a forbidden cycle, with as few nested assumptions as possible.

    Args:
        edges: the certain edges.
        alternatives: for each open pair its two writers, the edges if the first one wrote earlier, and the edges if the
            second one did.
        level: the level in ``checkers.models.LEVELS``, which says which cycles are forbidden.

    Returns:
        The proof; None if there is none, or if it needs too many suppositions.
    """
    for supposed in range(_SUPPOSED + 1):
        found = _argue(edges, alternatives, level, supposed)
        if found:
            return found
    return None


def _argue(
    edges: Sequence[Dependency], alternatives: Sequence[Alternative], level: int, supposed: int
) -> Argument | None:
    edges = list(edges)
    left = list(alternatives)
    steps: list[ProofStep] = []
    while True:
        before = len(left)
        for alternative in list(left):
            (first, second), one_way, other_way = alternative
            closed = _closed(edges, one_way, level), _closed(edges, other_way, level)
            if closed[0] and closed[1]:
                return Argument(steps, (first, second), closed)
            if closed[0] or closed[1]:
                left.remove(alternative)
                edges += other_way if closed[0] else one_way
                pair = (second, first) if closed[0] else (first, second)
                steps.append(ProofStep(*pair, closed[0] or closed[1]))
        if len(left) < before:
            continue
        found = _suppose(edges, left, level, supposed - 1) if supposed else None
        if found is None:
            return None
        step, alternative, certain = found
        left.remove(alternative)
        edges += certain
        steps.append(step)


def _suppose(
    edges: Sequence[Dependency], left: Sequence[Alternative], level: int, supposed: int
) -> tuple[ProofStep, Alternative, Sequence[Dependency]] | None:
    """Settle one of the open write orders in ``left`` by supposing the opposite and refuting it.

    Return the step with the shortest proof, the alternative that it settles, and the edges that follow; None if there
    is no such step. ``supposed`` limits further nested suppositions.
    """
    found: list[tuple[ProofStep, Alternative, Sequence[Dependency]]] = []
    for alternative in left:
        (first, second), one_way, other_way = alternative
        others = [other for other in left if other is not alternative]
        for pair, edges_if, edges_else in (
            ((second, first), one_way, other_way),
            ((first, second), other_way, one_way),
        ):
            argument = _argue([*edges, *edges_if], others, level, supposed)
            if argument:
                found.append((ProofStep(*pair, [], argument), alternative, edges_else))
    return min(found, key=lambda entry: entry[0].otherwise.length if entry[0].otherwise else 0, default=None)


def _closed(edges: Sequence[Dependency], more: Sequence[Dependency], level: int) -> list[Dependency]:
    """Return the shortest forbidden cycle that contains one of the edges ``more``; empty if there is none."""
    outgoing: dict[int, list[Dependency]] = {}
    for edge in (*edges, *more):
        outgoing.setdefault(edge[0], []).append(edge)
    found = [_back(edge, outgoing, level) for edge in more]
    return min((cycle for cycle in found if cycle), key=len, default=[])


def _back(edge: Dependency, outgoing: dict[int, list[Dependency]], level: int) -> list[Dependency]:
    """Return the shortest forbidden cycle through an edge."""
    calm = level == NONADJACENT
    assert level in (NONADJACENT, HIGHEST)
    start = (edge[1], edge[2] == RW)
    came: dict[tuple[int, bool], tuple[tuple[int, bool], Dependency] | None] = {start: None}
    queue = deque([start])
    while queue:
        here = queue.popleft()
        if here[0] == edge[0] and not (calm and here[1] and edge[2] == RW):
            path = [edge]
            while (step := came[here]) is not None:
                here, taken = step
                path.insert(1, taken)
            return path
        for taken in outgoing.get(here[0], ()):
            there = (taken[1], taken[2] == RW)
            if there not in came and not (calm and here[1] and there[1]):
                came[there] = (here, taken)
                queue.append(there)
    return []
