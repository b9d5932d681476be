"""The transfers that were lost or in doubt, and the rows to which they belong."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorumquake.checkers.drill.attempts import Attempts
from quorumquake.checkers.payments.audit import Audit
from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.table import Transfers

_IDS: Final = 100  # the most ids of transfers that a row lists
_BEFORE_NS: Final = 5 * SECOND  # a fault can destroy what was acknowledged just before it


class Money:
    """The payments of a drill, with what the audit found of them. A figure that needs a complete audit may be None."""

    def __init__(self, payments: Attempts, audit: Audit | None) -> None:
        self._payments = payments
        self._is_known = audit is not None and audit.is_complete
        self._is_lost = np.isin(payments.ids, audit.lost if audit else ())
        self._is_found = np.isin(payments.ids, audit.found if audit else ())

    def _sum(self, chosen: Mask) -> Transfers:
        ids = np.sort(self._payments.ids[chosen])
        return Transfers(len(ids), sum(self._payments.amounts[chosen].tolist()), ids[:_IDS].tolist())

    def lost(self, begin: int, end: int) -> Transfers | None:
        """Return the transfers that were acknowledged in a period, and that the audit did not find whole."""
        acknowledged = self._payments.end
        return self._sum(self._is_lost & (acknowledged >= begin) & (acknowledged < end)) if self._is_known else None

    def in_doubt(self, begin: int, end: int) -> tuple[Transfers, Transfers | None]:
        """Return the transfers that began in a period and got no answer, and those of them that the audit found."""
        chosen = self._payments.is_in_doubt & (self._payments.start >= begin) & (self._payments.start < end)
        return self._sum(chosen), self._sum(chosen & self._is_found) if self._is_known else None


def periods_of(rows: Sequence[tuple[int, int, int]]) -> list[tuple[int, int]]:
    """Return for each row the period whose transfers it accounts for. The periods do not overlap.

    ``rows`` has, in order, when each one started, when the cluster had recovered, and when the row ended. A period
    begins a few seconds before its row, but not before the recovery from the previous one.
    """
    recovered = [0, *(recovery for _, recovery, _ in rows)]
    begins = [min(max(start - _BEFORE_NS, last), start) for (start, _, _), last in zip(rows, recovered, strict=False)]
    limits = [*begins[1:], *(end for _, _, end in rows[-1:])]
    return [(begin, min(end, limit)) for begin, (_, _, end), limit in zip(begins, rows, limits, strict=True)]
