"""Histories of rw-register whose keys do not begin with nil.

Reads of the initial value get the value ``NIL``, which stands for it everywhere else. Where a transaction writes the
same value again, ``checkers.txn.repeated_values`` decides which reads saw which of the two.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from quorumquake.checkers.arrays import first_of_each
from quorumquake.checkers.initial_values import NEVER, Accesses, Beginning, Observed, Start, code_of, derive_beginning
from quorumquake.checkers.txn.columns import READ, MicroOps
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.facts import Facts
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL


def code_given(value: Any, narrator: TxnNarrator) -> int:
    """Return the code of the initial value that the user gave."""
    if value is None:
        return NIL
    ops = narrator.facts.ops
    reads = np.flatnonzero(ops.what == READ)
    return code_of(value, ops.value[reads], lambda place: narrator.micro_op(int(reads[place]))[2])


def code_derived(start: Start, facts: Facts) -> int:
    """Return the code of a value of ``beginning_of``."""
    return NIL if start.read is None else int(facts.ops.value[_committed_reads(facts)[start.read]])


def beginning_of(history: HistoryLike, narrator: TxnNarrator) -> Beginning:
    """Derive the initial value from the facts of the history as if it began with nil."""
    facts = narrator.facts
    ops, txns, wrote = facts.ops, facts.txns, facts.written
    reads = _committed_reads(facts)
    is_odd = len(facts.odd["garbage-read"]) or _is_any_too_early(reads, facts)
    if not is_odd and (first_of_each(wrote.key, wrote.value).all() or (ops.value[reads] == NIL).any()):
        return Beginning()
    values, number = np.unique(ops.value, return_inverse=True)
    ended = np.where(txns.status == OK_CODE, txns.completion.astype(np.int64), NEVER)

    def accesses(rows: Integers) -> Accesses:
        key, txn = ops.key[rows].astype(np.int64), ops.txn[rows]
        return Accesses(key, ops.value[rows], key * len(values) + number[rows], txns.invocation[txn], ended[txn])

    def unsuccessful() -> tuple[Integers, Integers]:
        rows = np.flatnonzero(txns.status[ops.txn] != OK_CODE)
        return ops.key[rows], txns.invocation[ops.txn[rows]]

    def text(read: int) -> str:
        return narrator.value(int(reads[read]))

    failed = txns.status[wrote.txn] == FAIL_CODE
    observed = Observed(accesses(reads), accesses(wrote.row), failed, len(ops.keys), text, unsuccessful)
    return derive_beginning(history, observed)


def _committed_reads(facts: Facts) -> Integers:
    return np.flatnonzero((facts.ops.what == READ) & facts.committed.take(facts.ops.txn))


def _is_any_too_early(reads: Integers, facts: Facts) -> bool:
    """Whether one of these reads returned a value that was written only later."""
    txns, wrote = facts.txns, facts.written
    begun = txns.invocation.take(wrote.txn)
    first = first_of_each(wrote.key, wrote.value)
    if not first.all():
        begun = np.minimum.reduceat(begun, np.flatnonzero(first))[np.cumsum(first) - 1]
    ended = np.where(txns.status == OK_CODE, txns.completion, np.iinfo(np.int32).max)
    # The last entry is for values that no write shows.
    return bool((np.append(begun, np.int32(-1)).take(wrote.seen[reads]) > ended.take(facts.ops.txn[reads])).any())


def begin_with(code: int, facts: Facts) -> MicroOps:
    """Return the micro-operations with ``NIL`` for reads of the initial value, unless a transaction wrote it, too.

    No operation wrote nil, so a read of nil gets a value that occurs nowhere else.
    """
    ops, wrote = facts.ops, facts.written
    again = wrote.key[(wrote.value == code) & (facts.txns.status[wrote.txn] != FAIL_CODE)]
    value = ops.value.copy()
    reads = ops.what == READ
    value[reads & (ops.value == NIL)] = np.setdiff1d(np.arange(len(value) + 1), value)[0]
    value[reads & (ops.value == code) & ~np.isin(ops.key, again)] = NIL
    return ops._replace(value=value)
