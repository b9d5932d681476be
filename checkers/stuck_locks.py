"""Finds locks that the clients never get past, although their transactions have ended long ago.

If tikv-client dies, its locks on other keys than the primary can stay: later clients of the same kind do not release
them, while client-go does so after 20 s. Operations on such a key fail until the end of the run, but TiKV is available.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from quorumquake.checkers.stats import clients_work
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import find_lock
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE

STUCK_NS: Final = 45 * SECOND  # an operation ends after 20 s, and its locks expire 20 s later
_NAMED: Final = 3
_ERROR: Final = "lock-timeout"


class StuckLocks:
    """Reports locks that were not released. Its verdict is always valid: such a lock breaks no consistency."""

    name = "locks"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Search a ``harness.history.history.History`` for operations that met the same lock long after each other."""
        times: dict[tuple[int, str], list[int]] = {}
        for position in np.flatnonzero(clients_work(history) & (history.type == FAIL_CODE)).tolist():
            op = history.op(position)
            if op.error_word == _ERROR and isinstance(op.error, list) and (lock := find_lock(str(op.error[-1]))):
                times.setdefault(lock, []).append(op.time)
        stuck = [
            f"{key} from {seen[0] / SECOND:.0f} s to {seen[-1] / SECOND:.0f} s ({len(seen)} operations failed)"
            for (_, key), seen in times.items()
            if seen[-1] - seen[0] >= STUCK_NS
        ]
        more = f" and {len(stuck) - _NAMED} more" if len(stuck) > _NAMED else ""
        note = f"lock never released: {', '.join(stuck[:_NAMED])}{more}"
        if context.client == "tikv-client":
            note += "; tikv-client is to blame, not TiKV"
        return Verdict(self.name, valid=True, details={"stuck": len(stuck)}, note=note if stuck else "")
