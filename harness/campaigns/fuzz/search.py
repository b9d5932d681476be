"""The search: run drawn programs, judge them, and turn each new kind of failure into a finding."""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from quorumquake.checkers.store.programs import Violation, judge
from quorumquake.harness.campaigns.fuzz.draw import draw_programs, with_edges, with_subscriptions
from quorumquake.harness.campaigns.fuzz.policy import ROUND_OVERTIME, ShrinkPolicy
from quorumquake.harness.campaigns.fuzz.shrink import shrink, without_step
from quorumquake.harness.campaigns.fuzz.tally import Form, FuzzTally
from quorumquake.harness.campaigns.loop import Counted, Limits, Source, carry_out
from quorumquake.harness.campaigns.workers import ThisThread, Worker
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.steps import ORDERS, SUBSCRIBE, Program, Trace
from quorumquake.harness.core.text import count
from quorumquake.harness.outcomes.fuzz_finding import FuzzFinding

REPETITIONS: Final = 10  # runs of a finding's program, which show how reliably it fails
_BATCH: Final = 100  # programs that are drawn at a time
_LEAST_BATCH: Final = 10  # near the time limit; enough to keep several interpreters busy
_TRIALS: Final = 3  # runs of each program while shrinking, since the timing differs
_RELIABLE: Final = 2  # a program fails reliably if it fails in this many trials, which is most of them
SHRINK_S: Final = 300.0  # for one program; then the simplest one that has failed so far is the finding


