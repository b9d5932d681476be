"""Decides all consistency models of transactions, and explains the cycles that break them.

The dependency graph decides most models. A search decides the rest if the order of some versions is open.
"""

import math
import time
from collections.abc import Callable, Collection, Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.graph.acyclicity_solver import OutOfTime
from quorumquake.checkers.graph.atomicity import Broken, MissedWrite, decide_visibility
from quorumquake.checkers.graph.cycles import find_cycles
from quorumquake.checkers.graph.dsg import RW, Dependencies, GraphInput, edges_of_pairs, with_orders
from quorumquake.checkers.graph.explain import GraphNarrator, explain_cycle, explain_refutation
from quorumquake.checkers.graph.levels import HIGHEST, NONADJACENT, REALTIME, broken, groups_at, ordered
from quorumquake.checkers.graph.order_search import Orders, Refutation
from quorumquake.checkers.graph.serial_order import EffectMoments, groups_in_time, moments_of
from quorumquake.checkers.graph.version_orders import Chains, chains_of, prefix_pairs
from quorumquake.checkers.models import GRID, ORDERS, TRANSACTIONAL, VISIBLE, answer, closed, is_below
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.verdict import Anomaly, Doubt, Validity, Verdict

UNASKED_S: Final = 20.0  # of search for models that the user did not ask for

# The largest dependency graph whose cycles networkx detects. At this size, ``benchmarks/bench_cycles.py`` measures
# 0.97 s for a bank, and 0.09 s with scipy, without imports.
USUAL_TRANSACTIONS: Final = 25_000
USUAL_DEPENDENCIES: Final = 1_000_000

Cell = tuple[int, int]  # the level and the order of a model in ``checkers.models.GRID``


class Decision(NamedTuple):
    """The verdicts on all models, with the reasons.

    Attributes:
        known: the dependencies that are certain under every model.
        isolated: the dependencies that are certain from snapshot isolation on.
        groups: the transactions of each component of these graphs, with real time.
        models: whether some order of the versions satisfies each model of ``GRID``.
        refuted: models that the certain dependencies allow, but no order of the versions satisfies.
    """

    known: Dependencies
    isolated: Dependencies
    groups: list[Longs]
    models: dict[str, Validity]
    refuted: list[Refutation]


def decide(
    case: GraphInput,
    asked: Collection[str] = (),
    deadline: float = math.inf,
    report: Callable[[dict[str, Validity]], None] = lambda _: None,
    ruled_out: Collection[str] = (),
) -> Decision:
    """Decide all models that the graph decides, and by search the requested models and weaker ones.

    Levels below snapshot isolation need no search: if the ``ww`` and ``wr`` edges have no cycle, the versions can
    follow their topological order. From snapshot isolation on, a transaction directly replaces the version that it had
    read. So the chain of the initial version comes before all others.

    Args:
        case: the history.
        asked: the names of the requested models; empty for all. Weaker models get 20 s at most.
        deadline: when the search gives up, in seconds of ``time.process_time()``.
        report: receives the verdicts whenever there are new ones.
        ruled_out: models that are broken for other reasons and need no search.
    """
    chains = chains_of(case)
    known, isolated = certain_dependencies(case, chains)
    moments = moments_of(isolated, case.intervals)
    groups, cells = _detect_cycles(case, known, isolated, moments)
    if chains is None or not chains.are_open:
        return Decision(known, isolated, groups, _named(cells), [])
    cells |= {cell: False for cell in cells if _name(cell) in ruled_out}
    refuted = _search(Orders(case, chains, isolated, moments), cells, asked, deadline, report)
    wanted = [cell for cell, valid in cells.items() if valid != "unknown" or _is_wanted(cell, asked)]
    return Decision(known, isolated, groups, _named({cell: cells[cell] for cell in wanted}), refuted)


def certain_dependencies(case: GraphInput, chains: Chains | None) -> tuple[Dependencies, Dependencies]:
    """Return the dependencies that are certain under every model, and those from snapshot isolation on."""
    known = case.dependencies()
    if chains is None:
        return known, known
    orders = edges_of_pairs(case, *prefix_pairs(case, chains))
    isolated = with_orders(known, orders)
    return isolated if case.prefix else with_orders(known, orders, label=RW), isolated


def _detect_cycles(
    case: GraphInput, known: Dependencies, isolated: Dependencies, moments: EffectMoments
) -> tuple[list[Longs], dict[Cell, Validity]]:
    """Return the strongly connected groups of transactions under the strictest model, and each model's verdict.

    The cycles that other models forbid lie within these groups. ``known`` has the dependencies under every model, and
    ``isolated`` the same edges with the labels that hold from snapshot isolation on.

    The verdicts are keyed by (isolation level, order), where the order is none, process or real time.
    """
    intervals, process = case.intervals, case.process
    size = sum(len(edges.source) for edges in isolated.values())
    is_usual = not case.is_trial and len(process) <= USUAL_TRANSACTIONS and size <= USUAL_DEPENDENCIES
    if is_usual:
        groups = groups_at(ordered(isolated, intervals, process, REALTIME, by_networkx=True), HIGHEST)
    else:
        groups = groups_in_time(case, isolated, moments, REALTIME, HIGHEST)
    lowest = broken(known, intervals, process, groups, by_networkx=is_usual)
    from_isolation = lowest if known is isolated else broken(isolated, intervals, process, groups, by_networkx=is_usual)
    return groups, {
        (level, order): level < (lowest if level < NONADJACENT else from_isolation)[order]
        for level in range(HIGHEST + 1)
        for order in range(len(ORDERS))
    }


