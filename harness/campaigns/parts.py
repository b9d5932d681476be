"""What a suite consists of: parts, each with its trials and their limits, and a budget."""

import itertools
import math
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from quorumquake.harness.campaigns.trial import RunTrial, Trial
from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.trial import RunOutcome


class Part:
    """Named trials, and the limits that judge them. A subclass overrides only what it needs.

    Attributes:
        trials: the trials that run first, whatever the budget. No two trials of a suite have the same name.
        repetitions: the runs of each seed. The suite takes one repetition of each part in turn, within its budget.
        needs_all_repetitions: whether the user asked for each one. The suite is then unknown if its budget drops one.
        why_alone: why its trials need the whole machine, even with ``--jobs``; empty if they do not.
        shows_progress: whether each trial shows its own progress, so that the suite must show none.
        has_stopped: ``judge`` sets it if no further trial may begin.
    """

    trials: Mapping[str, Trial] = frozendict()
    repetitions: Sequence[Mapping[str, RunSpec]] = ()
    needs_all_repetitions = True
    why_alone = ""
    shows_progress = False
    has_stopped = False

    def announce(self) -> None:
        """Say what the trials will test."""

    def open(self) -> None:
        """Create the folder of the trials. This method may change the trials, so that they record there."""

    def begin(self, name: str, trial: Trial) -> Trial | None:
        """Return what to carry out for a trial whose turn has come; None leaves it out, without an outcome."""
        del name
        return trial

    def tries_again(self, name: str, outcome: RunOutcome) -> bool:
        """Return whether a trial that has attempts left should get another one."""
        del name
        return outcome.code == ExitCode.ENVIRONMENT

    def judge(self, name: str, outcome: RunOutcome) -> RunOutcome:
        """Return the outcome of a trial that has just ended, after the limits that each trial must keep."""
        del name
        return outcome

    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> Mapping[str, Conclusion]:
        """Return the verdicts on several trials together, by name. ``outcomes`` has those of all parts."""
        del outcomes
        return {}

    def limit_outcomes(self, outcomes: Mapping[str, RunOutcome]) -> Sequence[LimitOutcome]:
        """Return the worst figure and the margin of each limit that ``judge`` applies."""
        del outcomes
        return ()

    def all_trials(self) -> dict[str, Trial]:
        """Return ``trials`` and the runs of all repetitions, by name."""
        return {**self.trials, **{name: RunTrial(spec) for specs in self.repetitions for name, spec in specs.items()}}

    def shares_machine(self, trial: Trial) -> bool:
        """Return whether a trial may run beside others. Only a run says how much of the machine it needs."""
        return isinstance(trial, RunTrial) and not self.why_alone


def in_turn(lists: Iterable[Sequence[Mapping[str, RunSpec]]]) -> list[dict[str, RunSpec]]:
    """Merge lists of repetitions: the first ones of all lists, then the second ones, and so on."""
    together = itertools.zip_longest(*lists, fillvalue={})
    return [{name: spec for specs in repetitions for name, spec in specs.items()} for repetitions in together]


class Budget(NamedTuple):
    """How long a suite may take, in seconds and as the user wrote it. The first repetition always runs."""

    seconds: float = math.inf
    text: str = ""
