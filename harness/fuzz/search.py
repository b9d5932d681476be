"""The search: run drawn programs, judge them, and hand each failure to the triage."""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final

from quorumquake.checkers.fuzz.programs import CRASH, STUCK, Violation
from quorumquake.harness.campaigns.loop import Counted, Source, carry_out
from quorumquake.harness.campaigns.workers import ThisThread, Worker
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import count
from quorumquake.harness.fuzz.draw import draw_programs, with_edges, with_subscriptions
from quorumquake.harness.fuzz.policy import SHRINK_SHARE
from quorumquake.harness.fuzz.triage import RELIABLE, REPETITIONS, Triage
from quorumquake.harness.records.fuzz.steps import ORDERS, SUBSCRIBE, Program, Trace
from quorumquake.reports.fuzz.finding import FuzzFinding

_BATCH: Final = 100  # programs that are drawn at a time
_LEAST_BATCH: Final = 10  # near the time limit; enough to keep several interpreters busy


@dataclass
class FuzzSearch(Triage, Source[list[Trace | None]]):
    """The search for programs that break a promise. Its trials are batches of programs.

    Attributes:
        write: saves the tally.
        run_with_faults: takes the place of ``run`` for programs that are not being shrunk.
        resumed: the finding of an earlier search whose program has just brought a server down again.
    """

    cuts_batches: ClassVar[bool] = False  # at the time limit; a round of ``explore`` always does

    write: Callable[[], None] = lambda: None
    run_with_faults: Callable[[Sequence[Program]], list[Trace | None]] | None = None
    resumed: FuzzFinding | None = field(default=None, init=False)
    _end_s: float = field(default=math.inf, init=False)  # of the time limit, as an age of the search
    _reserve_s: float = field(default=0.0, init=False)  # of the time limit, for shrinking
    _has_drawn: bool = field(default=False, init=False)
    _is_in_batch: bool = field(default=False, init=False)

    def explore(self, limit_s: float) -> None:
        """Draw and judge programs until the time has passed; then shrink the failures, for a quarter of that time.

        If failures wait, the search stops drawing early, so that shrinking fits the limit. A continued search shrinks
        first.
        """
        self.resumed, self._has_drawn = None, False
        is_first, self._end_s = self._end_s == math.inf, self.age_s + limit_s
        if is_first:
            self._reserve_s = SHRINK_SHARE * limit_s
            self.shrink_left_s = max(self._reserve_s, self.policy.saved_s)
            unshrunk, self.tally.unshrunk = self.tally.unshrunk, []
            self.tally.result.findings = self._shrunk()
            self._judge(unshrunk)
            self.shrink_waiting()
            self._resume_breakdown()
        while True:
            carry_out(self, [ThisThread()], must_stop=self.must_stop)
            if not self.must_stop():
                self.shrink_waiting()
            if self.must_stop() or self._left_s() <= 0:
                return

    def _resume_breakdown(self) -> None:
        """Bring a server down again with a partly shrunk program, so that the session goes on shrinking it."""
        for finding in self._shrunk():
            is_breakdown = finding.anomaly == CRASH or (finding.anomaly == STUCK and finding.trace.program.requests)
            if is_breakdown and finding.partly_shrunk and self.shrink_left_s and not self.must_stop():
                self.run([finding.trace.program])
                self.resumed = finding if self.must_stop() else None

    def add_breakdown(self, finding: FuzzFinding) -> None:
        """Add the finding of a crash or a hang. It takes the place of ``resumed``, unless that is shorter."""
        findings, old = self.tally.result.findings, self.resumed
        is_same = old and old.violation.likeness == finding.violation.likeness
        if not old or not is_same or (old.anomaly == CRASH and old.listed_as().key != finding.listed_as().key):
            self.add(finding)
        elif len(finding.trace.program.steps) <= len(old.trace.program.steps):
            finding.programs = old.programs
            findings[findings.index(old)] = finding
            self.keep(finding)

    def _left_s(self) -> float:
        """Return the time until the search ends, or pauses to shrink."""
        return self._end_s - self.age_s - (min(self._reserve_s, self.shrink_left_s) if self._waiting else 0)

    def draw(self, worker: Worker) -> Callable[[], list[Trace | None]] | None:
        """Draw the next batch of programs. The first batch runs even if no time is left."""
        del worker
        if self._has_drawn and self._left_s() <= 0:
            return None
        tally, self._has_drawn = self.tally, True
        # Near the end, draw only as many as there is time for.
        per_second = tally.result.drawn / max(self.age_s, 1) if tally.result.drawn else 1
        size = min(_BATCH, max(_LEAST_BATCH, round(self._left_s() * per_second)))
        tally.drawn += 1
        return partial(self._run_batch, self._draw_programs(size))

    def _draw_programs(self, size: int) -> list[Program]:
        tally = self.tally
        programs = draw_programs(tally.seed << 32 | tally.drawn - 1, size, tally.result.left_out)
        if tally.given.get("extremes"):
            stream = Streams(tally.seed)("edges", tally.drawn)
            programs = [with_edges(program, stream, tally.result.left_out) for program in programs]
        if tally.given.get("change-feed"):
            stream = Streams(tally.seed)("subscriptions", tally.drawn)
            programs = [with_subscriptions(program, stream) for program in programs]
        return programs

    @property
    def is_shrinking(self) -> bool:
        """Whether the programs that run now repeat or shrink a failed one."""
        return self._has_failures and not self._is_in_batch

    def is_batch_over(self) -> bool:
        """Return whether ``run`` should leave out the programs that have not begun, because the time is over."""
        return self._is_in_batch and (self.cuts_batches or self.policy.is_round) and self._left_s() < 0

    def _run_batch(self, programs: Sequence[Program]) -> list[Trace | None]:
        self._is_in_batch = True
        traces = (self.run_with_faults or self.run)(programs)
        self._is_in_batch = False
        return traces

    def record(self, place: int, outcome: list[Trace | None], worker: Worker) -> Counted:
        """Judge a batch, and confirm what has failed."""
        del place, worker
        result = self.tally.result
        before = len(result.findings)
        self._judge(self._count(outcome))
        self.say(f"{self.age_s:.0f} s: {count(result.judged, 'program')}, {count(len(result.findings), 'finding')}")
        return Counted.FOUND if len(result.findings) > before else Counted.ENDED

    def save(self) -> None:
        """Write the tally."""
        self.write()

    def repeat(self, program: Program) -> None:
        """Run a program several times, and make a finding of each rule that it breaks."""
        traces = self._count((self.run_with_faults or self.run)([program] * REPETITIONS))
        if self.run_with_faults and any(outcome.stuck for trace in traces for outcome in trace.outcomes):
            traces = [trace for trace in traces if not any(outcome.stuck for outcome in trace.outcomes)]
            traces += self._count(self.run([program] * REPETITIONS))  # a fault excuses a call that waits
        failures = [(trace, violation) for trace in traces for violation in self._violations_to_repeat(trace, traces)]
        seen = set()
        for trace, violation in failures:
            shown = sum(other.likeness == violation.likeness for _, other in failures)
            finding = self._finding(trace, violation, shown, len(traces))
            if violation.needs_repeats and finding.shown <= RELIABLE:
                self.tally.stuck_by_chance += 1
            elif (key := (violation.likeness, finding.match)) not in seen:
                seen.add(key)
                self.add(finding)

    def _violations_to_repeat(self, trace: Trace, repetitions: Sequence[Trace]) -> list[Violation]:
        del repetitions
        return self._violations(trace)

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
