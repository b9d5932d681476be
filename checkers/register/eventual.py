"""Decides eventual consistency: the final reads of a key agree on a value that no later write replaced.

The final reads of a key begin after the last fault was healed and after the last acknowledged write to the key
completed. A write of unknown outcome may still take effect between them. So values of such writes prove nothing: reads
disagree only if they return two values of acknowledged writes. A value was replaced if another acknowledged write began
after all writes of that value had completed.

Linearizability implies eventual consistency: after the last acknowledged write only writes of unknown outcome can
change the value, and no read can return a value that was replaced.
"""

from collections.abc import Collection
from typing import Final

import numpy as np

from quorumquake.checkers.arrays import grouped
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.register.columns import READ, Operations
from quorumquake.checkers.register.explain import OperationNarrator
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import HEAL_ALL, REQUESTS
from quorumquake.harness.core.verdict import Validity, worst
from quorumquake.harness.history.columns import NEMESIS_CODE
lazy from quorumquake.harness.history.importers.faults import meanings

_SHOWN: Final = 6  # reads of an explanation


def eventual(history: HistoryLike, ops: Operations, evidence: FoundAnomalies) -> tuple[Validity, str]:
    """Check that the final reads of each key agree on a value that no later write replaced (eventual consistency).

    Add anomalies to ``evidence``. Return the verdict, and the reason if it is unknown.
    """
    healed = end_of_faults(history, ignored=REQUESTS)
    if healed is None:
        return "unknown", "a fault was not healed, so there are no final reads"
    keys = len(ops.initial)
    n = history.n
    writes = np.flatnonzero(ops.access != READ)
    acknowledged = writes[ops.completed[writes] < n]
    settled = np.full(keys, healed)
    np.maximum.at(settled, ops.key[acknowledged], ops.completed[acknowledged])
    begun = np.full(keys, -1)
    np.maximum.at(begun, ops.key[acknowledged], ops.invoked[acknowledged])
    final = np.flatnonzero((ops.access == READ) & (ops.invoked > settled[ops.key]))
    if not len(final):
        return "unknown", "no read began after the last write had completed and the last fault was healed"
    if end_of_faults(history) is None:
        return (
            "unknown",
            "the harness took further steps on the cluster at the end, so no read counts as final",
        )
    done = _done(ops, writes)
    narrator = OperationNarrator(history, ops)
    verdicts: set[Validity] = set()
    for own in grouped(final, ops.key):
        key = int(ops.key[own[0]])
        slots, first = np.unique(ops.slot[own], return_index=True)
        known = np.array([done.get(slot, -2) for slot in slots.tolist()])
        if int((known < n).sum()) > 1:
            evidence.add("not-converged", _differ, narrator, own[np.sort(first)].tolist())
            verdicts.add(False)
        elif len(slots) > 1 or known[0] == -2:
            verdicts.add("unknown")
        elif known[0] < begun[key]:
            evidence.add("stale-final-read", _overwritten, narrator, int(own[0]), int(known[0]), n)
            verdicts.add(False)
        else:
            verdicts.add(True)
    valid = worst(verdicts)
    return valid, "the final reads returned values of writes with an unknown outcome" if valid == "unknown" else ""


def end_of_faults(history: HistoryLike, ignored: Collection[str] = ()) -> int | None:
    """The position of the last nemesis entry if it ends the faults, else None; -1 without such entries.

    Entries of the operations in ``ignored`` do not count.
    """
    nemesis = np.flatnonzero(history.process == NEMESIS_CODE)
    skipped = [code for code, name in enumerate(history.f_names) if name in ignored]
    nemesis = nemesis[~np.isin(history.f[nemesis], skipped)]
    if not len(nemesis):
        return -1
    codes, first = np.unique(history.f[nemesis], return_index=True)
    names = [history.f_names[code] for code in codes[np.argsort(first)]]
    last = int(nemesis[-1])
    name = history.f_names[history.f[last]]
    return last if name == HEAL_ALL or meanings(names)[name] == "end" else None


def _done(ops: Operations, writes: Longs) -> dict[int, int]:
    """Map the number of each (key, value) pair to the position where the last of its ``writes`` completed.

    An initial value that none of them wrote gets -1.
    """
    done = dict.fromkeys(ops.initial.tolist(), -1)
    for slot, completed in zip(ops.slot[writes].tolist(), ops.completed[writes].tolist(), strict=True):
        done[slot] = max(done.get(slot, -1), completed)
    return done


def _differ(narrator: OperationNarrator, reads: list[int]) -> Explained:
    text = f"the final reads of {narrator.key(reads[0])} differ: {narrator.listed(reads)}."
    return narrator.indices(reads[:_SHOWN]), text


def _overwritten(narrator: OperationNarrator, read: int, done: int, n: int) -> Explained:
    ops = narrator.ops
    of_key = (ops.key == ops.key[read]) & (ops.access != READ) & (ops.completed < n)
    write = int(np.flatnonzero(of_key & (ops.invoked > done))[0])
    text = f"{narrator.op(read)} is a final read and returned a replaced value: {narrator.op(write)} was acknowledged"
    text += "." if done < 0 else " and began after all writes of that value had completed."
    return narrator.indices([write, read]), text
