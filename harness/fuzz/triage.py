"""Turns failed programs into findings: confirms each failure at once, and shrinks it when the search has time."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import ClassVar, Final

from quorumquake.checkers.anomalies import failing_option
from quorumquake.checkers.fuzz.programs import Violation, judge
from quorumquake.checkers.fuzz.requests.judge import CHANGE
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.fuzz.policy import ShrinkPolicy
from quorumquake.harness.fuzz.shrink import shrink, without_step
from quorumquake.harness.fuzz.tally import Form, FuzzTally
from quorumquake.harness.records.fuzz.steps import Program, Trace
from quorumquake.harness.system import machine_clock
from quorumquake.reports.fuzz.finding import FuzzFinding

REPETITIONS: Final = 10  # runs of a finding's program, which show how reliably it fails
RELIABLE: Final = 2  # a program fails reliably if it fails in this many trials, which is most of them
_TRIALS: Final = 3  # runs of each program while shrinking, since the timing differs
SHRINK_S: Final = 300.0  # for one program; then the simplest one that has failed so far is the finding

Failure = tuple[Trace, Violation]
Key = tuple[str, str, str]


@dataclass
class Triage:
    """Groups failed programs into findings.

    Attributes:
        run: carries out programs, several at a time; None stands for one that did not run to its end.
        must_stop: whether the search must end at once, even while it shrinks.
        say: receives the progress.
        keep: receives each new finding.
        tally: gets the findings and the statistics.
        recognise: returns the known bug that a failed program matches or resembles.
        began: the start of the search on the monotonic clock, moved by the pauses before each ``--resume``.
        policy: says which failures need no shrinking, and which may wait for it.
        shrink_left_s: the time that remains for the failures that may wait.
    """

    most_waiting: ClassVar[int] = 200  # failures of one finding; further ones are only counted

    run: Callable[[Sequence[Program]], list[Trace | None]]
    must_stop: Callable[[], bool]
    say: Callable[[str], None]
    keep: Callable[[FuzzFinding], None]
    tally: FuzzTally
    recognise: Callable[[Trace, Violation], Recognition | None] = lambda _trace, _violation: None
    began: float = field(default_factory=lambda: machine_clock.monotonic(), kw_only=True)  # noqa: PLW0108 (late lookup)
    policy: ShrinkPolicy = field(default_factory=ShrinkPolicy, kw_only=True)
    shrink_left_s: float = field(default=0.0, init=False)
    _has_failures: bool = field(default=False, init=False)
    _shrinks_until_s: float = field(default=-math.inf, init=False)
    _waiting: dict[Key, list[Failure]] = field(default_factory=dict, init=False)  # by the key of their finding
    _confirmed: set[Program] = field(default_factory=set, init=False)

    @property
    def age_s(self) -> float:
        """The time since the start of the search."""
        return machine_clock.monotonic() - self.began

    def _may_shrink(self) -> bool:
        return self.age_s < self._shrinks_until_s and not self.must_stop()

    def _violations(self, trace: Trace) -> list[Violation]:
        return [violation] if (violation := judge(trace)) else []

    def add(self, new: FuzzFinding) -> FuzzFinding:
        """Count ``new`` for an equal earlier finding, or else keep ``new``. Return the finding that stays."""
        findings = self.tally.result.findings
        key = new.listed_as().key
        if earlier := next((finding for finding in findings if finding.listed_as().key == key), None):
            earlier.programs += 1
            return earlier
        findings.append(new)
        self.keep(new)
        return new

    def _finding(self, trace: Trace, violation: Violation, shown: int = 0, repeated: int = 0) -> FuzzFinding:
        return FuzzFinding(trace, violation, shown, repeated, recognised=self.recognise(trace, violation))

    def _judge(self, traces: Sequence[Trace | None]) -> None:
        for trace in filter(None, traces):
            for violation in self._violations(trace):
                self._triage(trace, violation)

    def _triage(self, trace: Trace, violation: Violation) -> None:
        """Count a failed program for an earlier finding that it matches, or else shrink it into a finding.

        A program with the steps of an earlier finding may fail for a second reason. So the program runs again without
        each of these kinds of steps, and each variant that still fails is examined by itself. A program counts for a
        known bug only if its trace proves that bug.
        """
        self._has_failures = True
        failure = self._finding(trace, violation)
        if self._count_without_shrinking(failure):
            return
        match = failure.match
        shrunk = self._shrunk()
        for form in self.tally.forms:
            is_alike = form.likeness == violation.likeness
            if is_alike and form.kinds <= trace.program.kinds and shrunk[form.finding].match in ("", match):
                shrunk[form.finding].programs += 1
                self._try_without(trace.program, form.kinds)
                return
        finding = self._shrink(failure)
        if finding and finding.match not in ("", match):  # shrinking may have slipped from a new bug to a known one
            self._try_without(trace.program, finding.trace.program.kinds & trace.program.kinds)

    def _shrunk(self) -> list[FuzzFinding]:
        return [finding for finding in self.tally.result.findings if finding.is_shrunk]

    def _count_without_shrinking(self, failure: FuzzFinding) -> bool:
        """Count a failure at once if shrinking would show nothing new. Return whether the failure is counted.

        The proof of a known bug includes that the model finds nothing else wrong in the program.
        """
        trace, violation = failure.trace, failure.violation
        same = [finding for finding in self.tally.result.findings if failure.match and finding.match == failure.match]
        if shrunk := next((finding for finding in same if finding.is_shrunk), None):
            shrunk.programs += 1
        elif self.policy.excuses(failure):
            self._keep_unshrunk(failure)
            if not failure.match and (rest := without_step(trace.program, violation.steps[0])):
                self._judge(self.run([rest]))  # the model reports only the first wrong call
        elif failure.match and (self.policy.spares_known(failure) or self.policy.accepts(failure)):
            if same or self._is_confirmed(failure):
                self._keep_unshrunk(failure)
            else:
                (self._postpone if self.must_stop() else self._drop)(failure)
        elif failure.match and self.policy.accepts(self._finding(trace, violation, repeated=_TRIALS)):
            again, times = self._failures(trace.program, violation, _TRIALS)  # only then does its signature have kinds
            if not times:
                return False
            self.add(self._finding(trace, violation, len(again), times))
        else:
            return False
        return True

    def _fails_reliably(self, failure: FuzzFinding) -> bool:
        return len(self._failures(failure.trace.program, failure.violation, _TRIALS)[0]) >= RELIABLE

    def _try_without(self, program: Program, kinds: frozenset[str]) -> None:
        self._judge(self.run([program.without([kind]) for kind in sorted(kinds)]))

    def _failures(self, program: Program, like: Violation, times: int) -> tuple[list[Failure], int]:
        """Run a program ``times`` times; return the runs that break the rule of ``like``, and the number that ended."""
        traces = [trace for trace in self.run([program] * times) if trace]
        alike = (next(((t, v) for v in self._violations(t) if v.likeness == like.likeness), None) for t in traces)
        return [failure for failure in alike if failure], len(traces)

    def _is_failing(self, program: Program, like: Violation, *, is_reliable: bool) -> Failure | None:
        """Return a failed run of a program if it fails often enough to replace a larger one."""
        failures, _ = self._failures(program, like, _TRIALS)
        return failures[0] if len(failures) >= (RELIABLE if is_reliable else 1) else None

    def _is_confirmed(self, failure: FuzzFinding) -> bool:
        """Return whether a failure is a finding even without shrinking. Only repetitions prove a stuck call."""
        return not failure.violation.needs_repeats or self._fails_reliably(failure)

    def _shrink(self, failure: FuzzFinding) -> FuzzFinding | None:
        """Shrink a failed program, or let it wait if the policy allows that; return its finding if it is shrunk."""
        trace, violation = failure.trace, failure.violation
        may_wait = self.policy.may_wait(failure)
        if self.must_stop() or (may_wait and not self._may_shrink()):
            self._postpone(failure)
            return None
        found_s = round(self.age_s, 1)
        self.say(f"a program of {len(trace.program.steps)} steps shows {violation.rule}; shrinking it")
        examples = {trace.program: (trace, violation)}
        # A smaller program must fail as reliably as this one, or shrinking would end at one that hardly ever does.
        is_reliable = self._fails_reliably(failure)
        if violation.needs_repeats and not is_reliable:
            has_failed_before = trace.program in self._confirmed
            (self._postpone if has_failed_before or self.must_stop() else self._drop)(failure)
            return None

        def is_due() -> bool:
            return may_wait and not self._may_shrink()

        def fails(program: Program) -> bool:
            if is_due() or self.age_s > found_s + SHRINK_S:
                return False
            if example := self._is_failing(program, violation, is_reliable=is_reliable):
                examples[program] = example
            return bool(example)

        forms = shrink(trace.program, fails)
        example, is_cut = examples[forms[-1]], self.age_s > found_s + SHRINK_S
        again, times = ([], 0) if is_due() else self._failures(forms[-1], violation, REPETITIONS)
        if not times:  # shrinking continues later from the shortest program, unless that shows another known bug
            shortest = self._finding(*example)
            kept = shortest if shortest.match == failure.match else failure
            if violation.needs_repeats:
                self._confirmed.add(kept.trace.program)
            self._postpone(kept)
            return None
        finding = FuzzFinding(*example, len(again), times, found_s, is_cut, recognised=self.recognise(*example))
        return self._keep_shrunk(finding, forms)

    def _keep_shrunk(self, finding: FuzzFinding, forms: Sequence[Program]) -> FuzzFinding | None:
        """Keep a finding with the kinds of each stage of its shrinking. Return the finding that stays."""
        rule, by_library, about = finding.violation.likeness
        finding = self.add(finding)
        position = self._shrunk().index(finding)
        for form in reversed(forms):
            new = Form(rule, by_library, form.kinds, position, about)
            if new not in self.tally.forms:
                self.tally.forms.append(new)
        return finding

    def _postpone(self, failure: FuzzFinding) -> None:
        """Let a failed program wait to be shrunk. It is a finding meanwhile, unless it could not be confirmed."""
        if failure.trace.program in self._confirmed or self._unshrunk_finding(failure.listed_as().key):
            self.add(failure)
        elif self._is_confirmed(failure):
            self._confirmed.add(failure.trace.program)
            self.add(failure)
        elif not self.must_stop():
            self._drop(failure)
            return
        self._let_wait(failure)

    def _drop(self, failure: FuzzFinding) -> None:
        """Count a failure that did not repeat."""
        if failure.violation.rule == CHANGE:
            self.tally.result.unstable += 1
        else:
            self.tally.stuck_by_chance += 1

    def _let_wait(self, failure: FuzzFinding) -> None:
        alike = self._waiting.setdefault(failure.listed_as().key, [])
        if len(alike) < self.most_waiting:
            alike.append((failure.trace, failure.violation))
            self.tally.unshrunk.append(failure.trace)

    def _keep_unshrunk(self, failure: FuzzFinding) -> None:
        """Make a finding of a program that this search need not shrink. A continued search may shrink it."""
        self.add(failure)
        self.tally.unshrunk.append(failure.trace)

    def _unshrunk_finding(self, key: Key) -> FuzzFinding | None:
        findings = self.tally.result.findings
        return next((finding for finding in findings if not finding.is_shrunk and finding.listed_as().key == key), None)

    def shrink_waiting(self) -> None:
        """Shrink the programs that wait, as far as ``shrink_left_s`` allows; broken promises come first."""
        self._shrinks_until_s = self.age_s + min(self.shrink_left_s, self.policy.deadline - machine_clock.monotonic())
        for key in sorted(self._waiting, key=lambda key: bool(failing_option(key[0]))):
            # Failures without a finding still need their confirmation.
            if self._may_shrink() or not self._unshrunk_finding(key):
                self._shrink_group(key)
        self.shrink_left_s = max(0.0, self._shrinks_until_s - self.age_s)
        self._shrinks_until_s = -math.inf

    def _shrink_group(self, key: Key) -> None:
        """Shrink the waiting programs of one unshrunk finding, and replace that finding by the results.

        The programs for which no time is left count for the first resulting finding.
        """
        failures = sorted(self._waiting.pop(key), key=lambda failure: len(failure[0].program.steps))
        findings, likeness = self.tally.result.findings, failures[0][1].likeness
        uncounted = 0
        if unshrunk := self._unshrunk_finding(key):
            findings.remove(unshrunk)
            uncounted = unshrunk.programs
        successor = None
        for trace, violation in failures:
            self.tally.unshrunk.remove(trace)
            if not successor or self._may_shrink():
                self._triage(trace, violation)
                uncounted -= 1
            alike = (
                finding for finding in findings if finding.violation.likeness == likeness and finding.match == key[2]
            )
            successor = next(alike, None)
        if successor:
            successor.programs += max(0, uncounted)
