"""Checks registers for all their consistency models.

A linearizable history satisfies all of the other models. So the checker decides these, which cost more time, only for
histories that are not linearizable.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Final

import numpy as np
from msgspec import UNSET

from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.graph.acyclicity_solver import OutOfTime
from quorumquake.checkers.graph.dsg import RW, WR, WW
from quorumquake.checkers.initial_values import Beginning, judge_from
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
from quorumquake.checkers.register.causal import Clocks, Place, causal_misses, in_order, places
from quorumquake.checkers.register.columns import (
    NO_WRITER,
    REGISTER_F,
    Operations,
    Sources,
    operations_of,
    seen,
    sources,
)
from quorumquake.checkers.register.eventual import eventual
from quorumquake.checkers.register.explain import Narrator
from quorumquake.checkers.register.initial import begin_with, beginning_of, code_in
from quorumquake.checkers.register.linearizability import linearizability, verdict_on
from quorumquake.checkers.register.sessions import session_misses
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Validity, Verdict
from quorumquake.harness.history.interning import NIL

if TYPE_CHECKING:
    from quorumquake.checkers.register.sequential import Contradiction

SESSIONS: Final = {
    MONOTONIC_READS: "non-monotonic-read",
    MONOTONIC_WRITES: "non-monotonic-write",
    READ_YOUR_WRITES: "own-write-missed",
    WRITES_FOLLOW_READS: "cause-missed",
}
_UNKNOWN: Final = "consistency is unknown:"

# Limits of the search for sequential consistency if the user did not ask for it.
_OPTIONAL_S: Final = 5.0
_OPTIONAL_OPERATIONS: Final = 200_000


class RegisterConsistency:
    """Decides all models of registers, for histories with the columns of ``RegisterEncoder``."""

    name = "registers"

    def __init__(self, codes: Mapping[str, int] = REGISTER_F) -> None:
        """See ``operations_of``."""
        self._codes = codes

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge a ``harness.history.history.History``."""
        code = NIL if context.initial in (None, UNSET) else code_in(history, context.initial)
        possible, failed = operations_of(history, self._codes, code)
        ops = possible.where(seen(possible, history.n))
        begin = beginning_of(history, ops, possible, failed) if context.initial is UNSET else Beginning()
        del possible
        return judge_from(begin, lambda start, own: self._judge(history, begin_with(ops, start), failed, own), context)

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


class _WeakerModels:
    """Decides the models that are weaker than linearizability."""

    def __init__(
        self,
        history: HistoryLike,
        ops: Operations,
        evidence: FoundAnomalies,
        decided: dict[str, Validity],
        notes: dict[str, str],
    ) -> None:
        self._history, self._ops = history, ops
        self._evidence, self._decided, self._notes = evidence, decided, notes
        self._explain = Explanations(Narrator(history, ops))

    def decide(self, context: CheckContext) -> None:
        """Decide as much as possible, and write it to the dictionaries of models and notes."""
        self._decided[EVENTUAL], note = eventual(self._history, self._ops, self._evidence)
        self._notes[EVENTUAL] = f"eventual {_UNKNOWN} {note}"
        found = sources(self._ops)
        # Keys with repeated values add nothing to the causal order here. So a violation is certain, but its absence
        # proves nothing.
        clear = found._replace(writer=np.where(found.ambiguous[self._ops.key], NO_WRITER, found.writer))
        try:
            self._causal(clear, context)
        except OutOfTime:
            self._leave_unknown(f"causal {_UNKNOWN} the history is too long or has too many processes")
        if found.ambiguous.any():
            self._leave_unknown(f"causal {_UNKNOWN} an observed value was written more than once")
        if self._decided[CAUSAL] is False or self._evidence.counts["double-cas"]:
            self._decided[SEQUENTIAL] = False
        else:
            self._sequential(found, context)

    def _leave_unknown(self, note: str) -> None:
        for model in (CAUSAL, *SESSIONS):
            self._notes.setdefault(model, note)
            if self._decided[model] is not False:
                self._decided[model] = "unknown"

    def _causal(self, found: Sources, context: CheckContext) -> None:
        counts = self._evidence.counts
        if counts["ThinAirRead"] or counts["CyclicCO"]:
            self._decided[CAUSAL] = False
        place = places(self._ops, found)
        order, cycle = in_order(place)
        if cycle:
            self._decided[CAUSAL] = False
            if not counts["CyclicCO"]:
                self._evidence.add("CyclicCO", self._explain.cycle, cycle)
            self._leave_unknown("the session guarantees are unknown: the causal order has a cycle")
            return
        clocks = Clocks(place, order, context.deadline)
        self._explain.place = place
        missed = causal_misses(self._ops, found, clocks, context.deadline)
        for name, which in (("WriteCORead", missed.written >= 0), ("WriteCOInitRead", missed.written < 0)):
            self._evidence.add_all(name, np.stack(missed, axis=1)[which], self._explain.missed)
        if self._decided[CAUSAL] is not False:
            self._decided[CAUSAL] = not len(missed.observer)
        sessions = session_misses(self._ops, found, clocks, context.deadline)
        for model, misses in sessions.items():
            self._decided[model] = not len(misses.observer)
            explain = partial(self._explain.session, model)
            self._evidence.add_all(SESSIONS[model], np.stack(misses, axis=1), explain)

    def _sequential(self, found: Sources, context: CheckContext) -> None:
        from quorumquake.checkers.register.sequential import sequential  # noqa: PLC0415 (only invalid histories need it)

        deadline = context.deadline
        if SEQUENTIAL not in context.asked:
            if len(self._ops.access) > _OPTIONAL_OPERATIONS:
                self._notes[SEQUENTIAL] = f"sequential {_UNKNOWN} not requested, and the history is long"
                return
            deadline = min(deadline, time.process_time() + _OPTIONAL_S)
        try:
            answered = sequential(self._ops, found, self._history.n, deadline)
        except OutOfTime:
            self._notes[SEQUENTIAL] = f"sequential {_UNKNOWN} the search ran out of time"
            return
        self._decided[SEQUENTIAL] = answered is None
        if answered is not None:
            self._evidence.add("non-sequential", self._explain.no_order, answered)


