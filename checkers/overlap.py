"""Whether two transactions of a run were ever open at the same time. Otherwise the run says nothing on isolation."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Final

import numpy as np

from quorumquake.checkers.stats import clients_work
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import OPEN_US
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.history import History

_FIRST_LOOK: Final = 200  # operations; most runs have an overlap among these


def operations_overlapped(history: History, end: int) -> bool:
    """Return whether a transaction began while an operation that succeeded was under way, before the index ``end``.

    This is for clients that begin a transaction as soon as an operation is invoked. An operation that did not succeed
    was a transaction if it got a start timestamp.
    """
    done = np.flatnonzero(clients_work(history) & (history.pair >= 0))
    done = done[(history.pair[done] < done) & (history.pair[done] < end)]
    ok = done[history.type[done] == OK_CODE]
    if _any_inside(history.pair[ok], history.pair[ok], ok):
        return True
    others = done[np.isin(history.type[done], (FAIL_CODE, INFO_CODE))].tolist()
    begun = [at for at in others if "start_ts" in (history.op(at).ext or {})]
    return _any_inside(history.pair[begun], history.pair[ok], ok)


def transactions_overlapped(history: History) -> bool:
    """Return whether the database confirmed the begin of a transaction while it worked on another one.

    This is for clients that may wait for a connection, so that operations overlap although transactions do not. A
    transaction that failed before its commit has no end: the database may have ended it long before its client knew.
    """
    times: list[list[int]] = []
    entries = _open_times(history)
    while more := list(itertools.islice(entries, max(len(times), _FIRST_LOOK))):
        times += more
        whole = np.array([each for each in times if len(each) == 2], np.int64).reshape(-1, 2)
        if _any_inside(np.array([each[0] for each in times], np.int64), whole[:, 0], whole[:, 1]):
            return True
    return False


def _open_times(history: History) -> Iterator[list[int]]:
    for op in history.ops():
        for notes in (*op.ext.get("earlier", ()), op.ext) if op.ext else ():  # an operation can have several
            if OPEN_US in notes:
                yield notes[OPEN_US]


def _any_inside(points: Longs, begins: Longs, ends: Longs) -> bool:
    """Return whether a point lies strictly between a begin and its end."""
    points = np.sort(points)
    return bool((np.searchsorted(points, ends, "left") > np.searchsorted(points, begins, "right")).any())