def _search(
    orders: Orders,
    cells: dict[Cell, Validity],
    asked: Collection[str],
    deadline: float,
    report: Callable[[dict[str, Validity]], None],
) -> list[Refutation]:
    """Search for version orders that satisfy the requested and weaker models; return the refutations.

    ``cells`` has the verdict by (isolation level, order), and is updated. ``report`` gets the verdicts so far, by model
    name, before each search.
    """
    left = [cell for cell, valid in cells.items() if valid and cell[0] >= NONADJACENT]
    cells |= dict.fromkeys(left, "unknown")
    refuted: list[Refutation] = []
    wanted = [cell for cell in left if _is_wanted(cell, asked)]
    wanted.sort(key=lambda cell: (_name(cell) in asked, sum(cell), cell))
    while wanted:
        report(_named(cells))
        cell = wanted.pop()
        if cells[cell] != "unknown":
            continue
        now = time.process_time()
        if asked and _name(cell) not in asked:
            deadline = min(deadline, now + UNASKED_S)
        try:
            found = orders.settle(*cell, now + (deadline - now) / (2 if wanted else 1))
        except OutOfTime:
            continue
        if found is not None:
            refuted.append(found)
        for other in cells:
            if all(a >= b for a, b in (zip(other, cell, strict=True) if found else zip(cell, other, strict=True))):
                cells[other] = found is None
    return refuted


def _name(cell: Cell) -> str:
    return GRID[cell[0]][cell[1]]


def _is_wanted(cell: Cell, asked: Collection[str]) -> bool:
    """Whether the model of ``cell`` is requested, or weaker than a requested one. An empty ``asked`` means all."""
    return not asked or is_below(_name(cell), asked)


def _named(cells: dict[Cell, Validity]) -> dict[str, Validity]:
    return {_name(cell): valid for cell, valid in cells.items()}


def judge_graph(
    name: str, case: GraphInput, found: FoundAnomalies, narrator: GraphNarrator, context: CheckContext
) -> Verdict:
    """Decide the models, and explain the cycles that break them, for the checker with this name.

    ``found`` has the anomalies without a cycle. The cycles are added to them.
    """
    counts = found.counts
    anomalies = found.anomalies

    def report(decided: dict[str, Validity]) -> None:
        models = _models(decided, anomalies)
        context.report(Verdict(name, answer(models, context.asked), anomalies, dict(counts), models=models))

    ruled_out = {model for anomaly in anomalies for model in anomaly.rules_out}
    decision = decide(case, context.asked, context.deadline, report, ruled_out)
    groups = decision.groups
    cycles, more = find_cycles(decision.known, decision.isolated, case.intervals, case.process, groups)
    for cycle in cycles:
        found.add(cycle.name, explain_cycle, cycle.name, cycle.steps, narrator)
    left = [model for model, valid in decision.models.items() if valid == "unknown"]
    notes = [f"the search ran out of time for {', '.join(left)}"] if left else []
    if more:
        notes.append(f"there are more than the {len(cycles)} cycles that were counted")
    for refutation in _weakest(decision.refuted):
        anomalies.append(explain_refutation(refutation, narrator))
        counts[anomalies[-1].name] += 1
    models, broken = _decide_visible(case, decision, _models(decision.models, anomalies), context)
    for breach in broken:
        found.add(breach.name, MissedWrite(breach, narrator).explained)
    sort_anomalies(anomalies, context.asked)
    return Verdict(
        name,
        valid=answer(models, context.asked),
        shortfall=answer(models, context.asked) == "unknown",
        doubts=[Doubt.OUT_OF_TIME] if left else [],
        anomalies=anomalies,
        counts=dict(counts),
        models=models,
        details={
            "edges": {label: len(edges.source) for label, edges in decision.known.items()},
            "components": len(groups),
            "largest_component": max((len(group) for group in groups), default=0),
        },
        note="; ".join(notes),
    )


def _decide_visible(
    case: GraphInput, decision: Decision, models: dict[str, Validity], context: CheckContext
) -> tuple[dict[str, Validity], list[Broken]]:
    """Decide the read-atomic and causal models, unless only weaker ones are requested: they are slow to decide.

    Returns:
        All models, and the broken ones to report. Only a check that asks for these models has their anomalies, because
        files that list accepted ones for other checks do not name them.
    """
    if not any(is_below(model, context.asked) for model in VISIBLE):
        return {model: valid for model, valid in models.items() if valid != "unknown" or model not in VISIBLE}, []
    is_asked = not set(context.asked).isdisjoint(VISIBLE)
    limit = context.deadline if is_asked else min(context.deadline, time.process_time() + UNASKED_S)
    models, broken = decide_visibility(case, decision.known, decision.groups, models, limit)
    return models, broken if is_asked else []


def _weakest(refuted: Sequence[Refutation]) -> list[Refutation]:
    """Return the refutations of the weakest models; these also refute all stronger ones."""
    return [
        one
        for one in refuted
        if not any(other is not one and other.level <= one.level and other.order <= one.order for other in refuted)
    ]


def _models(decided: dict[str, Validity], anomalies: list[Anomaly]) -> dict[str, Validity]:
    """Merge the verdicts of the graph with the models that the anomalies rule out."""
    broken = {model for anomaly in anomalies for model in anomaly.rules_out}
    models: dict[str, Validity] = {
        model: False if model in broken else valid
        for model, valid in {**dict.fromkeys(VISIBLE, "unknown"), **decided}.items()
        if model in TRANSACTIONAL
    }
    return closed(models)


def sort_anomalies(anomalies: list[Anomaly], asked: Sequence[str]) -> None:
    """Sort anomalies: first those that break a requested model, then those with the fewest operations."""
    anomalies.sort(key=lambda anomaly: (set(asked).isdisjoint(anomaly.rules_out), len(anomaly.ops), max(anomaly.ops)))
