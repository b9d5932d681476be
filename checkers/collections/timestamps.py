"""Check timestamp oracles: each timestamp is unique, and greater than all that were returned before it was requested.

The ids that ``generate`` returns need only be unique.
"""

from functools import partial
from typing import Any

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, first_of_each, running_maximum
from quorumquake.checkers.collections.operations import ORDERED, UNIQUE, describe, shorten
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import OK_CODE


class TimestampChecker:
    """The checker of timestamps. Its time is O(n log n)."""

    name = "timestamps"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Find duplicate and decreasing timestamps. The history needs the columns of ``TimestampEncoder``."""
        del context
        calls = calls_of(history, *ORDERED, *UNIQUE)
        calls = calls.where(calls.outcome == OK_CODE)
        physical, logical = (history.fields[name][calls.completed] for name in ("physical", "logical"))
        details = {"timestamps": len(physical)}
        if not len(physical):
            return Verdict(
                self.name, "unknown", details=details, note="no request for a timestamp succeeded", shortfall=True
            )
        order = np.lexsort((logical, physical))
        is_new = first_of_each(physical[order], logical[order])
        rank = np.empty(len(order), np.int64)
        rank[order] = np.cumsum(is_new)
        evidence = FoundAnomalies()
        again = np.flatnonzero(~is_new)
        pairs = np.stack((order[again - 1], order[again]), axis=1)
        evidence.add_all("duplicated", pairs, partial(_duplicated, history, calls))
        is_ordered = np.isin(history.f[calls.invoked], [at for at, f in enumerate(history.f_names) if f in ORDERED])
        if is_ordered.any():
            _find_disorder(history, calls.where(is_ordered), rank[is_ordered], evidence)
        return evidence.verdict(self.name, details=details)


def _find_disorder(history: HistoryLike, calls: Calls, rank: Any, evidence: FoundAnomalies) -> None:
    """Report ``out-of-order`` for each timestamp below another that was returned before it was requested."""
    order = np.argsort(calls.completed)
    greatest, place = running_maximum(rank[order])
    before = np.searchsorted(calls.completed[order], calls.invoked) - 1
    wrong = np.flatnonzero((before >= 0) & (greatest[before] > rank))
    pairs = np.stack((order[place[before[wrong]]], wrong), axis=1)
    evidence.add_all("out-of-order", pairs, partial(_out_of_order, history, calls))


def _value(history: HistoryLike, calls: Calls, at: int) -> str:
    return shorten(history.op(int(calls.completed[at])).value)


def _duplicated(history: HistoryLike, calls: Calls, pair: list[int]) -> Explained:
    requests = sorted(calls.invoked[pair].tolist())
    both = " and ".join(describe(history, request) for request in requests)
    return requests, f"{both} both returned {_value(history, calls, pair[0])}."


def _out_of_order(history: HistoryLike, calls: Calls, pair: list[int]) -> Explained:
    first, second = calls.invoked[pair].tolist()
    early, late = (_value(history, calls, at) for at in pair)
    returned = history.number(int(calls.completed[pair[0]]))
    text = f"{describe(history, first)} returned {early} at index {returned}; after that {describe(history, second)}"
    return [first, second], f"{text} began and returned {late}, which is smaller."
