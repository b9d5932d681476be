"""Judges each weak read by its own promise. ``programs.py`` cites the sources.

Every read returns nothing, or a value that a transaction has committed to its key. A get at the highest timestamp also
returns nothing older than a commit that was acknowledged before it began. Gets promise nothing about each other.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from quorumquake.checkers.invariants import Finding
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.op import FAIL, HIGHEST, INVOKE, OK, WEAK_READS, Op
from quorumquake.harness.history.history import History

CHECKER: Final = "weak-reads"


def find_wrong_reads(history: History) -> Iterator[Finding]:
    """Yield a finding for each weak read that breaks its promise."""
    # The last entry of each write, by key and value.
    outcomes = {(key, value): op for op in history.ops() if op.f == "write" for key, value in op.value}
    begun: dict[tuple[int, int], Op] = {}  # those of the writes that have begun
    newest: dict[int, Op] = {}  # the acknowledged write of each key with the highest timestamp
    due: dict[int | str, Mapping[int, Op]] = {}  # ``newest`` when each process began its get
    for op in history.ops():
        if op.f == "write" and op.type == INVOKE:
            begun |= {(key, value): outcomes[key, value] for key, value in op.value}
        elif op.f == "write" and op.type == OK:
            newest = newest | {key: max(newest.get(key, op), op, key=_commit_ts) for key, _ in op.value}
        elif op.f in WEAK_READS and op.type == INVOKE:
            due[op.process] = newest if op.f == HIGHEST else {}
        elif op.f in WEAK_READS and op.type == OK:
            findings = (_judge(op, key, value, begun, due[op.process].get(key)) for key, value in op.value)
            if first := next(filter(None, findings), None):
                yield first


def _judge(read: Op, key: int, value: Any, writes: Mapping[tuple[int, int], Op], due: Op | None) -> Finding | None:
    how = "at the highest timestamp" if read.f == HIGHEST else "at read committed"
    got = f"a get of key {key} {how} returned {'nothing' if value is None else repr(value)}"
    facts = naming(key)
    write = writes.get((key, value)) if isinstance(value, int) else None
    if value is not None and write is None:
        return "uncommitted-read", [read.index], f"{got}, which no transaction had begun to write there", facts
    if write and write.type == FAIL:
        return "uncommitted-read", [write.index, read.index], f"{got}, although the write of that value failed", facts
    if due and (write is None or 0 < _commit_ts(write) < _commit_ts(due)):
        later = f"the later write of {dict(due.value)[key]} had been acknowledged"
        return "outdated-answer", [due.index, read.index], f"{got}, although {later}", facts
    return None


def _commit_ts(write: Op) -> int:
    """Return the timestamp of an acknowledged write; 0 for any other, which may commit at any time."""
    return ((write.ext or {}).get("commit_ts") or 0) if write.type == OK else 0
