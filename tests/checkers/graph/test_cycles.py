"""The reported cycles exist in the graph, and have the lowest possible level."""

import random
from itertools import pairwise

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.graph.cycles import find_cycles
from quorumquake.checkers.graph.dsg import NEVER, RW, WR, WW, Edges, Intervals
from quorumquake.checkers.graph.levels import (
    HIGHEST,
    NONADJACENT,
    REALTIME,
    broken,
    groups_at,
    ordered,
    process_edges,
    within,
)
from quorumquake.checkers.graph.order_search import parts_of
from tests.support.properties import examples

ORDER = ["G0", "G1c", "G-single", "G-nonadjacent", "G2-item"]
SUFFIXES = ["", "-process", "-realtime"]


def level(labels):
    """Return the level of a closed walk."""
    if RW not in labels:
        return 1 if WR in labels else 0
    if labels.count(RW) == 1:
        return 2
    adjacent = any(pair == (RW, RW) for pair in pairwise([*labels, labels[0]]))
    return 4 if adjacent else 3


def cycles_by_force(edges):
    """All simple cycles, each edge by any of its labels: the level, and the transactions."""
    labels = {}
    for label, pairs in edges.items():
        for pair in pairs:
            labels.setdefault(pair, set()).add(label)
    found = []
    for cycle in nx.simple_cycles(nx.DiGraph(list(labels))):
        walks = [[]]
        for pair in zip(cycle, cycle[1:] + cycle[:1], strict=True):
            walks = [[*walk, label] for walk in walks for label in labels[pair]]
        found += [(level(walk), cycle) for walk in walks]
    return found


def arrays(pairs):
    return Edges(np.array([a for a, _ in pairs], np.int32), np.array([b for _, b in pairs], np.int32))


def draw(seed):
    rng = random.Random(seed)
    n = rng.randint(2, 6)
    edges = {WW: set(), WR: set(), RW: set()}
    for _ in range(rng.randint(n, 2 * n)):
        edges[rng.choice([WW, WR, WR, RW, RW, RW])].add(tuple(rng.sample(range(n), 2)))
    # Begin and end, so that transactions are numbered by their invocation.
    events = sorted(rng.sample(range(40), 2 * n))
    begins = [events[2 * i] for i in range(n)] if rng.random() < 0.5 else events[:n]
    ends = [begin + rng.choice([1, 1, 5, 60]) for begin in begins]
    # No position is both an invocation and a completion.
    invoked = [NEVER if rng.random() < 0.1 else 2 * begin for begin in begins]
    completed = [NEVER if rng.random() < 0.1 else 2 * end - 1 for end in ends]
    intervals = Intervals(np.array(invoked, np.int32), np.array(completed, np.int32), 200)
    process = []
    for i in range(n):  # a process does one thing at a time
        free = [
            p
            for p in range(3)
            if all(completed[j] != NEVER and ends[j] <= begins[i] for j in range(i) if process[j] == p)
        ]
        process.append(rng.choice([*free, 10 + i]))
    return n, edges, intervals, np.array(process)


def ordered_by_force(n, edges, intervals, process):
    """Return three graphs: the dependencies, these with process order, and these with real-time order as well."""
    order = [
        (a, b)
        for a in range(n)
        for b in range(n)
        if a != b
        and NEVER not in (intervals.completed[a], intervals.invoked[b])
        and intervals.completed[a] < intervals.invoked[b]
    ]
    own = [(a, b) for a, b in order if process[a] == process[b]]
    return [edges, edges | {"process": own}, edges | {"process": own, "realtime": order}]


def lowest_walk(n, graph):
    """The lowest of the four levels that a closed walk reaches: by the states a walker can be in."""

    def closes(allowed, calm_only):
        steps = {(a, b, label) for label, pairs in graph.items() if label in allowed for a, b in pairs}
        for start in range(n):
            for entered in (False, True):
                seen, todo = set(), [(start, entered)]
                while todo:
                    at, by_rw = todo.pop()
                    for a, b, label in steps:
                        if a == at and not (calm_only and by_rw and label == RW) and (b, label == RW) not in seen:
                            seen.add((b, label == RW))
                            todo.append((b, label == RW))
                if (start, entered) in seen:
                    return True
        return False

    order = {"process", "realtime"}
    for lowest, (allowed, calm_only) in enumerate([
        ({WW} | order, False),
        ({WW, WR} | order, False),
        ({WW, WR, RW} | order, True),
        ({WW, WR, RW} | order, False),
    ]):
        if closes(allowed, calm_only):
            return lowest
    return 4


FORBIDDEN = (1, 2, 4, 5)  # how many names of ``ORDER`` each level forbids


