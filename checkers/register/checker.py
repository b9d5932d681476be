"""Checks registers for all their consistency models.

A linearizable history satisfies all of the other models. So the checker decides these, which cost more time, only for
histories that are not linearizable. Registers need not begin with nil: ``checkers.initial_values`` derives their value.
"""

import time
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import numpy as np
from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.graph.acyclicity_solver import OutOfTime
from quorumquake.checkers.initial_values import (
    NEVER,
    Beginning,
    Observed,
    RegisterAccesses,
    Start,
    code_of,
    derive_beginning,
    judge_from,
)
from quorumquake.checkers.models import (
    CAUSAL,
    EVENTUAL,
    LINEARIZABLE,
    MONOTONIC_READS,
    MONOTONIC_WRITES,
    OF_REGISTERS,
    READ_YOUR_WRITES,
    SEQUENTIAL,
    WRITES_FOLLOW_READS,
)
from quorumquake.checkers.register.causal import VectorClocks, causal_misses, in_order, places
from quorumquake.checkers.register.columns import (
    NO_WRITER,
    READ,
    REGISTER_F,
    WRITE,
    Operations,
    Sources,
    operations_of,
    seen,
    sources,
)
from quorumquake.checkers.register.eventual import eventual
from quorumquake.checkers.register.explain import CausalNarrator, OperationNarrator
from quorumquake.checkers.register.linearizability import linearizability, verdict_on
from quorumquake.checkers.register.sessions import SessionCheck
from quorumquake.harness.core.arrays import Integers, Longs
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Validity, Verdict
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.interning import NIL
lazy from quorumquake.checkers.register.sequential import sequential

SESSIONS: Final = frozendict({
    MONOTONIC_READS: "non-monotonic-read",
    MONOTONIC_WRITES: "non-monotonic-write",
    READ_YOUR_WRITES: "own-write-missed",
    WRITES_FOLLOW_READS: "cause-missed",
})
MODELS: Final = "models"  # the key of ``Verdict.details`` with the models that the reads satisfy
_UNKNOWN: Final = "consistency is unknown:"

# Limits of the search for sequential consistency if the user did not ask for it.
_OPTIONAL_S: Final = 5.0
_OPTIONAL_OPERATIONS: Final = 200_000


class RegisterConsistency:
    """Decides all models of registers, for histories with the columns of ``RegisterEncoder``."""

    name = "registers"

    def __init__(self, codes: Mapping[str, int] = REGISTER_F) -> None:
        """Take the mapping from each operation name ``f`` to its kind of access: read, write or cas."""
        self._codes = codes

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Decide linearizability and the weaker models for a history of registers."""
        code = NIL if context.initial in (None, UNSET) else _code_in(history, context.initial)
        possible, failed = operations_of(history, self._codes, code)
        ops = possible.where(seen(possible, history.n))
        begin = _beginning_of(history, ops, possible, failed) if context.initial is UNSET else Beginning()
        del possible
        return judge_from(begin, lambda start, own: self._judge(history, _begin_with(ops, start), failed, own), context)

    def _judge(self, history: HistoryLike, ops: Operations, failed: Operations, context: CheckContext) -> Verdict:
        def report(found: FoundAnomalies) -> None:
            context.report(verdict_on(self.name, found, {LINEARIZABLE: False}, {}, context))

        first = linearizability(history, ops, failed, context.deadline, report)
        evidence = first.evidence
        decided: dict[str, Validity] = dict.fromkeys(OF_REGISTERS, "unknown")
        decided[LINEARIZABLE] = first.valid
        notes = {LINEARIZABLE: first.note}
        if first.valid is not True and len(ops.access):
            context.report(verdict_on(self.name, evidence, decided, notes, context))
            _WeakerModels(history, ops, evidence, decided, notes).decide(context)
        verdict = verdict_on(self.name, evidence, decided, notes, context)
        verdict.details = first.details
        return verdict


class ReadLevel(RegisterConsistency):
    """Judges the reads of one kind together with all writes, apart from the other ways to read.

    Args:
        f: the name of these reads.
        claim: the consistency model that they promise; None if they promise none, and only their level is of interest.
    """

    def __init__(self, f: str, claim: str | None) -> None:
        super().__init__(codes={"write": WRITE, f: READ})
        self.name = f
        self._claim = claim

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Check the reads of this kind against their claimed model, and keep only the anomalies that break it.

        The verdicts on the models go into ``details``, because they do not hold for all reads.
        """
        asked = () if self._claim is None else (self._claim,)
        verdict = super().check(history, replace(context, models=asked))
        verdict.details = {MODELS: verdict.models}
        verdict.models = {}
        if self._claim is None:
            verdict.valid = True
        if verdict.valid is True:
            verdict.note, verdict.doubts = "", []
        # Anomalies that the claim allows would hide the others.
        verdict.anomalies = [anomaly for anomaly in verdict.anomalies if self._claim in rules_out(anomaly.name)]
        verdict.counts = {name: count for name, count in verdict.counts.items() if self._claim in rules_out(name)}
        return verdict


