"""Carries out the parts of a suite: first their single trials, then as many repetitions as the budget allows."""

import dataclasses
import itertools
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Executor
from pathlib import Path

from quorumquake.harness.campaigns.loop import Counted, Source, carry_out
from quorumquake.harness.campaigns.parts import Budget, Part, in_turn
from quorumquake.harness.campaigns.processes import is_stopping, processes
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial, Trial, failed_outcome
from quorumquake.harness.campaigns.workers import MANY, ProcessKilled, SlotWorker, Worker
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.conclusion import DroppedRuns
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import say


def workers_of(executor: Executor, slots: Sequence[Slot], capacity: int) -> list[Worker]:
    """Return a worker for each slot; without slots, a single worker that runs ``capacity`` trials at a time."""
    machine = Worker(executor, capacity)
    return [SlotWorker(machine, slot) for slot in slots] or [machine]


class SuiteRunner(Source[RunOutcome]):
    """Carries out parts in the slots of ``--jobs``, if there are any. ``Suite`` describes the other arguments."""

    def __init__(self, parts: Sequence[Part], slots: Sequence[Slot], attempts: int, *, keeps_data_once: bool) -> None:
        self._parts = parts
        self._slots = slots
        self._attempts = attempts
        self._keeps_data_once = keeps_data_once
        self._has_data = False
        self._trials = {name: trial for part in parts for name, trial in part.all_trials().items()}
        self._part_of = {name: part for part in parts for name in part.all_trials()}
        self._repetitions = in_turn(part.repetitions for part in parts)
        self._is_simulated = all(
            isinstance(trial, RunTrial) and trial.spec.simulated for trial in self._trials.values()
        )
        self._outcomes: dict[str, RunOutcome] = {}
        self._failures: dict[str, RunOutcome] = {}  # of the trials that wait for another attempt
        self._left_out: set[str] = set()
        self._waiting: deque[str] = deque()
        self._drawn: list[str] = []  # by their places in the present loop

    def run(self, budget: Budget, *, details: bool) -> dict[str, RunOutcome]:
        """Return the outcomes of the trials that began, and the conclusions. ``details`` prints a line for each."""
        is_shown = not any(part.shows_progress for part in self._parts)
        self._live = LiveRuns(len(self._trials), details=details, is_shown=is_shown)
        with self._live, processes(simulated=self._is_simulated, jobs=len(self._slots) or 1) as executor:
            self._run_within(budget, executor)
        planned = [*itertools.chain(*self._repetitions), *self._single_names()]
        outcomes = {name: self._outcomes[name] for name in planned if name in self._outcomes}
        conclusions = {name: entry for part in self._parts for name, entry in part.conclude(outcomes).items()}
        done = sum(specs.keys() <= outcomes.keys() for specs in self._repetitions)
        if self._repetitions and self._is_interrupted():
            say(f"interrupted in repetition {done} of {len(self._repetitions)}")
        elif done < len(self._repetitions):
            conclusions["budget"] = self._dropped(budget, done)
        return outcomes | conclusions

    def draw(self, worker: Worker) -> Trial | None:
        """Return the next waiting trial."""
        del worker
        while self._waiting:
            name = self._waiting.popleft()
            if trial := self._part_of[name].begin(name, self._trials[name]):
                self._drawn.append(name)
                if self._keeps_data_once and self._has_data and isinstance(trial, RunTrial):
                    trial = dataclasses.replace(trial, spec=dataclasses.replace(trial.spec, no_keep_data=True))
                return trial
            self._left_out.add(name)
            if name in self._failures:
                self._end(name, self._failures[name])
        return None

    def record(self, place: int, outcome: RunOutcome, worker: Worker | None = None) -> Counted:
        """Record the outcome, or queue the trial again if it has attempts left and its part asks for one."""
        del worker
        name = self._drawn[place]
        if self._drawn.count(name) < self._attempts and self._part_of[name].tries_again(name, outcome):
            self._failures[name] = outcome
            self._waiting.appendleft(name)
        else:
            self._end(name, outcome)
        return Counted.ENDED

    def record_loss(self, place: int, error: Exception) -> None:
        """Give a trial whose process has failed a failed outcome, so that the others go on."""
        is_killed = isinstance(error, ProcessKilled)
        self.record(place, failed_outcome(error, "The run did not end") if is_killed else failed_outcome(error))

    def _end(self, name: str, outcome: RunOutcome) -> None:
        self._has_data |= bool(outcome.folder) and RunFolder(Path(outcome.folder)).data.is_dir()
        self._outcomes[name] = self._part_of[name].judge(name, outcome)
        self._live.end(name, self._outcomes[name])

    def _run_within(self, budget: Budget, executor: Executor) -> None:
        deadline = machine_clock.monotonic() + budget.seconds
        self._run_together(self._single_names(), executor)
        longest_s = 0.0
        for number, names in enumerate(self._waves()):
            begun = machine_clock.monotonic()
            if number and (self._is_interrupted() or begun + longest_s > deadline):
                return
            self._run_together(names, executor)
            longest_s = max(longest_s, machine_clock.monotonic() - begun)

    def _single_names(self) -> list[str]:
        return [name for part in self._parts for name in part.trials]

    def _waves(self) -> list[list[str]]:
        """Group the repetitions so that each group fills the slots, and return the names of the runs in each group."""
        if not self._repetitions:
            return []
        first = self._repetitions[0]
        size = max(1, len(self._slots) // len(first)) if all(map(self._takes_slot, first)) else 1
        return [list(itertools.chain(*wave)) for wave in itertools.batched(self._repetitions, size, strict=False)]

    def _takes_slot(self, name: str) -> bool:
        return bool(self._slots) and self._part_of[name].shares_machine(self._trials[name])

    def _run_together(self, names: Sequence[str], executor: Executor) -> None:
        """Carry out trials. Those that a signal prevents are interrupted; those that a part prevents get no outcome."""
        shared = [name for name in names if self._takes_slot(name)]
        for group, slots in ((shared, self._slots), ([name for name in names if name not in shared], ())):
            self._waiting, self._drawn = deque(group), []
            workers = workers_of(executor, slots, MANY if self._is_simulated else 1)
            carry_out(self, workers, must_stop=lambda: is_stopping() or self._has_stopped())
            for name in group:
                if name not in (*self._outcomes, *self._left_out) and not self._has_stopped():
                    self._end(name, INTERRUPTED_OUTCOME)

    def _has_stopped(self) -> bool:
        return any(part.has_stopped for part in self._parts)

    def _is_interrupted(self) -> bool:
        return any(outcome.code == ExitCode.INTERRUPTED for outcome in self._outcomes.values())

    def _dropped(self, budget: Budget, done: int) -> DroppedRuns:
        seeds = {name: spec.seed for specs in self._repetitions[done:] for name, spec in specs.items()}
        is_needed = any(self._part_of[name].needs_all_repetitions for name in seeds)
        return DroppedRuns.of(budget.text, done, len(self._repetitions), seeds, is_needed=is_needed)
