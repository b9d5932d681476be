"""Registers that do not begin with nil. ``checkers.initial_values`` derives their initial value."""

from __future__ import annotations

from typing import Any

import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.initial_values import NEVER, Accesses, Beginning, Observed, Start, code_of, derive_beginning
from quorumquake.checkers.register.columns import READ, WRITE, Operations
from quorumquake.checkers.register.explain import Narrator
from quorumquake.harness.core.arrays import Integers, Longs
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.interning import NIL


def beginning_of(history: HistoryLike, ops: Operations, possible: Operations, failed: Operations) -> Beginning:
    """Derive the initial value from the operations that happened, that may have happened, and that failed."""

    def accesses(of: Operations, slot: Longs) -> Accesses:
        value = slot - of.initial[of.key]  # the difference to the slot of nil is the same on all keys
        ended = np.where(of.completed < history.n, of.completed, NEVER)
        return Accesses(of.key, np.where(value == 0, NIL, value), slot, of.invoked, ended)

    def unsuccessful() -> tuple[Integers, Integers]:
        invoked, _, outcome = calls_of(history)
        codes, first = np.unique(history.fields["key"][ops.invoked], return_index=True)
        invoked = invoked[(outcome != OK_CODE) & np.isin(history.fields["key"][invoked], codes)]
        return ops.key[first[np.searchsorted(codes, history.fields["key"][invoked])]], invoked

    reads, tried = ops.where(ops.access != WRITE), possible.where(possible.access != READ)
    writes = Accesses._make(map(np.concatenate, zip(*(accesses(of, of.slot) for of in (tried, failed)), strict=True)))
    is_failed = np.arange(len(writes.key)) >= len(tried.key)
    text = Narrator(history, reads).expected
    observed = Observed(accesses(reads, reads.observed), writes, is_failed, len(ops.initial), text, unsuccessful)
    return derive_beginning(history, observed)


def begin_with(ops: Operations, start: Start) -> Operations:
    """Return the operations on registers that begin with a value of ``beginning_of``."""
    if start.read is None:
        return ops
    shown = np.flatnonzero(ops.access != WRITE)[start.read]
    return ops._replace(initial=ops.initial + ops.observed[shown] - ops.initial[ops.key[shown]])


def code_in(history: HistoryLike, value: Any) -> int:
    """Return the code of a value in the columns of ``RegisterEncoder``."""
    codes = np.concatenate((history.fields["value"], history.fields["old"]))

    def read(place: int) -> Any:
        op = history.op(place % history.n)
        found = op.value if history.fields["key"][place % history.n] == NIL else op.value[1]
        return found if op.f != "cas" else found[0 if place >= history.n else 1]

    return code_of(value, codes, read)