@dataclass
class FuzzSearch(Source[list[Trace | None]]):
    """The search for programs that break a promise. Its trials are batches of programs.

    Attributes:
        run: carries out programs, several at a time; None stands for one that did not run to its end.
        must_stop: whether the search must end at once, even while it shrinks.
        say: receives the progress.
        keep: receives each new finding.
        tally: gets the findings and the statistics.
        recognise: returns the known bug that a failed program matches or resembles.
        write: saves the tally.
        began: the start of the search on the monotonic clock, moved by the pauses before each ``--resume``.
        run_with_faults: takes the place of ``run`` for programs that are not being shrunk.
        policy: says which failures need no shrinking.
    """

    run: Callable[[Sequence[Program]], list[Trace | None]]
    must_stop: Callable[[], bool]
    say: Callable[[str], None]
    keep: Callable[[FuzzFinding], None]
    tally: FuzzTally
    recognise: Callable[[Trace, Violation], Recognition | None] = lambda _trace, _violation: None
    write: Callable[[], None] = lambda: None
    began: float = field(default_factory=time.monotonic)
    run_with_faults: Callable[[Sequence[Program]], list[Trace | None]] | None = None
    policy: ShrinkPolicy = field(default_factory=ShrinkPolicy)
    _batch_end: float = field(default=math.inf, init=False)

    def explore(self, limit_s: float) -> None:
        """Draw and judge programs until the time has passed. What has failed by then is still shrunk."""
        self._end = time.monotonic() + limit_s
        self._hurry_s = self._end - self.began + ROUND_OVERTIME * limit_s
        unshrunk, self.tally.unshrunk = self.tally.unshrunk, []
        self.tally.result.findings = [each for each in self.tally.result.findings if each.is_shrunk]
        self._judge(unshrunk)
        carry_out(self, [ThisThread()], Limits(time_s=self._end - time.monotonic()), self.must_stop)

    def draw(self, worker: Worker) -> Callable[[], list[Trace | None]]:
        """Draw the next batch of programs."""
        del worker
        tally, now = self.tally, time.monotonic()
        # Near the end, draw only as many as there is time for.
        per_second = tally.result.drawn / max(now - self.began, 1) if tally.result.drawn else 1
        size = min(_BATCH, max(_LEAST_BATCH, round((self._end - now) * per_second)))
        tally.drawn += 1
        return partial(self._run_batch, self._draw_programs(size))

    def _draw_programs(self, size: int) -> list[Program]:
        tally = self.tally
        programs = draw_programs(tally.seed << 32 | tally.drawn - 1, size, tally.result.left_out)
        if tally.given.get("extremes"):
            stream = Streams(tally.seed)("edges", tally.drawn)
            programs = [with_edges(each, stream, tally.result.left_out) for each in programs]
        if tally.given.get("change-feed"):
            stream = Streams(tally.seed)("subscriptions", tally.drawn)
            programs = [with_subscriptions(each, stream) for each in programs]
        return programs

    def _violations(self, trace: Trace) -> list[Violation]:
        return [violation] if (violation := judge(trace)) else []

    def is_batch_over(self) -> bool:
        """Return whether ``run`` should leave out the programs that have not begun, because the time is over."""
        return time.monotonic() > self._batch_end

    def _cuts_batches(self) -> bool:
        return self.policy.is_round

    def _run_batch(self, programs: Sequence[Program]) -> list[Trace | None]:
        self._batch_end = self._end if self._cuts_batches() else math.inf
        traces = (self.run_with_faults or self.run)(programs)
        self._batch_end = math.inf
        return traces

    def record(self, place: int, outcome: list[Trace | None], worker: Worker) -> Counted:
        """Judge a batch, and shrink what has failed."""
        del place, worker
        result = self.tally.result
        before = len(result.findings)
        self._judge(self._count(outcome))
        spent = time.monotonic() - self.began
        self.say(f"{spent:.0f} s: {count(result.judged, 'program')}, {count(len(result.findings), 'finding')}")
        return Counted.FOUND if len(result.findings) > before else Counted.ENDED

    def save(self) -> None:
        """Write the tally."""
        self.write()

    def repeat(self, program: Program) -> None:
        """Run a program several times, and make a finding of each rule that it breaks."""
        traces = self._count((self.run_with_faults or self.run)([program] * REPETITIONS))
        if self.run_with_faults and any(outcome.stuck for trace in traces for outcome in trace.outcomes):
            traces = [each for each in traces if not any(outcome.stuck for outcome in each.outcomes)]
            traces += self._count(self.run([program] * REPETITIONS))  # a fault excuses a call that waits
        failures = [(each, violation) for each in traces for violation in self._violations_to_repeat(each, traces)]
        seen = set()
        for trace, violation in failures:
            shown = sum(other.likeness == violation.likeness for _, other in failures)
            finding = self._finding(trace, violation, shown, len(traces))
            if violation.needs_repeats and finding.shown <= _RELIABLE:
                self.tally.stuck_by_chance += 1
            elif (key := (violation.likeness, finding.match)) not in seen:
                seen.add(key)
                self.add(finding)

    def _violations_to_repeat(self, trace: Trace, repetitions: Sequence[Trace]) -> list[Violation]:
        del repetitions
        return self._violations(trace)

    def add(self, new: FuzzFinding) -> FuzzFinding:
        """Count ``new`` for an equal earlier finding, or else keep ``new``. Return the finding that stays."""
        findings = self.tally.result.findings
        key = new.listed_as().key
        if earlier := next((each for each in findings if each.listed_as().key == key), None):
            earlier.programs += 1
            return earlier
        findings.append(new)
        self.keep(new)
        return new

    def _finding(self, trace: Trace, violation: Violation, shown: int = 0, repeated: int = 0) -> FuzzFinding:
        return FuzzFinding(trace, violation, shown, repeated, recognised=self.recognise(trace, violation))

    def _count(self, traces: Sequence[Trace | None]) -> list[Trace]:
        """Add the traces to the statistics; return only the traces of the programs that ran to their end."""
        result = self.tally.result
        done = [trace for trace in traces if trace]
        result.drawn += len(done) if self.must_stop() else len(traces)
        steps = Counter(result.steps)
        for trace in done:
            result.judged += trace.outcomes[-1].status == "ok"
            steps.update(kind for _, step, out in trace.rows()[:-1] if out.status == "ok" for kind in step.kinds)
            result.subscriptions += sum(step.call == SUBSCRIBE for step in trace.program.steps)
            if not trace.program.requests and trace.program.kinds.isdisjoint(ORDERS):
                self.tally.seconds.append(round(trace.outcomes[-1].ended / 1e9, 3))
        result.steps = dict(sorted(steps.items()))
        return done

    def _judge(self, traces: Sequence[Trace | None]) -> None:
        for trace in filter(None, traces):
            if violation := judge(trace):
                self._triage(trace, violation)

    def _triage(self, trace: Trace, violation: Violation) -> None:
        """Count a failed program for an earlier finding that it matches, or else shrink it into a finding.

        A program with the steps of an earlier finding may fail for a second reason. So the program runs again without
        each of these kinds of steps, and each variant that still fails is examined by itself. A program counts for a
        known bug only if its trace proves that bug.
        """
        failure = self._finding(trace, violation)
        if self._spare(failure):
            return
        match = failure.match
        shrunk = self._shrunk()
        for form in self.tally.forms:
            is_alike = form.likeness == violation.likeness
            if is_alike and form.kinds <= trace.program.kinds and shrunk[form.finding].match in ("", match):
                shrunk[form.finding].programs += 1
                self._try_without(trace.program, form.kinds)
                return
        finding = self._shrink(trace, violation, self._hurry_s if self.policy.may_hurry(failure) else math.inf)
        if finding and finding.match not in ("", match):  # shrinking may have slipped from a new bug to a known one
            self._try_without(trace.program, finding.trace.program.kinds & trace.program.kinds)

    def _shrunk(self) -> list[FuzzFinding]:
        return [each for each in self.tally.result.findings if each.is_shrunk]

    def _spare(self, failure: FuzzFinding) -> bool:
        """Count a failure at once if shrinking would show nothing new. Return whether the failure is counted.

        The proof of a known bug includes that the model finds nothing else wrong in the program.
        """
        trace, violation = failure.trace, failure.violation
        same = [each for each in self.tally.result.findings if failure.match and each.match == failure.match]
        if shrunk := next((each for each in same if each.is_shrunk), None):
            shrunk.programs += 1
        elif self.policy.excuses(failure):
            self._keep_long(trace, violation)
            if not failure.match and (rest := without_step(trace.program, violation.steps[0])):
                self._judge(self.run([rest]))  # the model reports only the first wrong call
        elif failure.match and (self.policy.may_hurry(failure) or self.policy.accepts(failure)):
            is_certain = same or not violation.needs_repeats or self._fails_reliably(trace, violation)
            (self._keep_long if is_certain else self._postpone)(trace, violation)
        elif failure.match and self.policy.accepts(self._finding(trace, violation, repeated=_TRIALS)):
            again, times = self._failures(trace.program, violation, _TRIALS)  # only then does its signature have kinds
            if not times:
                return False
            self.add(self._finding(trace, violation, len(again), times))
        else:
            return False
        return True

    def _fails_reliably(self, trace: Trace, violation: Violation) -> bool:
        return len(self._failures(trace.program, violation, _TRIALS)[0]) >= _RELIABLE

    def _try_without(self, program: Program, kinds: frozenset[str]) -> None:
        self._judge(self.run([program.without([kind]) for kind in sorted(kinds)]))

    def _failures(self, program: Program, like: Violation, times: int) -> tuple[list[tuple[Trace, Violation]], int]:
        """Run a program ``times`` times; return the runs that break the rule of ``like``, and the number that ended."""
        traces = [trace for trace in self.run([program] * times) if trace]
        alike = (next(((t, v) for v in self._violations(t) if v.likeness == like.likeness), None) for t in traces)
        return [each for each in alike if each], len(traces)

    def _is_failing(self, program: Program, like: Violation, *, is_reliable: bool) -> tuple[Trace, Violation] | None:
        """Return a failed run of a program if it fails often enough to replace a larger one."""
        failures, _ = self._failures(program, like, _TRIALS)
        return failures[0] if len(failures) >= (_RELIABLE if is_reliable else 1) else None

    def _shrink(self, trace: Trace, violation: Violation, latest_s: float) -> FuzzFinding | None:
        """Shrink a failed program, at most until the search is ``latest_s`` old; return its finding if shrunk."""
        if self.must_stop():
            self._postpone(trace, violation)
            return None
        found_s = round(time.monotonic() - self.began, 1)
        self.say(f"a program of {len(trace.program.steps)} steps shows {violation.rule}; shrinking it")
        examples = {trace.program: (trace, violation)}
        # A smaller program must fail as reliably as this one, or shrinking would end at one that hardly ever does.
        is_reliable = self._fails_reliably(trace, violation)
        if violation.needs_repeats and not is_reliable:
            self._postpone(trace, violation)
            return None
        if time.monotonic() - self.began > latest_s:
            self._keep_long(trace, violation)
            return None
        until_s = min(found_s + SHRINK_S, latest_s)

        def fails(program: Program) -> bool:
            if time.monotonic() - self.began > until_s:
                return False
            if failure := self._is_failing(program, violation, is_reliable=is_reliable):
                examples[program] = failure
            return bool(failure)

        forms = shrink(trace.program, fails)
        is_cut = time.monotonic() - self.began > until_s
        again, times = self._failures(forms[-1], violation, REPETITIONS)
        if not times:
            self._postpone(trace, violation)
            return None
        example = examples[forms[-1]]
        finding = FuzzFinding(*example, len(again), times, found_s, is_cut, recognised=self.recognise(*example))
        return self._keep_shrunk(finding, forms)

    def _keep_shrunk(self, finding: FuzzFinding, forms: Sequence[Program]) -> FuzzFinding | None:
        """Keep a finding with the kinds of each stage of its shrinking. Return the finding that stays."""
        violation, finding = finding.violation, self.add(finding)
        position = self._shrunk().index(finding)
        for form in reversed(forms):
            rule, by_library, about = violation.likeness
            new = Form(rule, by_library, form.kinds, position, about)
            if new not in self.tally.forms:
                self.tally.forms.append(new)
        return finding

    def _postpone(self, trace: Trace, violation: Violation) -> None:
        """Keep a failed program for a continued search to shrink. Only repetitions prove a stuck call."""
        if not violation.needs_repeats:
            self.add(self._finding(trace, violation))
        elif not self.must_stop():
            self.tally.stuck_by_chance += 1
            return
        self.tally.unshrunk.append(trace)

    def _keep_long(self, trace: Trace, violation: Violation) -> None:
        """Make a finding of a program that is not shrunk. A continued search, with its own options, tries again."""
        self.add(self._finding(trace, violation))
        self.tally.unshrunk.append(trace)
