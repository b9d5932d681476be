"""Which reads of a set or a counter follow its adds, and which of them are final."""

from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import Calls, is_marked_final
from quorumquake.checkers.collections.by_key import whole_history
from quorumquake.checkers.register.eventual import end_of_faults
from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import OK_CODE

NOT_READ: Final = "no read succeeded after an add, so all adds may be lost: end the test with a read"
NO_FINAL_READ: Final = "no read began after the last add had completed and the last fault was healed"
MAY_LAG: Final = 'the last read of a process misses adds, but it may only lag: mark the final reads with "final?"'


def unread_adds(adds: Calls, reads: Calls) -> list[str]:
    """Return a list with one caveat if adds were acknowledged after the last read began; else an empty list."""
    late = (adds.completed[adds.outcome == OK_CODE] > reads.invoked.max(initial=-1)).any()
    return ["no final read, so the last adds were not checked"] if late else []


class FinalReadMasks(NamedTuple):
    """The reads that decide eventual consistency. They began after the last add was acknowledged.

    Attributes:
        certain: those that the file marks as final. Without marks the last read, if all faults were healed by then.
        likely: the same, and without marks also the last read of each process.
    """

    certain: Mask
    likely: Mask


def final_reads(history: HistoryLike, adds: Calls, reads: Calls) -> FinalReadMasks:
    """Mark the successful ``reads`` that certainly show the final state, and those that are likely to show it.

    They began after the last acknowledged add, and the history flags them as final. Without flags, the last read after
    all faults is certain, and the last such read of each process is likely.
    """
    late = np.flatnonzero(reads.invoked > adds.completed[adds.outcome == OK_CODE].max(initial=-1))
    certain = np.zeros(len(reads.invoked), bool)
    certain[late] = [is_marked_final(history, reads, at) for at in late.tolist()]
    likely = certain.copy()
    whole = whole_history(history)
    if not certain.any() and (healed := end_of_faults(whole)) is not None:
        if healed >= 0:
            late = late[history.time[reads.invoked[late]] >= whole.time[healed]]
        last_of_process = dict(zip(history.process[reads.invoked[late]].tolist(), late.tolist(), strict=True))
        certain[late[-1:]] = likely[list(last_of_process.values())] = True
    return FinalReadMasks(certain, likely)
