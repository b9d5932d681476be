"""The search for programs of single requests. It adds the differences of two builds to the search of ``fuzz``."""

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.fuzz.programs import CRASH, STUCK, Violation
from quorumquake.checkers.fuzz.requests.differences import compare
from quorumquake.checkers.fuzz.requests.judge import CHANGE, violations_in
from quorumquake.harness.fuzz.requests.ahead import DrawsAhead, Order
from quorumquake.harness.fuzz.search import FuzzSearch
from quorumquake.harness.fuzz.tally import Form
from quorumquake.harness.fuzz.triage import REPETITIONS, Failure
from quorumquake.harness.records.fuzz.request_steps import ALONE, EVENTS
from quorumquake.harness.records.fuzz.steps import Program, Trace
from quorumquake.reports.fuzz.finding import FuzzFinding

_BATCHES: Final = (25, 60, 120)  # sizes; a larger batch has rarer programs and waits less, but is judged later
_FULL_EVERY: Final = 4  # only every fourth batch has slow steps: restarts, and the steps of costly findings
_WAITING_EVERY: Final = 3  # every third program may wait for an event; together they would fill the lanes
_CONFIRMATIONS: Final = 2  # runs in which a difference must repeat
_FINDINGS_ALIKE: Final = 2  # the most findings of one rule; further programs count for the first finding
_FOR_TIKV: Final = ("subscribe", "queue")  # the other calls in lower case are no requests of a client
_FREQUENT: Final = 0.1  # of the programs; a change that shows in more is avoided


