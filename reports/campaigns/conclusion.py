"""A verdict on several trials together, which a suite lists beside their outcomes."""

from collections.abc import Mapping, Sequence
from typing import Self

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.lists import first_names_text
from quorumquake.reports.document.model import Block, Case, Note


class Conclusion(RunOutcome):
    """A verdict that is no run. The fields of a subclass appear in the JSON, and its methods fill the document."""

    def clause(self) -> str:
        """Return what the headline of the suite says about this verdict; empty if it says nothing."""
        return ""

    def blocks(self, name: str) -> Sequence[Block]:
        """Return its part of the document. ``name`` is its name in the suite."""
        raise NotImplementedError

    def cases(self, name: str) -> Sequence[Case]:
        """Return its tests for CI, apart from the one that each outcome has."""
        del name
        return ()


class DroppedRuns(Conclusion, kw_only=True):
    """The names of the runs that a budget has ``dropped``."""

    dropped: list[str]

    @classmethod
    def of(cls, budget: str, done: int, planned: int, seeds: Mapping[str, int], *, is_needed: bool) -> Self:
        """Return the verdict after ``done`` repetitions. ``seeds`` has the seed of each dropped run, by its name.

        The verdict is unknown if the user asked for one of these runs.
        """
        distinct = list(dict.fromkeys(map(str, seeds.values())))
        allowed = f"The budget of {budget} allowed {count(done, 'repetition')} of {planned}"
        summary = f"{allowed}, and dropped {first_names_text(distinct, 'seeds ' if distinct[1:] else 'seed ')}."
        headline = f"{'Unknown: the' if is_needed else 'The'} budget dropped {count(len(seeds), 'run')}"
        return cls(ExitCode.UNKNOWN if is_needed else ExitCode.VALID, "", headline, summary, dropped=list(seeds))

    def clause(self) -> str:
        """Count the dropped runs."""
        return f"the budget dropped {len(self.dropped):,} more"

    def blocks(self, name: str) -> Sequence[Block]:
        """Name the dropped seeds, and say what to do if the user asked for them."""
        del name
        advice = "" if self.code == ExitCode.VALID else "Raise the budget, remove it, or name fewer seeds."
        return [Note("not run", self.summary), Note("next", advice)]

    def cases(self, name: str) -> Sequence[Case]:
        """Return a skipped test for each dropped run."""
        del name
        return [Case(run, "skipped", "budget", self.summary) for run in self.dropped]
