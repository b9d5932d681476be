"""The search: run drawn programs, judge them, and turn each new kind of failure into a finding."""

from __future__ import annotations

import itertools
import time
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorumquake.checkers.store.programs import STUCK, Violation, judge
from quorumquake.harness.campaigns.fuzz.draw import draw_programs
from quorumquake.harness.campaigns.fuzz.shrink import shrink
from quorumquake.harness.core.steps import ORDERS, Program, Trace
from quorumquake.harness.core.text import count
from quorumquake.reports.fuzz import FuzzFinding

REPETITIONS: Final = 10  # runs of a finding's program, which show how reliably it fails
_BATCH: Final = 100  # programs that are drawn at a time
_LEAST_BATCH: Final = 10  # near the time limit; enough to keep several interpreters busy
_TRIALS: Final = 3  # runs of each program while shrinking, since the timing differs
_RELIABLE: Final = 2  # a program fails reliably if it fails in this many trials, which is most of them
SHRINK_S: Final = 300.0  # for one program; then the simplest one that has failed so far is the finding


@dataclass
class FuzzSearch:
    """The fuzzer's search for programs that break a promise, with its findings and statistics so far.

    Attributes:
        run: carries out programs, several at a time; None stands for one that did not run to its end.
        must_stop: whether the search must end at once, even while it shrinks.
        say: receives the progress.
        keep: receives each finding when it is new.
        steps: how many steps of each kind have succeeded in drawn programs.
        seconds: how long each of these programs took, if it had no order to the servers.
        stuck_by_chance: how many programs had a stuck call that did not show again. They are no findings.
    """

    run: Callable[[Sequence[Program]], list[Trace | None]]
    must_stop: Callable[[], bool]
    say: Callable[[str], None]
    keep: Callable[[FuzzFinding], None]
    findings: list[FuzzFinding] = field(default_factory=list)
    drawn: int = 0
    judged: int = 0
    steps: Counter[str] = field(default_factory=Counter)
    seconds: list[float] = field(default_factory=list)
    stuck_by_chance: int = 0
    _forms: dict[tuple[str, bool, frozenset[str]], FuzzFinding] = field(default_factory=dict)
    began: float = field(default_factory=time.monotonic)

    def explore(self, seed: int, limit_s: float, left_out: Collection[str]) -> None:
        """Draw and judge programs until the time has passed. What has failed by then is still shrunk."""
        batches = itertools.count()
        while not self.must_stop() and (spent := time.monotonic() - self.began) < limit_s:
            # Near the end, draw only as many as there is time for.
            per_second = self.drawn / spent if self.drawn else 1
            size = min(_BATCH, max(_LEAST_BATCH, round((limit_s - spent) * per_second)))
            programs = draw_programs(seed << 32 | next(batches), size, left_out)
            for trace in self._count(self.run(programs)):
                if violation := judge(trace):
                    self._triage(trace, violation)
            spent = time.monotonic() - self.began
            self.say(f"{spent:.0f} s: {count(self.judged, 'program')}, {count(len(self.findings), 'finding')}")

    def repeat(self, program: Program) -> None:
        """Run a program several times, and make a finding of each rule that it breaks."""
        failures = [(each, judge(each)) for each in self._count(self.run([program] * REPETITIONS))]
        for trace, violation in failures:
            if violation and not any(_alike(violation, each.violation) for each in self.findings):
                shown = sum(_alike(other, violation) for _, other in failures)
                if violation.rule == STUCK and shown <= _RELIABLE:
                    self.stuck_by_chance += 1
                else:
                    self._count_for(None, FuzzFinding(trace, violation, shown, len(failures)))

    def _count(self, traces: Sequence[Trace | None]) -> list[Trace]:
        """Add the traces to the statistics; return only the traces of the programs that ran to their end."""
        done = [trace for trace in traces if trace]
        self.drawn += len(done) if self.must_stop() else len(traces)
        for trace in done:
            if trace.outcomes[-1].status == "ok":
                self.judged += 1
            self.steps.update(kind for _, step, out in trace.rows()[:-1] if out.status == "ok" for kind in step.kinds)
            if trace.program.kinds.isdisjoint(ORDERS):
                self.seconds.append(trace.outcomes[-1].ended / 1e9)
        return done

    def _triage(self, trace: Trace, violation: Violation) -> None:
        """Count a failed program for an earlier finding that it matches, or else shrink it into a finding.

        A program with the steps of an earlier finding may fail for a second reason. So it runs again without each of
        their kinds, and whatever still fails is examined by itself.
        """
        form = (violation.rule, violation.by_library)
        kinds = next((key[2] for key in self._forms if key[:2] == form and key[2] <= trace.program.kinds), None)
        if kinds is None and violation.rule == STUCK:  # only its repetition can make it a finding
            self._shrink(trace, violation)
            return
        if kinds is None and self.must_stop():  # no time to tell them apart, and the search will not pass anyway
            same = next((each for each in self.findings if _alike(each.violation, violation)), None)
            self._count_for(same, FuzzFinding(trace, violation, 0, 0))
            return
        if kinds is None:
            self._shrink(trace, violation)
            return
        self._forms[(*form, kinds)].programs += 1
        for other in filter(None, self.run([trace.program.without([kind]) for kind in sorted(kinds)])):
            if found := judge(other):
                self._triage(other, found)

    def _failures(self, program: Program, like: Violation, times: int) -> tuple[list[tuple[Trace, Violation]], int]:
        """Run a program ``times`` times; return the runs that break the rule of ``like``, and the number that ended."""
        judged = [(trace, judge(trace)) for trace in self.run([program] * times) if trace]
        return [(trace, found) for trace, found in judged if found and _alike(found, like)], len(judged)

    def _shrink(self, trace: Trace, violation: Violation) -> None:
        """Shrink a failed program, and record it as a new finding or count it for one with the same signature."""
        found_s = round(time.monotonic() - self.began, 1)
        self.say(f"a program of {len(trace.program.steps)} steps shows {violation.rule}; shrinking it")
        examples = {trace.program: (trace, violation)}
        # A smaller program must fail as reliably as this one, or shrinking would end at one that hardly ever does.
        repeated, _ = self._failures(trace.program, violation, _TRIALS)
        if violation.rule == STUCK and len(repeated) < _RELIABLE:
            self.stuck_by_chance += 1
            return
        needed = _RELIABLE if len(repeated) >= _RELIABLE else 1

        def fails(program: Program) -> bool:
            if time.monotonic() - self.began > found_s + SHRINK_S:
                return False
            failures, _ = self._failures(program, violation, _TRIALS)
            if failures:
                examples[program] = failures[0]
            return len(failures) >= needed

        forms = shrink(trace.program, fails)
        is_cut = time.monotonic() - self.began > found_s + SHRINK_S
        again, times = self._failures(forms[-1], violation, REPETITIONS)
        finding = FuzzFinding(*examples[forms[-1]], len(again), times, found_s=found_s, partly_shrunk=is_cut)
        same = next((each for each in self.findings if each.signature == finding.signature), None)
        self._count_for(same, finding)
        for form in reversed(forms):
            self._forms.setdefault((violation.rule, violation.by_library, form.kinds), same or finding)

    def _count_for(self, earlier: FuzzFinding | None, new: FuzzFinding) -> None:
        if earlier:
            earlier.programs += 1
        else:
            self.findings.append(new)
            self.keep(new)


def _alike(one: Violation | None, other: Violation) -> bool:
    return one is not None and (one.rule, one.by_library) == (other.rule, other.by_library)
