"""Counts all acknowledged writes that a history has lost, of which each incident has only a part."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorumquake.checkers.arrays import f_code
from quorumquake.checkers.incidents.symptoms import SymptomCase, is_whole
from quorumquake.checkers.incidents.versions import TracedVersions
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import READ, READBACK
from quorumquake.harness.core.verdict import Loss
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results

_NOUNS: Final = frozendict({
    "transfer": "transfer",
    "add": "add",
    "write": "write",
    "cas": "write",
    "txn": "transaction",
})
_LAST_READS: Final = 2_000  # among which the final ones are


def noun_of(cases: Sequence[SymptomCase]) -> str:
    """Return the word for one of these operations."""
    nouns = {_NOUNS.get(case.txn.f, "transaction") for case in cases}
    return nouns.pop() if len(nouns) == 1 else "transaction"


def deciding_losses(history: History, begins: Longs) -> Longs:
    """Return those of the invocations that show what was lost: all but the reads before the final ones."""
    names = history.f[begins]
    is_read = names == f_code(history, READ)
    last = begins[is_read][-_LAST_READS:]
    is_final = [op.is_final or (op.ext or {}).get("final?") is True for op in history.ops_at(last)]
    return np.union1d(begins[~is_read & (names != f_code(history, READBACK))], last[np.array(is_final, bool)])


def traced_loss(cases: Sequence[SymptomCase], versions: TracedVersions, time: Longs | None, *, whole: bool) -> Loss:
    """Add up lost writes. ``whole`` says that all were looked at; ``time`` is None if the history has no times."""
    ends = [case.txn.end for case in cases]
    span = (None, None) if time is None else (int(time[min(ends)]), int(time[max(ends)]))
    is_exact = whole and next(versions.undecided(), None) is None and _knows_each_fate(versions)
    return Loss(len(cases), noun_of(cases), is_exact, not all(map(is_whole, cases)), *span)


def _knows_each_fate(versions: TracedVersions) -> bool:
    """Whether each acknowledged write is either kept or lost. A later write that read nothing hides which it is."""
    return all(
        (key, write) in versions.lost or (key in versions.kept and write in versions.kept[key].writers)
        for key, writes in versions.acknowledged.items()
        for write in writes
    )


def counted_loss(results: Results) -> Loss | None:
    """Return the loss that a checker has counted itself: that of payments, of rows, or of a set or a queue."""
    counts = results.counts()
    if counts.keys() & {"lost-transfer", "half-transfer"} and (lost := results.details_of("audit").get("lost")):
        is_exact = not any(verdict.shortfall for verdict in results.verdicts if verdict.checker == "audit")
        return Loss(lost, "transfer", is_exact, is_partial="half-transfer" in counts)
    if counts.get("lost-row"):
        return Loss(counts["lost-row"], "row", is_exact=True)
    return Loss(counts["lost"], "element", is_exact=True, is_acknowledged=False) if counts.get("lost") else None
