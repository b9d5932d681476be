"""Read atomicity and causal consistency of transactions: what breaks them, and how the anomalies are explained."""

import random

import networkx as nx
import numpy as np
import pytest

from quorumquake.checkers.graph import causes, visibility
from quorumquake.checkers.graph.digraph import Reachability, greatest_before
from quorumquake.checkers.graph.dsg import Edges
from quorumquake.checkers.models import (
    READ_ATOMIC,
    SESSION_READ_ATOMIC,
    SNAPSHOT_ISOLATION,
    STRICT_SERIALIZABLE,
    STRONG_READ_ATOMIC,
    STRONG_TRANSACTIONAL_CAUSAL,
    TRANSACTIONAL_CAUSAL,
    VISIBLE,
    stronger,
)
from tests.checkers.txn.txns import Txns

# Histories of transactions by their process, the weakest model that is broken, and the anomaly with its operations.
CASES = {
    "half of a transaction": (
        "rw-register",
        [(0, "w x 1; w y 1"), (1, "w x 2; w y 2"), (2, "r x 2; r y 1")],
        READ_ATOMIC,
        "fractured-read",
        {0, 2, 4},
    ),
    "half of a transaction that was the first": (
        "rw-register",
        [(0, "w x 1; w y 1"), (1, "r x 1; r y nil")],
        READ_ATOMIC,
        "fractured-read",
        {0, 2},
    ),
    "own earlier write missed": (
        "rw-register",
        [(0, "w x 1"), (0, "r x nil")],
        SESSION_READ_ATOMIC,
        "fractured-read-process",
        {0, 2},
    ),
    "stale read": (
        "rw-register",
        [(0, "w x 1"), (1, "r x nil")],
        STRONG_READ_ATOMIC,
        "fractured-read-realtime",
        {0, 2},
    ),
    "the answer without the question": (
        "rw-register",
        [(0, "w question 1"), (1, "r question 1; w answer 1"), (2, "r answer 1; r question nil")],
        TRANSACTIONAL_CAUSAL,
        "causality-violation",
        {0, 2, 4},
    ),
    "an element of a list without the rest": (
        "list-append",
        [(0, "a x 1; a y 1"), (1, "a x 2"), (2, "r x [1,2]; r y nil")],
        TRANSACTIONAL_CAUSAL,
        "causality-violation",
        {0, 4},
    ),
    "the last element of a list without the rest": (
        "list-append",
        [(0, "a x 1; a y 1"), (2, "r x [1]; r y nil")],
        READ_ATOMIC,
        "fractured-read",
        {0, 2},
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_missed_writes_are_explained(name):
    family, txns, model, anomaly, ops = CASES[name]
    history = Txns(family)
    for process, text in txns:
        history.txn(process, text)
    verdict = history.judge(models=(model,))
    assert verdict.valid is False
    broken = {each for each in VISIBLE if verdict.models[each] is False}
    assert broken >= set(stronger(model)) & set(VISIBLE)
    assert not any(each != model and model in stronger(each) for each in broken)
    found = next(each for each in verdict.anomalies if each.name == anomaly)
    assert set(found.ops) == ops
    assert all(f"T{op} (index {op}, process " in found.explanation for op in ops)
    assert found.cycle[-1].label == "rw"
    assert {end for edge in found.cycle for end in (edge.source, edge.target)} <= ops


def test_a_causal_store_need_not_agree_on_concurrent_writes():
    """Two readers see two independent writes in opposite orders (long fork)."""
    history = Txns("rw-register").txn(0, "w x 1").txn(1, "w y 1").txn(2, "r x 1; r y nil").txn(3, "r x nil; r y 1")
    models = history.judge(models=(TRANSACTIONAL_CAUSAL, SNAPSHOT_ISOLATION)).models
    assert models[TRANSACTIONAL_CAUSAL] is True
    assert models[SNAPSHOT_ISOLATION] is False


def test_files_of_accepted_anomalies_stay_complete():
    """Without a request for these models, a broken one brings no anomaly that such a file does not name."""
    history = Txns().txn(0, "a x 1; a y 1").txn(1, "r x [1]; r y nil")
    names = {"fractured-read", "fractured-read-realtime", "causality-violation"}
    assert names.isdisjoint(history.judge(models=(STRICT_SERIALIZABLE,)).counts)
    assert "fractured-read" in history.judge(models=(STRONG_TRANSACTIONAL_CAUSAL,)).counts


@pytest.fixture
def small_parts(monkeypatch):
    """Let small histories take many blocks and passes, as large ones do."""
    monkeypatch.setattr(causes, "BLOCK", 2)
    monkeypatch.setattr(causes, "CELLS", 40)
    monkeypatch.setattr(causes, "AT_ONCE", 1)
    monkeypatch.setattr(visibility, "_READERS", 1)


@pytest.mark.usefixtures("small_parts")
@pytest.mark.parametrize("seed", range(12))
def test_the_clocks_count_what_reaches_each_vertex(seed):
    """The graph may have cycles, and vertices whose numbers contradict its order."""
    rng = random.Random(seed)
    size, lines = rng.randint(2, 40), rng.randint(1, 6)
    edges = [(a, min(max(a + rng.randint(-2, 6), 0), size - 1)) for a in rng.choices(range(size), k=size)]
    marks = [(vertex, vertex % lines, rng.randint(1, 40_000)) for vertex in rng.sample(range(size), size // 2)]
    lines = max(line for _, line, _ in marks) + 1
    expected = np.zeros((size, lines), np.int64)
    for vertex, line, turn in marks:
        expected[vertex, line] = turn
    for a, b in edges * size:
        expected[b] = np.maximum(expected[a], expected[b])
    one, other = (np.array(rng.choices(range(size), k=size)) for _ in range(2))
    found = np.zeros((2, size, lines), np.int64)
    graph = [Edges(*np.array(edges, np.int32).T)]
    for part in causes.clocks_of(size, graph, causes.Marks(*np.array(marks).T), (one, other)):
        for line in part.lines:
            found[:, part.pairs, line] += [part.table[part.one + line], part.table[part.other + line]]
    assert found.tolist() == [expected[one].tolist(), expected[other].tolist()]


def sometimes_stale(rng):
    """Return serial transactions that read one key and write another one, and whether they are causally consistent."""
    history, writers, last = Txns("rw-register"), {key: [0] for key in "abcdef"}, {}
    causal, order = nx.DiGraph(), nx.DiGraph()
    for txn in range(1, 25):  # each writes its number, and 0 stands for the initial values
        process, (read, written) = rng.randrange(10), rng.sample(list(writers), 2)
        seen = rng.choice(writers[read][-2:]) if rng.random() < 0.25 else writers[read][-1]
        history.txn(process, f"r {read} {seen or 'nil'}; w {written} {txn}")
        causal.add_edges_from([(seen, txn), (last.get(process, 0), txn)])
        order.add_edges_from((other, seen) for other in nx.ancestors(causal, txn) & set(writers[read]) - {seen})
        last[process] = txn
        writers[written].append(txn)
    return history, nx.is_directed_acyclic_graph(nx.compose(causal, order))


@pytest.mark.long
@pytest.mark.usefixtures("small_parts")
def test_a_check_in_small_parts_agrees_with_the_definition():
    decided = set()
    for seed in range(25):
        history, is_causal = sometimes_stale(random.Random(seed))
        models = history.judge(models=(TRANSACTIONAL_CAUSAL,)).models
        assert models[TRANSACTIONAL_CAUSAL] is is_causal
        decided.add((models[SESSION_READ_ATOMIC], is_causal, models[STRONG_TRANSACTIONAL_CAUSAL]))
    assert decided >= {(True, False, False), (True, True, False)}


@pytest.mark.parametrize("seed", range(8))
def test_the_greatest_value_that_reaches_each_vertex(seed):
    """A long path takes too many rounds, and is searched."""
    rng = random.Random(seed)
    size = rng.randint(1, 100)
    edges = [(rng.randrange(size), rng.randrange(size)) for _ in range(size // 20)]
    edges += [(vertex, vertex + 1) for vertex in range(size - 1) if seed % 2 or rng.random() < 0.7]
    expected = [rng.randrange(-20, 20) - vertex * 4 for vertex in range(size)]
    found = greatest_before(np.array(expected), Edges(*np.array(edges, np.int32).reshape(-1, 2).T))
    for a, b in edges * size:
        expected[b] = max(expected[a], expected[b])
    assert found.tolist() == expected


@pytest.mark.parametrize("seed", range(12))
def test_the_first_source_that_reaches_each_vertex(seed):
    rng = random.Random(seed)
    size = rng.randint(1, 120)
    hubs = [0] if seed % 2 else range(size)  # a vertex with more edges than one step of the search takes
    edges = [(rng.choice(hubs), rng.randrange(size)) for _ in range(rng.randint(0, 300))]
    edges += [(vertex, vertex + 1) for vertex in range(size - 1) if rng.random() < 0.5]
    source, target = np.array(edges, np.int32).reshape(-1, 2).T
    sources = rng.sample(range(size), rng.randint(0, size))
    expected = [-1] * size
    for place, start in enumerate(sources):
        left = [start]
        while left:
            if expected[vertex := left.pop()] < 0:
                expected[vertex] = place
                left += [b for a, b in edges if a == vertex]
    assert Reachability(size, [Edges(source, target)]).first(np.array(sources, np.int64)).tolist() == expected