@dataclass(eq=False)
class _WeakerModels:
    """Decides the models that are weaker than linearizability."""

    history: HistoryLike
    ops: Operations
    evidence: FoundAnomalies
    decided: dict[str, Validity]
    notes: dict[str, str]

    def __post_init__(self) -> None:
        self._explain = CausalNarrator(self.history, self.ops)

    def decide(self, context: CheckContext) -> None:
        """Decide the register models below linearizability, and store their verdicts, notes and anomalies."""
        self.decided[EVENTUAL], note = eventual(self.history, self.ops, self.evidence)
        self.notes[EVENTUAL] = f"eventual {_UNKNOWN} {note}"
        found = sources(self.ops)
        # Keys with repeated values add nothing to the causal order here. So a violation is certain, but its absence
        # proves nothing.
        clear = found._replace(writer=np.where(found.ambiguous[self.ops.key], NO_WRITER, found.writer))
        try:
            self._causal(clear, context)
        except OutOfTime:
            self._leave_unknown(f"causal {_UNKNOWN} the history is too long or has too many processes")
        if found.ambiguous.any():
            self._leave_unknown(f"causal {_UNKNOWN} an observed value was written more than once")
        if self.decided[CAUSAL] is False or self.evidence.counts["double-cas"]:
            self.decided[SEQUENTIAL] = False
        else:
            self._sequential(found, context)

    def _leave_unknown(self, note: str) -> None:
        for model in (CAUSAL, *SESSIONS):
            self.notes.setdefault(model, note)
            if self.decided[model] is not False:
                self.decided[model] = "unknown"

    def _causal(self, found: Sources, context: CheckContext) -> None:
        counts = self.evidence.counts
        if counts["ThinAirRead"] or counts["CyclicCO"]:
            self.decided[CAUSAL] = False
        place = places(self.ops, found)
        order, cycle = in_order(place)
        if cycle:
            self.decided[CAUSAL] = False
            if not counts["CyclicCO"]:
                self.evidence.add("CyclicCO", self._explain.cycle, cycle)
            self._leave_unknown("the session guarantees are unknown: the causal order has a cycle")
            return
        clocks = VectorClocks(place, order, context.deadline)
        missed = causal_misses(self.ops, found, clocks, context.deadline)
        for name, which in (("WriteCORead", missed.written >= 0), ("WriteCOInitRead", missed.written < 0)):
            self.evidence.add_all(name, np.stack(missed, axis=1)[which], partial(self._explain.missed, place))
        if self.decided[CAUSAL] is not False:
            self.decided[CAUSAL] = not len(missed.observer)
        sessions = SessionCheck(self.ops, found, clocks, context.deadline).misses()
        for model, misses in sessions.items():
            self.decided[model] = not len(misses.observer)
            explain = partial(self._explain.session, model)
            self.evidence.add_all(SESSIONS[model], np.stack(misses, axis=1), explain)

    def _sequential(self, found: Sources, context: CheckContext) -> None:
        deadline = context.deadline
        if SEQUENTIAL not in context.asked:
            if len(self.ops.access) > _OPTIONAL_OPERATIONS:
                self.notes[SEQUENTIAL] = f"sequential {_UNKNOWN} not requested, and the history is long"
                return
            deadline = min(deadline, time.process_time() + _OPTIONAL_S)
        try:
            answered = sequential(self.ops, found, self.history.n, deadline)
        except OutOfTime:
            self.notes[SEQUENTIAL] = f"sequential {_UNKNOWN} the search ran out of time"
            return
        self.decided[SEQUENTIAL] = answered is None
        if answered is not None:
            self.evidence.add("non-sequential", self._explain.no_order, *answered)


def _beginning_of(history: HistoryLike, ops: Operations, possible: Operations, failed: Operations) -> Beginning:
    """Derive the initial value from the operations that happened, that may have happened, and that failed."""

    def accesses(of: Operations, slot: Longs) -> RegisterAccesses:
        value = slot - of.initial[of.key]  # the difference to the slot of nil is the same on all keys
        ended = np.where(of.completed < history.n, of.completed, NEVER)
        return RegisterAccesses(of.key, np.where(value == 0, NIL, value), slot, of.invoked, ended)

    def unsuccessful() -> tuple[Integers, Integers]:
        invoked, _, outcome = calls_of(history)
        codes, first = np.unique(history.fields["key"][ops.invoked], return_index=True)
        invoked = invoked[(outcome != OK_CODE) & np.isin(history.fields["key"][invoked], codes)]
        return ops.key[first[np.searchsorted(codes, history.fields["key"][invoked])]], invoked

    reads = ops.where(ops.access != WRITE)
    tried = possible.where(possible.access != READ)
    writes = RegisterAccesses._make(
        map(np.concatenate, zip(*(accesses(of, of.slot) for of in (tried, failed)), strict=True))
    )
    is_failed = np.arange(len(writes.key)) >= len(tried.key)
    text = OperationNarrator(history, reads).expected
    observed = Observed(accesses(reads, reads.observed), writes, is_failed, len(ops.initial), text, unsuccessful)
    return derive_beginning(history, observed)


def _begin_with(ops: Operations, start: Start) -> Operations:
    """Return the operations with ``start`` as the initial value of every register."""
    if start.read is None:
        return ops
    shown = np.flatnonzero(ops.access != WRITE)[start.read]
    return ops._replace(initial=ops.initial + ops.observed[shown] - ops.initial[ops.key[shown]])


def _code_in(history: HistoryLike, value: Any) -> int:
    """Return the code of a value in the columns of ``RegisterEncoder``."""
    codes = np.concatenate((history.fields["value"], history.fields["old"]))

    def read(place: int) -> Any:
        op = history.op(place % history.n)
        found = op.value if history.fields["key"][place % history.n] == NIL else op.value[1]
        return found if op.f != "cas" else found[0 if place >= history.n else 1]

    return code_of(value, codes, read)