class RequestSearch(FuzzSearch):
    """Draws programs of single requests, and groups their violations into findings.

    With ``ahead``, another process draws the next batch meanwhile. That does not change the programs.
    """

    most_waiting = 10  # their traces are long
    cuts_batches = True
    ahead: DrawsAhead | None = None

    def _draw_programs(self, size: int) -> list[Program]:
        del size  # the time limit cuts the last batch short
        order = self._order(self.tally.drawn)
        return _arranged(self.ahead.draw(order, self._order(order.number + 1)) if self.ahead else order.draw())

    def _order(self, number: int) -> Order:
        result = self.tally.result
        costly = [
            finding
            for finding in self._shrunk()
            if finding.programs > _FREQUENT * result.drawn or finding.anomaly in (CRASH, STUCK)
        ]
        size = _BATCHES[min(number, len(_BATCHES)) - 1]
        left_out = frozenset({*result.left_out, *(["restart"] if number % _FULL_EVERY else ())})
        avoided = tuple(finding.trace.program.kinds for finding in costly if number % _FULL_EVERY)
        return Order(self.tally.seed, number, size, left_out, avoided)

    def _violations(self, trace: Trace) -> list[Violation]:
        return violations_in(trace)

    def _count(self, traces: Sequence[Trace | None]) -> list[Trace]:
        done = super()._count(traces)
        result = self.tally.result
        for trace in done:
            result.requests += sum(
                sent.call in _FOR_TIKV or not sent.call.islower() for outcome in trace.outcomes for sent in outcome.sent
            )
            if trace.against:
                comparison = compare(trace.against, trace.outcomes, trace.lacking)
                result.diverged += comparison.has_diverged
                result.not_compared = sorted({*result.not_compared, *comparison.ignored})
        return done

    def _judge(self, traces: Sequence[Trace | None]) -> None:
        for trace in filter(None, traces):
            seen = set()
            for violation in violations_in(trace):
                is_first = violation.rule != CHANGE or not seen
                if violation.likeness not in seen and not self._examine(trace, violation, is_first=is_first):
                    break
                seen.add(violation.likeness)

    def _violations_to_repeat(self, trace: Trace, repetitions: Sequence[Trace]) -> list[Violation]:
        """Return the broken promises of a repetition, or else its first difference if each build agrees with itself."""
        violations = violations_in(trace)
        if not violations or violations[0].rule != CHANGE:
            return violations
        is_stable = len(repetitions) > 1 and all(_agree(trace, repetition) for repetition in repetitions)
        self.tally.result.unstable += not is_stable
        return violations[:1] if is_stable else []

    def _examine(self, trace: Trace, violation: Violation, *, is_first: bool) -> bool:
        """Count a violation for an existing finding, or shrink its program into a new finding.

        Return False if a difference between the builds does not repeat. A later difference in a program may be a mere
        consequence of the first. Shrinking reveals this, because it then cannot remove the first difference.
        """
        failure = self._finding(trace, violation)
        if not is_first and self._is_known_consequence(violation):
            return True
        if earlier := self._finding_for(trace, violation):
            earlier.programs += 1
            return True
        if not is_first and not self._may_shrink():
            if failure.listed_as().key not in self._waiting:
                self._let_wait(failure)
            return True
        if violation.rule == CHANGE and trace.program not in self._confirmed:
            again = self.run([trace.program] * _CONFIRMATIONS)
            if not all(repetition and _agree(trace, repetition) for repetition in again):
                self.tally.result.unstable += not self.must_stop()
                return False
        if not self._count_without_shrinking(failure):
            self._shrink(failure)
        return True

    def _triage(self, trace: Trace, violation: Violation) -> None:
        self._examine(trace, violation, is_first=_is_first(trace, violation))

    def _is_confirmed(self, failure: FuzzFinding) -> bool:
        """Return whether a failure is a finding even without shrinking. A change must show in each repetition."""
        if failure.violation.rule != CHANGE:
            return super()._is_confirmed(failure)
        again, times = self._failures(failure.trace.program, failure.violation, REPETITIONS)
        return len(again) == times

    def _postpone(self, failure: FuzzFinding) -> None:
        if _is_first(failure.trace, failure.violation):
            super()._postpone(failure)
        else:  # only shrinking shows whether it merely follows from the first difference
            self._let_wait(failure)

    def _is_known_consequence(self, violation: Violation) -> bool:
        shrunk = self._shrunk()
        return any(
            form.likeness == violation.likeness != shrunk[form.finding].violation.likeness for form in self.tally.forms
        )

    def _finding_for(self, trace: Trace, violation: Violation) -> FuzzFinding | None:
        """Return the existing finding to which a violation belongs; None if it needs a new one.

        A change between builds belongs to the finding of the same change. A broken promise belongs to a finding with
        the same ``likeness`` if the program has all its kinds of steps, or if there are enough such findings already.
        """
        if violation.rule == CHANGE:
            findings = self.tally.result.findings
            return next((finding for finding in findings if finding.violation.likeness == violation.likeness), None)
        shrunk = self._shrunk()
        forms = [form for form in self.tally.forms if form.likeness == shrunk[form.finding].violation.likeness]
        alike = [form for form in forms if form.likeness == violation.likeness]
        if fitting := next((form for form in alike if form.kinds <= trace.program.kinds), None):
            return shrunk[fitting.finding]
        new = sorted({form.finding for form in alike if not self.policy.accepts(shrunk[form.finding])})
        return shrunk[new[0]] if len(new) >= _FINDINGS_ALIKE else None

    def _keep_shrunk(self, finding: FuzzFinding, forms: Sequence[Program]) -> FuzzFinding | None:
        """Keep a shrunk finding, unless an earlier difference in its program causes it."""
        violation = finding.violation
        if violation.rule == CHANGE and finding.shown < finding.repeated:
            self._drop(finding)
            return None
        cause = violations_in(finding.trace)[0]
        if violation.rule != CHANGE or cause.likeness == violation.likeness:
            return super()._keep_shrunk(finding, forms)
        if not self._finding_for(finding.trace, cause):
            self._examine(finding.trace, cause, is_first=True)
        if (earlier := self._finding_for(finding.trace, cause)) and earlier.is_shrunk:
            place = self._shrunk().index(earlier)
            self.tally.forms.append(Form(violation.rule, False, forms[-1].kinds, place, violation.about))
        return earlier

    def _is_failing(self, program: Program, like: Violation, *, is_reliable: bool) -> Failure | None:
        """Return the trace and the violation if a program still fails like ``like``; otherwise None.

        A reliable program must fail twice. One valid run rejects it, because only its steps decide its answers.
        """
        if not is_reliable:
            return super()._is_failing(program, like, is_reliable=False)
        first, _ = self._failures(program, like, 1)
        return first[0] if first and self._failures(program, like, 1)[0] else None


def _is_first(trace: Trace, violation: Violation) -> bool:
    """Return whether a violation is a broken promise, or the first difference between the builds."""
    return violation.rule != CHANGE or violations_in(trace)[0].likeness == violation.likeness


def _arranged(programs: Sequence[Program]) -> list[Program]:
    """Order a batch: first the programs that must run alone, then the rest.

    Programs that wait for an event of the store begin early, so that the others can run during the wait.
    """
    alone = [program for program in programs if program.kinds & ALONE]
    waiting = [program for program in programs if program.kinds & EVENTS.keys() and not program.kinds & ALONE]
    others = [program for program in programs if program.kinds.isdisjoint(EVENTS)]
    for number, program in enumerate(waiting):
        others.insert(number * _WAITING_EVERY, program)
    return sorted(alone, key=lambda program: "restart" not in program.kinds) + others


def _agree(one: Trace, other: Trace) -> bool:
    """Return whether each build has given the same answers in two runs of a program."""
    comparisons = (compare(one.outcomes, other.outcomes, one.lacking), compare(one.against, other.against, one.lacking))
    return not any(comparison.differences or comparison.has_diverged for comparison in comparisons)
