"""``quorumquake.dependency_graph``."""

import gzip
import json
import shutil
from itertools import permutations
from pathlib import Path

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import quorumquake as qq
from tests.support.properties import examples

RUNS = Path(__file__).parents[2] / "compat" / "runs" / "a653719"


def history_of(*txns, ends=()):
    """All transactions run at the same time, so the index of each is its place."""
    ends = [*ends, *[qq.OK] * len(txns)]
    ops = [qq.Op(0, 0, process, qq.INVOKE, "txn", txn) for process, txn in enumerate(txns)]
    ops += [qq.Op(0, 0, process, ends[process], "txn", txn) for process, txn in enumerate(txns)]
    return qq.History.from_ops(ops)


@pytest.mark.parametrize(
    ("txns", "edges"),
    [
        (
            ([["append", "x", 1]], [["append", "x", 2]], [["r", "x", [1]]], [["r", "x", [1, 2]]]),
            {(0, 1, "ww"), (0, 2, "wr"), (2, 1, "rw"), (1, 3, "wr")},
        ),
        (([["r", "x", None], ["w", "y", 1]], [["r", "y", None], ["w", "x", 1]]), {(0, 1, "rw"), (1, 0, "rw")}),
        (([["r", "x", None], ["w", "x", 1]], [["r", "x", None], ["w", "x", 2]]), {(0, 1, "rw"), (1, 0, "rw")}),
        (([["w", "x", 1], ["r", "y", 1]], [["w", "y", 1], ["r", "x", 1]]), {(0, 1, "wr"), (1, 0, "wr")}),
        (([["w", "x", 1]], [["w", "x", 2]]), set()),
        (([["w", "x", 1]], [["w", "x", 1]], [["r", "x", 1]]), set()),
    ],
    ids=["lists", "write skew", "lost update", "G1c", "open order", "open writer"],
)
def test_the_edges_are_the_certain_dependencies(txns, edges):
    graph = qq.dependency_graph(history_of(*txns))
    assert type(graph) is nx.MultiDiGraph
    assert list(graph) == list(range(len(txns)))
    assert set(graph.edges) == set(graph.edges(data="label")) == edges


def test_a_transaction_is_a_node_if_it_took_effect():
    txns = [[["append", key, 1]] for key in "xyz"]
    graph = qq.dependency_graph(history_of(*txns, [["r", "z", [1]]], ends=(qq.FAIL, qq.INFO, qq.INFO)))
    assert list(graph) == [2, 3]
    assert graph.nodes[2] == {"process": 2, "type": "info", "f": "txn", "value": txns[2]}


def test_the_initial_value_can_be_given():
    graph = qq.dependency_graph(history_of([["w", "x", 1]], [["r", "x", 7]]), initial=7)
    assert list(graph.edges) == [(1, 0, "rw")]


@given(st.permutations(2 * list(range(7))))
@settings(max_examples=examples(100))
def test_realtime_edges_are_the_fewest_that_give_the_order_in_time(events):
    ops = [
        qq.Op(0, at, txn, qq.OK if txn in events[:at] else qq.INVOKE, "txn", [["w", txn, 1]])
        for at, txn in enumerate(events)
    ]
    spans = [(events.index(txn), events.index(txn, events.index(txn) + 1)) for txn in set(events)]
    order = nx.DiGraph((a, b) for (a, ended), (b, _) in permutations(spans, 2) if ended < b)
    expected = {(a, b, "realtime") for a, b in nx.transitive_reduction(order).edges}
    assert set(qq.dependency_graph(qq.History.from_ops(ops)).edges) == expected


@pytest.mark.parametrize("load", [str, qq.History.load])
def test_a_file_without_invocations_has_no_real_time_and_keeps_its_indices(tmp_path, load):
    txns = {10: (0, ["append", "x", 1]), 20: (1, ["r", "x", []]), 30: (1, ["r", "x", [1]])}
    lines = [{"index": at, "type": "ok", "process": who, "f": "txn", "value": [op]} for at, (who, op) in txns.items()]
    file = tmp_path / "history.json"
    file.write_text(json.dumps(lines))
    assert set(qq.dependency_graph(load(file)).edges) == {(20, 10, "rw"), (10, 30, "wr"), (20, 30, "process")}


@pytest.mark.parametrize(("order", "in_time"), [(None, set()), ("times", set()), ("lines", {(0, 2, "realtime")})])
def test_lines_that_contradict_their_times_prove_no_order(tmp_path, order, in_time):
    append, read = [["append", "x", 1]], [["r", "x", []]]
    entries = [(10, "invoke", 0, append), (40, "ok", 0, append), (20, "invoke", 1, read), (30, "ok", 1, read)]
    lines = [
        {"index": index, "time": time, "type": type_, "process": process, "f": "txn", "value": value}
        for index, (time, type_, process, value) in enumerate(entries)
    ]
    file = tmp_path / "history.json"
    file.write_text(json.dumps(lines))
    assert set(qq.dependency_graph(file, order=order).edges) == {(2, 0, "rw"), *in_time}


@pytest.mark.long
@pytest.mark.parametrize("workload", ["bank", "append", "rw-register"])
def test_the_graph_of_a_run_agrees_with_its_check(tmp_path, workload):
    folders = sorted(shutil.copytree(RUNS / workload, tmp_path / workload).iterdir())
    assert folders
    for folder in folders:
        (folder / "history.jsonl").write_bytes(gzip.decompress((folder / "history.jsonl.gz").read_bytes()))
        results, history = qq.judge_run(qq.RunFolder.open(folder), models=["strict-serializable"])
        graph = qq.dependency_graph(folder)
        assert nx.utils.graphs_equal(graph, qq.dependency_graph(history))
        assert {label for _, _, label in graph.edges} >= {"wr", "rw", "process", "realtime"}
        reported = [edge for anomaly in results.anomalies() for edge in anomaly.cycle]
        assert all(nx.has_path(graph, edge.source, edge.target) for edge in reported)
        assert nx.is_directed_acyclic_graph(graph) is results.models["strict-serializable"]


def test_other_histories_are_refused(tmp_path):
    ops = [qq.Op(0, 0, 0, each, "write", 1) for each in (qq.INVOKE, qq.OK)]
    with pytest.raises(qq.UsageError, match="not register histories"):
        qq.dependency_graph(qq.History.from_ops(ops))
    with pytest.raises(qq.UsageError, match="initial is for rw-register"):
        qq.dependency_graph(history_of([["append", "x", 1]]), initial=0)
    with pytest.raises(qq.UsageError, match="missing"):
        qq.dependency_graph(tmp_path / "missing")
