"""``run --seeds`` and ``run --repeat``: one run many times, as a suite."""

import dataclasses
from collections.abc import Sequence

from quorumquake.harness.campaigns.announcements import tested_words
from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.suite import Suite
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.text import count
from quorumquake.harness.run.plan import Plan, plan_run, used_client
from quorumquake.reports.terminal.console import say


class _ManyRuns(Part):
    def __init__(self, plan: Plan, specs: dict[str, RunSpec]) -> None:
        self.trials = {f"{spec.workload}, {name}": RunTrial(spec) for name, spec in specs.items()}
        self._plan = plan

    def announce(self) -> None:
        for note in self._plan.notes:
            say(note)
        if client := used_client(self._plan.spec):
            say(f"testing {tested_words([self._plan.spec])}{client}: {count(len(self.trials), 'run')}")


def many_runs(spec: RunSpec, seeded: Sequence[RunSpec], times: int) -> Suite:
    """Return the suite of a run with each seed, which ``seeded`` has, or else of ``times`` repetitions.

    Raises:
        UsageError: the options do not fit together.
    """
    plan = plan_run(spec)  # a mistake in the options is reported once, not by every run
    specs = {f"seed {run.seed}": run for run in seeded}
    specs = specs or {f"run {number + 1}": _repetition(spec, number) for number in range(times)}
    return Suite(tested=tested_words([spec]), parts=[_ManyRuns(plan, specs)], plans=[plan])


def _repetition(spec: RunSpec, number: int) -> RunSpec:
    """Return the spec of a repetition. A simulated run gets another network timing, or it would repeat exactly."""
    return dataclasses.replace(spec, timing=spec.timing + number) if spec.simulated else spec
