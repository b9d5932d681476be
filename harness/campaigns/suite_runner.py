"""Carries out the parts of a suite: first their single trials, then as many repetitions as the budget allows."""

import dataclasses
import itertools
from collections.abc import Sequence
from concurrent.futures import Executor
from pathlib import Path

from quorumquake.harness.campaigns.batch import are_simulated, run_trials
from quorumquake.harness.campaigns.parts import Budget, Part, in_turn
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.trial import RunTrial, Trial
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.conclusion import DroppedRuns
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import say


class SuiteRunner:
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
        self._outcomes: dict[str, RunOutcome] = {}

    def run(self, budget: Budget, *, details: bool) -> dict[str, RunOutcome]:
        """Return the outcomes of the trials that began, and the conclusions. ``details`` prints a line for each."""
        is_shown = not any(part.shows_progress for part in self._parts)
        with (
            LiveRuns(len(self._trials), details=details, is_shown=is_shown) as live,
            processes(simulated=are_simulated(self._trials.values()), jobs=len(self._slots) or 1) as executor,
        ):
            self._run_within(budget, executor, live)
        planned = [*itertools.chain(*self._repetitions), *self._single_names()]
        outcomes = {name: self._outcomes[name] for name in planned if name in self._outcomes}
        conclusions = {name: entry for part in self._parts for name, entry in part.conclude(outcomes).items()}
        done = sum(specs.keys() <= outcomes.keys() for specs in self._repetitions)
        if self._repetitions and self._is_interrupted():
            say(f"interrupted in repetition {done} of {len(self._repetitions)}")
        elif done < len(self._repetitions):
            conclusions["budget"] = self._dropped(budget, done)
        return outcomes | conclusions

    def _run_within(self, budget: Budget, executor: Executor, live: LiveRuns) -> None:
        deadline = machine_clock.monotonic() + budget.seconds
        self._run_together(self._single_names(), executor, live)
        longest_s = 0.0
        for number, names in enumerate(self._waves()):
            begun = machine_clock.monotonic()
            if number and (self._is_interrupted() or begun + longest_s > deadline):
                return
            self._run_together(names, executor, live)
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

    def _run_together(self, names: Sequence[str], executor: Executor, live: LiveRuns) -> None:
        def record(name: str, outcome: RunOutcome) -> None:
            self._has_data |= bool(outcome.folder) and RunFolder(Path(outcome.folder)).data.is_dir()
            self._outcomes[name] = self._part_of[name].judge(name, outcome)
            live.end(name, self._outcomes[name])

        shared = {name: self._trials[name] for name in names if self._takes_slot(name)}
        alone = {name: self._trials[name] for name in names if name not in shared}
        for trials, slots in ((shared, self._slots), (alone, ())):
            run_trials(
                trials,
                executor,
                record,
                slots,
                attempts=self._attempts,
                adapt=self._without_further_data,
                has_stopped=lambda: any(part.has_stopped for part in self._parts),
            )

    def _without_further_data(self, trial: Trial) -> Trial:
        if self._keeps_data_once and self._has_data and isinstance(trial, RunTrial):
            return dataclasses.replace(trial, spec=dataclasses.replace(trial.spec, no_keep_data=True))
        return trial

    def _is_interrupted(self) -> bool:
        return any(outcome.code == ExitCode.INTERRUPTED for outcome in self._outcomes.values())

    def _dropped(self, budget: Budget, done: int) -> DroppedRuns:
        seeds = {name: spec.seed for specs in self._repetitions[done:] for name, spec in specs.items()}
        is_needed = any(self._part_of[name].needs_all_repetitions for name in seeds)
        return DroppedRuns.of(budget.text, done, len(self._repetitions), seeds, is_needed=is_needed)
