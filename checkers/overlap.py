"""Whether two transactions of a run were ever open at the same time. Otherwise the run says nothing on isolation."""

from __future__ import annotations

import itertools
from typing import Final

import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.stats import clients_work
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import OPEN_US, transactions_in
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History

_FIRST_LOOK: Final = 200  # operations; most runs have an overlap among these


def operations_overlapped(history: History, end: int) -> bool:
    """Return whether a transaction began while an operation that succeeded was under way, before the index ``end``.

    This is for clients that begin a transaction as soon as an operation is invoked. An operation that did not succeed
    was a transaction if it got a start timestamp.
    """
    calls = calls_of(history)
    calls = calls.where(clients_work(history)[calls.invoked] & (calls.completed >= 0) & (calls.invoked < end))
    ok = calls.where(calls.outcome == OK_CODE)
    if _any_inside(ok.invoked, ok.invoked, ok.completed):
        return True
    others = calls.completed[calls.outcome != OK_CODE].tolist()
    begun = [at for at in others if "start_ts" in (history.op(at).ext or {})]
    return _any_inside(history.pair[begun], ok.invoked, ok.completed)


def transactions_overlapped(history: History) -> bool:
    """Return whether the database confirmed the begin of a transaction while it worked on another one.

    This is for clients that may wait for a connection, so that operations overlap although transactions do not. A
    transaction that failed before its commit has no end: the database may have ended it long before its client knew.
    """
    times: list[list[int]] = []
    entries = (notes[OPEN_US] for op in history.ops() for notes in transactions_in(op) if OPEN_US in notes)
    while more := list(itertools.islice(entries, max(len(times), _FIRST_LOOK))):
        times += more
        whole = np.array([each for each in times if len(each) == 2], np.int64).reshape(-1, 2)
        if _any_inside(np.array([each[0] for each in times], np.int64), whole[:, 0], whole[:, 1]):
            return True
    return False


def _any_inside(points: Longs, begins: Longs, ends: Longs) -> bool:
    """Return whether a point lies strictly between a begin and its end."""
    points = np.sort(points)
    return bool((np.searchsorted(points, ends, "left") > np.searchsorted(points, begins, "right")).any())