@pytest.mark.long
@settings(max_examples=examples(300), deadline=None, derandomize=True)
@given(st.integers(0, 2**32))
def test_each_broken_model_is_explained_by_the_fewest_transactions(seed):
    n, edges, intervals, process = draw(seed)
    graphs = ordered_by_force(n, edges, intervals, process)
    arrayed = {label: arrays(sorted(pairs)) for label, pairs in edges.items()}
    reported, more = find_cycles(arrayed, arrayed, intervals, process, [np.arange(n)])
    assert not more
    assert [len(cycle.steps) for cycle in reported] == sorted(len(cycle.steps) for cycle in reported)
    found = []
    for name, steps in reported:
        labels = [label for _, _, label in steps]
        suffix = max((s for s in SUFFIXES if s[1:] in labels), default="")
        assert all((a, b) in graphs[2][label] for a, b, label in steps)
        assert all(one[1] == other[0] for one, other in pairwise([*steps, steps[0]]))
        assert ORDER[level(labels)] + suffix == name
        found.append((level(labels), SUFFIXES.index(suffix), {a for a, _, _ in steps}))

    def last(cycle):
        return max((int(intervals.invoked[txn]), txn) for txn in cycle)

    for order, graph in enumerate(graphs):
        cycles = cycles_by_force(graph)
        for weaker, forbidden in pairwise((0, *FORBIDDEN)):
            broken = [set(cycle) for reached, cycle in cycles if reached < forbidden]
            whole = nx.Graph((a, b) for cycle in broken for a in cycle for b in cycle)
            for component in nx.connected_components(whole):
                fewest = min(len(cycle) for cycle in broken if cycle <= component)
                shown = [each for each in found if each[0] < forbidden and each[1] <= order and each[2] <= component]
                assert min(len(txns) for _, _, txns in shown) == fewest
                earliest = min(last(cycle) for cycle in broken if cycle <= component and len(cycle) == fewest)
                own = [txns for reached, suffix, txns in shown if reached >= weaker and suffix == order]
                assert not own or earliest in {last(txns) for _, _, txns in shown if len(txns) == fewest}


@settings(max_examples=examples(500), deadline=None, derandomize=True)
@given(st.integers(0, 2**32))
def test_every_level_and_order_is_decided(seed):
    n, edges, intervals, process = draw(seed)
    graph = {label: arrays(sorted(pairs)) for label, pairs in edges.items()}
    found = broken(graph, intervals, process, groups_at(ordered(graph, intervals, process, REALTIME), HIGHEST))
    for order, lowest in enumerate(found):
        graph = ordered_by_force(n, edges, intervals, process)[order]
        by_force = lowest_walk(n, graph)
        assert lowest == by_force


@pytest.mark.long
@settings(max_examples=examples(500), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.sampled_from([NONADJACENT, HIGHEST]), st.integers(0, REALTIME), st.integers(1, 4))
def test_each_part_of_a_component_gets_its_own_cycle(seed, level, order, at_most):
    _, edges, intervals, process = draw(seed)
    graph = {label: arrays(sorted(pairs)) for label, pairs in edges.items()}
    for group in groups_at(ordered(graph, intervals, process, order), level):
        inner, own = within(graph, intervals, group)
        parts = parts_of(ordered(inner, own, process[group], order), level, at_most)
        assert parts
        assert len(parts) == 1 or max(map(len, parts)) <= at_most
        members = np.concatenate(parts).tolist()
        assert len(members) == len(set(members))
        for part in parts:
            alone, times = within(inner, own, part)
            assert groups_at(ordered(alone, times, process[group][part], order), level)


def test_a_ring_of_small_cycles_is_explained_by_the_small_ones():
    rings, size = 50, 8
    n = rings * size
    place = np.arange(n, dtype=np.int32)
    ring = np.where(place % size == size - 1, place - size + 1, place + 1).astype(np.int32)
    link = np.arange(size - 1, n, size, dtype=np.int32)
    whole = Edges(np.concatenate((place, link)), np.concatenate((ring, (link + 1) % n)))
    graph = {WW: whole, WR: arrays([]), RW: arrays([])}
    intervals = Intervals(2 * place, 2 * place + 1, 2 * n)
    parts = parts_of(ordered(graph, intervals, np.zeros(n), 0), HIGHEST, 20)
    assert [part.tolist() for part in parts] == [list(range(at, at + size)) for at in range(0, n, size)]


@pytest.mark.parametrize("n", [50, pytest.param(5000, marks=pytest.mark.long)])
def test_a_long_cycle_is_shortened_by_an_edge_of_real_time(n):
    """Each transaction read from the one before it, and the first from the last."""
    place = np.arange(n, dtype=np.int32)
    graph = {WW: arrays([]), WR: Edges(place, np.roll(place, -1)), RW: arrays([])}
    reported, _ = find_cycles(graph, graph, Intervals(2 * place, 2 * place + 1, 2 * n), place, [place])
    assert [(cycle.name, len(cycle.steps)) for cycle in reported] == [("G1c-realtime", 2), ("G1c", n)]


def test_process_order_needs_known_times():
    intervals = Intervals(np.array([0, NEVER, 4, 6], np.int32), np.array([1, 3, 5, NEVER], np.int32), 8)
    edges = process_edges(intervals, np.array([0, 0, 0, 0]))
    assert set(zip(edges.source.tolist(), edges.target.tolist(), strict=True)) == {(0, 2), (1, 2), (2, 3)}
