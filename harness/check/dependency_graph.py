"""Reads a history of transactions, and returns its dependency graph."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import networkx as nx
from msgspec import UNSET

from quorumquake.checkers.graph.labelled import labelled_graph
from quorumquake.checkers.kinds import BANK, LIST_APPEND, RW_REGISTER, Kind
from quorumquake.harness.check.files import initial_in, kind_in
from quorumquake.harness.check.readings import Readings
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.epoch_folder import open_history
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers.detection import with_meaning
from quorumquake.harness.history.importers.loading import load_as_it_is
from quorumquake.harness.history.importers.names import Given
from quorumquake.harness.history.source import Source


def dependency_graph(
    history: History | str | Path,
    kind: str | None = None,
    *,
    initial: Any = UNSET,
    columns: Mapping[str, str] | None = None,
    order: str | None = None,
) -> nx.MultiDiGraph:
    """Return the dependencies between the transactions of a history, as far as they are certain.

    A node is a transaction that took part, named by the index of its invocation as in ``Anomaly.ops``. It has the
    ``process``, ``type``, ``f`` and ``value`` of its completion. An edge from A to B says that A must come before B.
    Its key and its attribute ``label`` are ``ww``, ``wr``, ``rw``, ``process`` or ``realtime``.

    A cycle breaks strict serializability. A graph without one is no verdict: some anomalies have no cycle.

    Args:
        history: a history, a run folder, or a file in any format that ``quorumquake check`` reads.
        kind: ``bank``, ``list-append`` or ``rw-register``; None: detect it from the operations.
        initial: the value of registers before the first write, None for nil; by default as for ``judge_file``.
        columns: what the names of columns, fields and operations mean, as in ``--columns``.
        order: ``lines`` or ``times``: which of them says what happened first; None: an edge must hold for both.

    Raises:
        UsageError: it is not a history of one of these kinds.
    """

    def load(source: Source) -> tuple[Kind, History]:
        chosen = kind_in(source, kind)
        if chosen not in (BANK, LIST_APPEND, RW_REGISTER):
            raise UsageError(
                f"only bank, list-append and rw-register histories have a dependency graph, not {chosen.name} histories"
            )
        return chosen, load_as_it_is(source, chosen.encoder())

    # A history is read again, because it may lack the columns of its kind.
    source = history.source if isinstance(history, History) else open_history(history)
    chosen, loaded = with_meaning(load, source, Given(columns))
    if initial is not UNSET and chosen is not RW_REGISTER:
        raise UsageError(f"initial is for rw-register histories, and this is a {chosen.name} history")
    checker: Any = chosen.checkers()[0]

    def graph_of(read: History) -> nx.MultiDiGraph:
        case, invocation = checker.case_of(read, CheckContext(initial=initial_in(source, initial)))
        return labelled_graph(read, case, invocation, is_timed=not read.implied.any())

    readings = Readings(loaded, order, ())
    graph = graph_of(readings.history)
    if (other := readings.excusing()) is not None:
        graph.remove_edges_from(set(graph.edges(keys=True)).difference(graph_of(other).edges(keys=True)))
    return graph
