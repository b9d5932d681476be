"""Solves choices between sets of edges, so that the graph has no cycle.

If the order of two versions is unknown, the graph has either the edges of one order or those of the other. This is the
problem of Cobra (Tan and others, OSDI 2020) and PolySI (Huang and others, VLDB 2023), which is NP-complete.

The solver keeps the reachable vertices of each vertex as a bit set. If one alternative would close a cycle, it takes
the other one, which may decide more choices. If nothing follows any more, it tries the preferred alternative of all
open choices. If that fails, it branches, first at the choice that has failed most often.
"""

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

Pair = tuple[int, int]  # an edge


class Fan(NamedTuple):
    """Edges from a set of vertices, given as bits, to one vertex."""

    sources: int
    target: int

    def edges(self) -> list[Pair]:
        """Return the edges one by one."""
        return [(source, self.target) for source in _bits(self.sources)]


class Choice(NamedTuple):
    """Two sets of edges, one of which must be chosen. The first one is preferred."""

    first: Sequence[Fan]
    second: Sequence[Fan]


class OutOfTime(Exception):
    """The deadline passed before a search ended, or the search would need too much memory."""


def check_deadline(deadline: float) -> None:
    """Raise ``OutOfTime`` after the deadline, which is in seconds of ``time.process_time()``."""
    if time.process_time() > deadline:
        raise OutOfTime


class TransitiveClosure:
    """A growing graph without cycles: for each vertex the vertices that it reaches and that reach it, as bits."""

    def __init__(self, down: list[int], up: list[int]) -> None:
        self._down = down
        self._up = up

    @staticmethod
    def of(n: int, edges: Sequence[Pair]) -> TransitiveClosure | None:
        """Create the graph of these edges with ``n`` vertices; None if it has a cycle."""
        outgoing: list[list[int]] = [[] for _ in range(n)]
        for a, b in edges:
            outgoing[a].append(b)
        order = _topological(outgoing)
        if order is None:
            return None
        down = [1 << vertex for vertex in range(n)]
        up = down.copy()
        for vertex in reversed(order):
            for target in outgoing[vertex]:
                down[vertex] |= down[target]
        for vertex in order:
            for target in outgoing[vertex]:
                up[target] |= up[vertex]
        return TransitiveClosure(down, up)

    def copy(self) -> TransitiveClosure:
        """Return a copy."""
        return TransitiveClosure(self._down.copy(), self._up.copy())

    def closes(self, fans: Sequence[Fan]) -> bool:
        """Whether one of these edges alone would close a cycle."""
        for sources, target in fans:  # noqa: SIM110 (the innermost loop; a generator takes twice as long)
            if self._down[target] & sources:
                return True
        return False

    def has(self, fans: Sequence[Fan]) -> bool:
        """Whether the graph already has a path for each of these edges."""
        for sources, target in fans:  # noqa: SIM110
            if sources & ~self._up[target]:
                return False
        return True

    def add(self, fans: Sequence[Fan]) -> bool:
        """Add edges. If one closes a cycle, return False; the object must not be used any more."""
        down, up = self._down, self._up
        for sources, target in fans:
            below = down[target]
            if below & sources:
                return False
            above = 0
            for source in _bits(sources & ~up[target]):
                above |= up[source]
            for vertex in _bits(above & ~up[target]):
                down[vertex] |= below
            if above:
                for vertex in _bits(below):
                    up[vertex] |= above
        return True


def _topological(outgoing: Sequence[Sequence[int]]) -> list[int] | None:
    missing = [0] * len(outgoing)
    for targets in outgoing:
        for target in targets:
            missing[target] += 1
    order = [vertex for vertex, count in enumerate(missing) if not count]
    for vertex in order:  # the list grows during the loop
        for target in outgoing[vertex]:
            missing[target] -= 1
            if not missing[target]:
                order.append(target)
    return order if len(order) == len(outgoing) else None


def _bits(word: int) -> Iterator[int]:
    while word:
        lowest = word & -word
        yield lowest.bit_length() - 1
        word ^= lowest


@dataclass
class _State:
    """A state of the search: the graph, the chosen alternatives (0 or 1), and the open choices."""

    closure: TransitiveClosure
    taken: list[int]
    left: list[int]

    def copy(self) -> _State:
        return _State(self.closure.copy(), self.taken.copy(), self.left.copy())


def solve(n: int, edges: Sequence[Pair], choices: Sequence[Choice], deadline: float) -> list[int] | None:
    """Choose alternatives so that the graph of ``n`` vertices with these certain edges has no cycle.

    Returns:
        For each choice 0 or 1, for the first or the second alternative; None if every selection leaves a cycle.

    Raises:
        OutOfTime: the deadline has passed, see ``check_deadline``.
    """
    closure = TransitiveClosure.of(n, edges)
    if closure is None:
        return None
    failures = [0] * len(choices)
    start = _State(closure, [0] * len(choices), list(range(len(choices))))
    stack: list[tuple[_State, Pair | None]] = [(start, None)]  # states, each with the choice to make there
    while stack:
        state, step = stack.pop()
        if step is not None:
            chosen, way = step
            if not state.closure.add(choices[chosen][way]):
                failures[chosen] += 1
                continue
            state.taken[chosen] = way
            state.left.remove(chosen)
        if not _propagate(state, choices, failures, deadline):
            continue
        attempt = state.copy()
        if _prefer(attempt, choices, failures, deadline):
            return attempt.taken
        chosen = max(state.left, key=lambda place: failures[place])
        stack.append((state.copy(), (chosen, 1)))
        stack.append((state, (chosen, 0)))
    return None


def _propagate(state: _State, choices: Sequence[Choice], failures: list[int], deadline: float) -> bool:
    """Decide all choices with only one possible alternative. Return False if a choice has none.

    This updates ``state``. ``failures`` counts for each choice how often it was the dead end.
    """
    closure = state.closure
    changed = True
    while changed:
        changed = False
        left = []
        for place in state.left:
            check_deadline(deadline)
            first, second = choices[place]
            if closure.closes(first):
                if closure.closes(second) or not closure.add(second):
                    failures[place] += 1
                    return False
                state.taken[place] = 1
                changed = True
            elif closure.closes(second):
                if not closure.add(first):
                    failures[place] += 1
                    return False
                changed = True
            elif closure.has(second):
                state.taken[place] = 1
            elif not closure.has(first):
                left.append(place)
        state.left = left
    return True


def _prefer(state: _State, choices: Sequence[Choice], failures: list[int], deadline: float) -> bool:
    """Take the first alternative of each open choice, or the second if the first would close a cycle.

    This updates ``state``. If a cycle arises anyway, count that choice in ``failures`` and return False.
    """
    closure = state.closure
    for place in state.left:
        check_deadline(deadline)
        first, second = choices[place]
        way = int(closure.closes(first))
        if not closure.add(second if way else first):
            failures[place] += 1
            return False
        state.taken[place] = way
    return True
