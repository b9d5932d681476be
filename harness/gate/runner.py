"""Carries out the runs of a gate, and repeats those whose environment fails."""

import dataclasses
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from typing import Final

from quorumquake.harness.campaigns.batch import (
    OnEnd,
    run_all,
    run_each,
    run_trials,
    workers_of,
)
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.gate.limits import GateLimit, limited
from quorumquake.harness.gate.lockstep import LockstepTrial
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome

ATTEMPTS: Final = 3  # for a run that fails because of the environment


class GateRunner:
    """Carries out the runs of a gate. Once a run has kept the data of its servers, the later ones keep none."""

    def __init__(self, executor: Executor, slots: Sequence[Slot] = ()) -> None:
        self._executor = executor
        self._slots = slots
        self._has_data = False

    def run(self, specs: Mapping[str, RunSpec], on_end: OnEnd = lambda *_: None) -> None:
        """Carry out these runs, and call ``on_end`` after each."""
        if not any(spec.cluster_choice.new_servers for spec in specs.values()):
            run_all(specs, self._executor, on_end)
            return
        # A drill measures time, so it gets the whole machine. Without slots, all runs keep their order.
        alone = {name: spec for name, spec in specs.items() if spec.drill or not self._slots}
        self._run_in_docker({name: spec for name, spec in specs.items() if name not in alone}, self._slots, on_end)
        self._run_in_docker(alone, (), on_end)

    def _run_in_docker(self, specs: Mapping[str, RunSpec], slots: Sequence[Slot], on_end: OnEnd) -> None:
        left = dict(enumerate(specs))

        def record(place: int, outcome: RunOutcome) -> None:
            self._has_data |= bool(outcome.folder) and RunFolder(Path(outcome.folder)).data.is_dir()
            on_end(left.pop(place), outcome)

        chosen = (
            dataclasses.replace(spec, no_keep_data=spec.no_keep_data or self._has_data) for spec in specs.values()
        )
        run_each(map(RunTrial, chosen), workers_of(self._executor, slots, 1), record)
        for place in list(left):
            record(place, INTERRUPTED_OUTCOME)


def run_round(
    specs: Mapping[str, RunSpec], runner: GateRunner, limits: list[GateLimit], live: LiveRuns
) -> dict[str, RunOutcome]:
    """Execute the runs, and return their outcomes by name, after checking them against the performance limits.

    A run whose environment fails gets up to ``ATTEMPTS`` attempts. A drill has limits of its own.
    """
    outcomes: dict[str, RunOutcome] = {}
    attempts = Counter[str]()

    def record(name: str, outcome: RunOutcome) -> None:
        attempts[name] += 1
        if outcome.code != ExitCode.ENVIRONMENT or attempts[name] == ATTEMPTS:
            outcomes[name] = outcome if specs[name].drill else limited(outcome, limits)
            live.end(name, outcomes[name])

    while left := {name: spec for name, spec in specs.items() if name not in outcomes}:
        runner.run(left, record)
    return {name: outcomes[name] for name in specs}


def run_lockstep(trial: LockstepTrial, executor: Executor, live: LiveRuns) -> dict[str, RunOutcome]:
    """Carry out the search in lockstep, with as many attempts as a run. Return its outcome by its name."""
    outcomes: dict[str, RunOutcome] = {}
    for _ in range(ATTEMPTS):
        outcomes = run_trials({trial.name: trial}, executor, lambda *_: None)
        if outcomes[trial.name].code != ExitCode.ENVIRONMENT:
            break
    live.end(trial.name, outcomes[trial.name])
    return outcomes