_SEARCHED: Final = 200_000  # operations, for a path from one to another
_STEPS: Final = 12  # of a path that are shown


class Explanations:
    """Each method returns the indices of the operations and the text."""

    def __init__(self, narrator: Narrator) -> None:
        self._narrator = narrator
        self.place: Place | None = None

    def cycle(self, numbers: list[int]) -> Explained:
        """Explain a cycle in the causal order."""
        say = self._narrator
        text = "each of these comes before the next in the causal order, and the last before the first"
        return say.indices(numbers[:_STEPS]), f"{text}: {say.listed(numbers, _STEPS)}."

    def missed(self, miss: list[int]) -> Explained:
        """Explain why an operation saw an old value, from a row of ``causal.Misses``."""
        say, (observer, written, write) = self._narrator, miss
        operations = [observer, write, *([written] if written >= 0 else [])]
        text = f"{say.op(observer)} saw {self._seen(written)}, but {say.op(write)} comes before it: "
        text += self._path(write, observer)
        if written >= 0:
            text += f"; and the value that it saw comes before that write: {self._path(written, write)}"
        return say.indices(operations), f"{text}."

    def session(self, model: str, miss: list[int]) -> Explained:
        """Explain how an operation broke a session guarantee, from a row of ``causal.Misses``."""
        say, (observer, written, by) = self._narrator, miss
        process = int(say.ops.process[observer])
        saw = f"{say.op(observer)} saw {self._seen(written)}"
        if model == READ_YOUR_WRITES:
            why = f"its process had already done {say.op(by)}, which is newer"
        elif model == MONOTONIC_READS:
            why = f"its process had already seen a newer value: {say.op(by)}"
        elif model == MONOTONIC_WRITES:
            why = f"process {process} had read a value that process {int(say.ops.process[by])} wrote after {say.op(by)}"
            why += ", which is newer"
        else:
            why = f"process {process} had read a value that process {int(say.ops.process[by])} wrote after {say.op(by)}"
            why += ", which saw a newer value"
        return say.indices([by, observer]), f"{saw}, but {why}."

    def no_order(self, why: Contradiction) -> Explained:
        """Explain why the operations on all keys together have no order."""
        say = self._narrator
        text = "no order of all operations keeps the order of each process and fits what was read"
        if why.steps:
            members = [source for source, _, _ in why.steps]
            steps = [self._step(*step) for step in why.steps[:_STEPS]]
            more = len(why.steps) - len(steps)
            steps += [f"{more} more steps lead back to the first"] if more else []
            text += ", because each of these must come before the next: "
            return say.indices(members[:_STEPS]), f"{text}{'; '.join(steps)}."
        if why.members:
            names = say.listed(why.members, len(why.members))
            return say.indices(why.members), f"{text}. Even these have none: {names}."
        return [], f"{text}. The search tried all of them."

    def _step(self, source: int, target: int, label: str) -> str:
        first, second = self._narrator.op(source), self._narrator.op(target)
        if label == RW:
            return f"{first} did not see {second}"
        if label == WR:
            return f"{second} saw the value of {first}"
        if label == WW:
            return f"{second} replaced the value of {first}, or a newer one"
        return f"process {int(self._narrator.ops.process[source])} did {first} before {second}"

    def _seen(self, written: int) -> str:
        return "the initial value" if written < 0 else f"the value of {self._narrator.op(written)}"

    def _path(self, first: int, last: int) -> str:
        """The steps by which one operation comes causally before another."""
        place, say = self.place, self._narrator
        assert place is not None
        came: dict[int, int] = {last: -1}
        rim = [last]
        for at in rim:
            if at == first or len(rim) > _SEARCHED:
                break
            for before in (int(place.writer[at]), int(place.previous[at])):
                if before >= 0 and before not in came:
                    came[before] = at
                    rim.append(before)
        path, at = [first], first
        while at in came and came[at] >= 0:
            at = came[at]
            path.append(at)
        # Join steps within one process.
        own = [int(place.process[each]) for each in path]
        turns = [at for at in range(len(path)) if at in (0, len(path) - 1) or not own[at - 1] == own[at] == own[at + 1]]
        steps = [
            f"process {int(say.ops.process[path[b]])} did {say.op(path[a])} before {say.op(path[b])}"
            if own[a] == own[b] or place.previous[path[b]] == path[a]
            else f"{say.op(path[b])} saw the value of {say.op(path[a])}"
            for a, b in pairwise(turns)
        ]
        more = len(steps) - _STEPS
        return ", ".join(steps[:_STEPS]) + (f", and {more} more steps" if more > 0 else "")
