"""Decides the models of ``checkers.models.VISIBILITY``, and explains which writes a transaction missed."""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.evidence import Explained
from quorumquake.checkers.graph.acyclicity_solver import OutOfTime
from quorumquake.checkers.graph.digraph import Digraph
from quorumquake.checkers.graph.dsg import NEVER, RW, WR, WW, Dependencies, Edges, GraphInput
from quorumquake.checkers.graph.explain import GraphNarrator
from quorumquake.checkers.graph.visibility import Constraints, Visibility
from quorumquake.checkers.models import (
    ORDERS,
    READ_ATOMIC,
    SESSION_READ_ATOMIC,
    STRONG_READ_ATOMIC,
    STRONG_TRANSACTIONAL_CAUSAL,
    TRANSACTIONAL_CAUSAL,
    VISIBILITY,
    closed,
    weakest_broken,
)
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.verdict import Edge, Validity

_TRIED: Final = 20  # missed writes, of which the one with the shortest explanation is shown
_FEWEST: Final = 2  # transactions of the shortest explanation
_WHAT: Final = frozendict({  # a transaction did, by the label of the only edge from the missed write to it
    WR: "saw a part of what another one wrote, but missed the rest",
    "process": "missed an earlier write of its process",
    "realtime": "missed a write that was committed before it began",
})
_MISSED_CAUSE: Final = "saw a write, but missed one on which that depends"
_NAMES: Final = frozendict({  # of the anomalies that break each model
    READ_ATOMIC: "fractured-read",
    SESSION_READ_ATOMIC: "fractured-read-process",
    STRONG_READ_ATOMIC: "fractured-read-realtime",
    TRANSACTIONAL_CAUSAL: "causality-violation",
    STRONG_TRANSACTIONAL_CAUSAL: "causality-violation-realtime",
})


class Broken(NamedTuple):
    """A broken model, with the constraints that contradict each other.

    ``name`` is that of the anomaly, and ``order`` a position in ``checkers.models.ORDERS``.
    """

    model: str
    name: str
    order: int
    causal: bool
    scope: Visibility
    found: Constraints


def decide_visibility(
    case: GraphInput, known: Dependencies, groups: Sequence[Longs], models: Mapping[str, Validity], deadline: float
) -> tuple[dict[str, Validity], list[Broken]]:
    """Decide the read-atomic and causal models whose verdict is still unknown.

    Args:
        case: the history.
        known: its certain dependencies.
        groups: the components of the dependency graph with real time.
        models: what is known about all models.
        deadline: when to give up, in seconds of ``time.process_time()``.

    Returns:
        All models, and the weakest ones of these that are broken.
    """
    decided = dict(models)
    scope = None
    found: dict[int, Constraints] = {}
    broken: list[Broken] = []
    for order in reversed(range(len(ORDERS))):
        for causal in (True, False):
            model = VISIBILITY[causal][order]
            if model is None or decided[model] != "unknown":
                continue
            if scope is None:
                scope = Visibility(case, known, _members(case, groups))
            # The constraints of a weaker model are among those of a stronger one, unless dependencies have a cycle.
            within = next((found[up] for up in range(order, len(ORDERS)) if up in found), None)
            try:
                constraints = scope.constraints(order, causal=causal, within=within, deadline=deadline)
            except OutOfTime:
                continue
            if causal:
                found[order] = constraints
            decided[model] = not constraints.is_cyclic.any()
            if not decided[model]:
                broken.append(Broken(model, _NAMES[model], order, causal, scope, constraints))
            decided = closed(decided)
    weakest = weakest_broken({breach.model: False for breach in broken})
    return decided, [breach for breach in broken if breach.model in weakest]


def _members(case: GraphInput, groups: Sequence[Longs]) -> Longs | None:
    """Return the transactions in the cyclic ``groups`` and the writers that they read from; None means all.

    This selection is enough only if the order of all versions is known.

    Then a missed write closes a cycle of dependencies, through the writer of the version that was read instead.
    """
    if case.key is not None and not case.prefix:
        return None
    inside = np.zeros(len(case.process), bool)
    for group in groups:
        inside[group] = True
    writer = case.versions.writer[case.read_version[inside[case.read_txn]]]
    inside[writer[writer >= 0]] = True
    return np.flatnonzero(inside)


