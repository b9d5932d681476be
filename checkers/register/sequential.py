"""Decides sequential consistency: one order of all operations that keeps the order of each process.

All registers must be judged together, and the problem is NP-complete. Each operation becomes a transaction, and the
history is sequentially consistent if these transactions are strong-session-serializable (``checkers.graph``). If an
observed value was written more than once, its writer is unknown. Then a search tries interleavings of the processes.
"""

import time
from collections.abc import Mapping
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.graph.acyclicity_solver import OutOfTime
from quorumquake.checkers.graph.cycles import CycleFinder
from quorumquake.checkers.graph.dsg import NEVER, NONE, GraphInput, Intervals, Versions, edges_of_pairs, with_orders
from quorumquake.checkers.graph.levels import groups_at, ordered
from quorumquake.checkers.graph.order_search import Orders
from quorumquake.checkers.graph.version_orders import chains_of, prefix_pairs
from quorumquake.checkers.models import LEVELS, ORDERS, SERIALIZABLE
from quorumquake.checkers.register.causal import observers, places
from quorumquake.checkers.register.columns import CAS, READ, Operations, Sources
from quorumquake.checkers.register.search import IMPOSSIBLE, Action, step_register

_STEPS_BETWEEN_CLOCK_READS: Final = 256
_MEMO: Final = 2_000_000  # combinations; more would be gigabytes

ProcessStep = tuple[int, Action, bool, int]  # the key, the action, whether it certainly happened, when it was invoked
_State = tuple[tuple[int, ...], tuple[int, ...]]


def interleave(
    processes: list[list[ProcessStep]], initial: list[int], deadline: float, roots: Mapping[int, tuple[int, int]]
) -> bool:
    """Whether the steps of all processes can be interleaved so that every register allows them.

    This is a depth-first search. Its state is the number of steps that each process has done, and the values of all
    keys. A read that is next in its process and fits takes effect at once: it changes nothing.

    Args:
        processes: the steps of each process, in order. Only the last one may be uncertain to have happened.
        initial: the initial value of each key.
        deadline: when to give up, in seconds of ``time.process_time()``.
        roots: for some processes, another one and the number of its steps that must be done first.

    Raises:
        OutOfTime: the deadline has passed, or there are too many states.
    """
    start = _with_reads(processes, (0,) * len(processes), tuple(initial))
    stack = [start]
    seen = {start}
    rounds = 0
    while stack:
        rounds += 1
        if rounds % _STEPS_BETWEEN_CLOCK_READS == 0 and (time.process_time() > deadline or len(seen) > _MEMO):
            raise OutOfTime
        places, values = stack.pop()
        if all(at == len(own) or not own[at][2] for at, own in zip(places, processes, strict=True)):
            return True
        further: list[tuple[int, _State]] = []
        for process, own in enumerate(processes):
            at = places[process]
            if at == len(own) or own[at][1][0] == READ:
                continue
            if process in roots and places[roots[process][0]] < roots[process][1]:
                continue
            key, action, _, invoked = own[at]
            after = step_register(values[key], action)
            if after is IMPOSSIBLE:
                continue
            reached = (*places[:process], at + 1, *places[process + 1 :])
            state = _with_reads(processes, reached, (*values[:key], after, *values[key + 1 :]))
            if state not in seen:
                seen.add(state)
                further.append((invoked, state))
        # Try the earliest invocation first: the right order is rarely far from the order in time.
        stack += [state for _, state in sorted(further, reverse=True)]
    return False


def _with_reads(processes: list[list[ProcessStep]], places: tuple[int, ...], values: tuple[int, ...]) -> _State:
    reached = list(places)
    for process, own in enumerate(processes):
        at = reached[process]
        while at < len(own) and own[at][1][0] == READ:
            key, action, _, _ = own[at]
            if step_register(values[key], action) is IMPOSSIBLE:
                break
            at += 1
        reached[process] = at
    return tuple(reached), values


_LEVEL = LEVELS.index(SERIALIZABLE)
_ORDER = ORDERS.index("process")


class Contradiction(NamedTuple):
    """Why there is no order, by the numbers of operations.

    Attributes:
        steps: a cycle of operations that must precede each other, each step as (earlier, later, label).
        members: a few operations that have no order, if there is no such cycle.
    """

    steps: list[tuple[int, int, str]]
    members: list[int]


def sequential(ops: Operations, found: Sources, n: int, deadline: float) -> Contradiction | None:
    """Return why the operations have no sequentially consistent order; None if they have one.

    Args:
        ops: the operations that happened. No two cas may have replaced the same value.
        found: the writers of the observed values.
        n: the length of the history.
        deadline: when to give up, in seconds of ``time.process_time()``.

    Raises:
        OutOfTime: the deadline has passed.
    """
    if found.ambiguous.any():
        return None if _interleaves(ops, found, n, deadline) else Contradiction([], [])
    case = _case(ops, found, n)
    graph = case.dependencies()
    chains = chains_of(case)
    if chains is not None:
        graph = with_orders(graph, edges_of_pairs(case, *prefix_pairs(case, chains)))
    groups = groups_at(ordered(graph, case.intervals, case.process, _ORDER), _LEVEL)
    if groups:
        group = min(groups, key=len)
        cycle = next(CycleFinder(graph, case.intervals, case.process, group).shortest(_LEVEL, _ORDER))
        return Contradiction(cycle.steps, [])
    if chains is None or not chains.are_open:
        return None
    refuted = Orders(case, chains, graph).settle(_LEVEL, _ORDER, deadline)
    return Contradiction([], refuted.members) if refuted else None


def _interleaves(ops: Operations, found: Sources, n: int, deadline: float) -> bool:
    place = places(ops, found)
    processes: list[list[ProcessStep]] = [[] for _ in range(place.processes)]
    columns = (place.process, ops.key, ops.access, ops.slot, ops.old_slot, ops.completed, ops.invoked)
    for process, key, access, slot, old, completed, invoked in zip(
        *(column.tolist() for column in columns), strict=True
    ):
        processes[process].append((key, (access, slot, old), completed < n, invoked))
    branches = np.flatnonzero(place.branches).tolist()
    roots = {int(place.process[at]): (int(place.session[at]), int(place.earlier[at])) for at in branches}
    return interleave(processes, ops.initial.tolist(), deadline, roots)


def _case(ops: Operations, found: Sources, n: int) -> GraphInput:
    """Return the input for a dependency graph in which each register operation is a transaction.

    The versions are the initial values, then the written ones. ``n`` is the length of the history.
    """
    keys = len(ops.initial)
    writes = np.flatnonzero(ops.access != READ)
    version_of = np.full(len(ops.access) + keys, NONE, np.int32)
    version_of[len(ops.access) :] = np.arange(keys)
    version_of[writes] = keys + np.arange(len(writes))
    parent = np.full(keys + len(writes), NONE, np.int32)
    cas = np.flatnonzero((ops.access == CAS) & (found.writer >= 0))
    parent[version_of[cas]] = version_of[found.writer[cas]]
    readers = observers(ops, found)
    return GraphInput(
        Intervals(ops.invoked.astype(np.int32), np.where(ops.completed < n, ops.completed, NEVER).astype(np.int32), n),
        ops.process.astype(np.int32),
        Versions(np.concatenate((np.full(keys, NONE, np.int32), writes.astype(np.int32))), parent),
        readers.astype(np.int32),
        version_of[found.writer[readers]],
        np.concatenate((np.arange(keys), ops.key[writes])).astype(np.int32),
    )
