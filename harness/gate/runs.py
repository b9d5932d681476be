"""The ordinary runs of a gate, with the limits that each must keep and the events that they must reach together."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from quorumquake.harness.campaigns.announcements import tested_words
from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.text import count, length
from quorumquake.harness.gate.limits import GateLimit, Requirement, judge_limit, limited, unmeasured, unmet
from quorumquake.harness.history.run_folder import make_latest_above
from quorumquake.harness.run.plan import used_client
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import say


@dataclass(kw_only=True)
class LimitedRuns(Part):
    """The runs of each seed.

    Attributes:
        title: what announcements call the suite, such as the path of its file.
        out: the folder with the runs of all releases.
        also_counted: runs of other parts, whose events count for ``required``.
    """

    title: str
    out: Path
    repetitions: Sequence[Mapping[str, RunSpec]]
    limits: Sequence[GateLimit] = ()
    required: Sequence[Requirement] = ()
    also_counted: Sequence[Mapping[str, RunSpec]] = ()
    needs_all_repetitions: bool = True

    def announce(self) -> None:
        """Count the runs, and name what they test."""
        if self.repetitions:
            specs = list(self.repetitions[0].values())
            limit = length(max(spec.time_limit_ns for spec in specs))
            runs = f"{count(len(specs) * len(self.repetitions), 'run')} with a time limit of {limit}"
            say(f"{self.title} has {runs}: {tested_words(specs)}{used_client(specs[0])}")

    def judge(self, name: str, outcome: RunOutcome) -> RunOutcome:
        """Apply the limits, and point ``latest`` to the run, which does that itself only in its release's folder."""
        del name
        if outcome.folder:
            make_latest_above(Path(outcome.folder), self.out)
        return limited(outcome, self.limits)

    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> Mapping[str, Conclusion]:
        """Return an unknown verdict for each release that lacks a required event, or the figure of a limit."""
        if any(outcome.code == ExitCode.INTERRUPTED for outcome in outcomes.values()):
            return {}
        reached = _by_release([*self.repetitions, *self.also_counted], outcomes)
        return unmet(self.required, reached) | unmeasured(self.limits, _by_release(self.repetitions, outcomes))

    def limit_outcomes(self, outcomes: Mapping[str, RunOutcome]) -> Sequence[LimitOutcome]:
        """Sum up each limit over the runs of all releases."""
        groups = _by_release(self.repetitions, outcomes)
        return [judge_limit(limit, groups) for limit in self.limits]


def _by_release(
    repetitions: Sequence[Mapping[str, RunSpec]], outcomes: Mapping[str, RunOutcome]
) -> dict[str, list[RunOutcome]]:
    """Group the outcomes of these runs by the release that was tested, or by ``OLD-to-NEW`` for an upgrade."""
    runs = (run for specs in repetitions for run in specs.items())
    return group_pairs(("-to-".join(spec.releases), outcomes[name]) for name, spec in runs if name in outcomes)