class MissedWrite:
    """Explains a broken model by one write that a transaction missed."""

    def __init__(self, broken: Broken, narrator: GraphNarrator) -> None:
        self._broken = broken
        self._scope = broken.scope
        self._found = broken.found
        self._narrator = narrator

    def explained(self) -> Explained:
        """Explain how the reader saw the writer, what it read instead, and why that was older."""
        scope = self._scope
        narrator = self._narrator
        at, before = self._shortest()
        writer, version = int(self._found.missed.writer[at]), int(self._found.missed.version[at])
        seen_through = self._visibility_path(at)
        mine = np.flatnonzero((scope.writer == writer) & (scope.key == scope.key[version]))
        reader = self._member(seen_through[-1])
        written = int(scope.versions[mine[-1]])
        why = narrator.missed(reader, int(scope.versions[version]), written)
        edges = [self._seen(a, b) for a, b in pairwise(seen_through)]
        edges.append(narrator.edge(reader, self._member(writer), RW, why))
        older = [self._came_before(a, b) for a, b in pairwise(before) if a != scope.n - 1]
        txns = [self._member(node) for node in dict.fromkeys([*seen_through, *before]) if node < scope.n - 1]
        who = narrator.describe_all(txns)
        what = _MISSED_CAUSE if len(edges) > _FEWEST else _WHAT[edges[0].label]
        text = [f"a transaction {what}, among {len(txns)} transactions: {who}.", *(edge.why for edge in edges)]
        if before[0] == scope.n - 1:
            text.append(f"So {narrator.name(reader)} read the initial value, although it had seen a later one.")
        else:
            text += [*older, f"So the value that {narrator.name(reader)} read was older than one that it had seen."]
        return txns, " ".join(text), edges

    def _shortest(self) -> tuple[int, list[int]]:
        """Choose a missed write with a short explanation.

        Return its index, and the path from the writer of the version that was read to the missed writer.
        """
        scope = self._scope
        missed, given, size, component, _ = self._found
        instead = scope.writer[missed.version]
        inside = np.flatnonzero(component[missed.writer] == component[instead])
        inside = inside[np.argsort(missed.writer[inside], kind="stable")]
        graph = Digraph.of(size, [*given, scope.forced(missed)])
        best: tuple[int, list[int]] = (-1, [])
        for tried, at in enumerate(inside.tolist()):
            if best[1] and (tried > _TRIED or len(best[1]) == _FEWEST):
                break
            is_end = np.zeros(size, bool)
            is_end[missed.writer[at]] = True
            path = [node for node in graph.shortest_path(int(instead[at]), is_end) if node < scope.n]
            if path and (not best[1] or len(path) < len(best[1])):
                best = at, path
        return best

    def _visibility_path(self, at: int) -> list[int]:
        missed = self._found.missed
        writer, version = int(missed.writer[at]), int(missed.version[at])
        return self._scope.visibility_path(writer, version, self._broken.order, causal=self._broken.causal)

    def _member(self, txn: int) -> int:
        return int(self._scope.members[txn])

    def _seen(self, source: int, target: int) -> Edge:
        """Return the reason why a transaction saw another one."""
        narrator = self._narrator
        a = self._member(source)
        b = self._member(target)
        if _has(self._scope.seen, source, target):
            return narrator.edge(a, b, WR)
        shown = f"{narrator.name(b)} read a list that shows what {narrator.name(a)} appended."
        return self._ordered(source, target) or narrator.edge(a, b, WR, shown)

    def _ordered(self, source: int, target: int) -> Edge | None:
        order = ORDERS[self._broken.order]
        intervals = self._scope.intervals
        is_same = self._scope.process[source] == self._scope.process[target]
        if not order or not (is_same or order == "realtime"):
            return None
        if not NEVER < intervals.completed[source] < intervals.invoked[target]:
            return None
        return self._narrator.edge(self._member(source), self._member(target), order)

    def _came_before(self, source: int, target: int) -> str:
        """Say why a transaction must have come before another one."""
        scope = self._scope
        narrator = self._narrator
        a, b = self._member(source), self._member(target)
        for label, edges in ((WR, scope.seen), (WW, scope.written)):
            if _has(edges, source, target):
                return narrator.dependency(a, b, label)
        if ordered := self._ordered(source, target):
            return ordered.why
        missed = self._found.missed
        at = np.flatnonzero((missed.writer == source) & (scope.writer[missed.version] == target))
        reader = narrator.name(self._member(self._visibility_path(int(at[0]))[-1]))
        one, other = narrator.name(a), narrator.name(b)
        return f"{one} wrote before {other}, because {reader} had seen both and read what {other} wrote."


def _has(edges: Edges, source: int, target: int) -> bool:
    return bool(((edges.source == source) & (edges.target == target)).any())
