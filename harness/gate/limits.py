"""What a gate asks of valid runs: limits on their measures, and events that they must reach."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, Final, NamedTuple, Self

from msgspec.structs import replace

from quorumquake.harness.config.capabilities import CAPABILITIES
from quorumquake.harness.config.limits import WORST_FIRST, Limit, LimitOutcome, Unit, Verdict, margin_words
from quorumquake.harness.core.errors import ExitCode, UsageError, unknown_name
from quorumquake.harness.core.figure import PERCENTILES
from quorumquake.harness.core.text import upper_first
from quorumquake.harness.records.reach import ROWS, Reach, total_reach
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.drill.summary import amount_words, figure_words
from quorumquake.reports.gate.shortfall import Shortfall
from quorumquake.reports.statistics.measures import (
    READ_LATENCIES,
    STALENESS,
    THROUGHPUT,
    UNANSWERED,
    WRITES_DOWN,
    figure_in,
)
from quorumquake.reports.words.reach import row_name

_RECOVERY: Final = "recovery"  # a run may have nothing to recover from, so one run of each release must measure it
_UNMEASURED: Final = frozendict({  # why a run may lack any other measure
    **dict.fromkeys((*PERCENTILES, "unavailable", THROUGHPUT, UNANSWERED), "the history has no operations to measure"),
    **dict.fromkeys((*READ_LATENCIES, STALENESS), "no such read was measured; see --read-from and --zones"),
    **{name: why for declaration in CAPABILITIES.values() for name, why in declaration.measures.items()},
    WRITES_DOWN: "the history names no keys that were written to TiKV",
})
_OTHER_UNITS: Final[Mapping[str, Unit]] = frozendict({THROUGHPUT: "rate", UNANSWERED: "share"})


class _Judged(NamedTuple):
    """The verdict on one run's figure, the room that it leaves, and that figure in words."""

    verdict: Verdict
    room: float
    words: str


class GateLimit(Limit):
    """A limit for a measure of a run."""

    UNITS: ClassVar[Mapping[str, Unit]] = frozendict({
        name: _OTHER_UNITS.get(name, "seconds") for name in (*_UNMEASURED, _RECOVERY)
    })
    EXAMPLE = "p99 < 200ms"

    @classmethod
    def read(cls, text: str) -> Self:
        """Parse a limit such as ``p99 < 200ms``; raise a UsageError if the text is no limit."""
        limit = super().read(text)
        if limit.failure:
            raise UsageError(f"the limit {text!r} names a failure, which only the limits below [drill] can")
        return limit

    def judge(self, run: RunOutcome) -> _Judged | None:
        """Judge the figure of a run, whatever else became of it; None if it lacks the figure."""
        if self.measure not in run.measures:
            return None
        figure = figure_in(run.measures, run.bases, self.measure)
        verdict, value = self.decide(figure)
        words = figure_words(figure, self.unit)
        if basis := run.bases.get(self.measure):
            words += f", {basis.words}"
        return _Judged(verdict, self.room(value), words)


class Requirement(NamedTuple):
    """How often a gate's runs must reach an event of the reach table, such as flushes. Fewer make it unknown."""

    row: str
    least: int

    @staticmethod
    def read(text: str) -> Requirement:
        """Read ``flushes`` or ``flushes >= 10``; raise a UsageError if it is neither."""
        match = re.fullmatch(r"([\w -]+?) *(?:>= *([1-9][0-9]{0,17}))?", text.strip())
        if match is None:
            raise UsageError(f"require has {text!r}: write a row such as 'flushes', or 'flushes >= 10'")
        row = match[1].replace(" ", "-")
        if row not in ROWS:
            raise unknown_name("row", row, ROWS)
        return Requirement(row, int(match[2] or 1))

    def shortfall(self, reach: Reach) -> str:
        """Return a message if ``reach`` counts the required event too seldom or did not measure it; else empty."""
        found = reach.counts.get(self.row)
        if found is None:
            return f"{row_name(self.row)}: not measured ({reach.why or 'the cluster has no metrics'})"
        return f"{row_name(self.row)}: {found:,} seen, {self.least:,} required" if found < self.least else ""


def unmet(required: Sequence[Requirement], groups: Mapping[str, Iterable[RunOutcome]]) -> dict[str, Shortfall]:
    """Return an "unknown" outcome for each release whose runs had too few required events, such as flushes.

    ``groups`` has the runs by release. The keys of the result are ``require, RELEASE``.
    """
    found: dict[str, Shortfall] = {}
    for release, outcomes in groups.items():
        reach = total_reach(outcome.reach for outcome in outcomes if outcome.reach)
        if missing := [words for requirement in required if (words := requirement.shortfall(reach))]:
            found[", ".join(filter(None, ("require", release)))] = Shortfall(
                ExitCode.UNKNOWN,
                "",
                "Unknown: the runs did not reach what the gate requires",
                f"{upper_first('; '.join(missing))}.",
                missing=missing,
            )
    return found


def unmeasured(limits: Sequence[GateLimit], groups: Mapping[str, Sequence[RunOutcome]]) -> dict[str, Shortfall]:
    """Return an "unknown" outcome ``limits, RELEASE`` for each release whose runs never measured a limited recovery."""
    missing = [
        f"{limit.text}, but no run had a fault to recover from" for limit in limits if limit.measure == _RECOVERY
    ]
    outcome = Shortfall(ExitCode.UNKNOWN, "", "A limit was not tested", "; ".join(missing), missing=missing)
    return {
        ", ".join(filter(None, ("limits", release))): outcome
        for release, outcomes in groups.items()
        if missing and not any(_RECOVERY in run.measures for run in outcomes)
    }


def judge_limit(limit: GateLimit, groups: Mapping[str, Sequence[RunOutcome]]) -> LimitOutcome:
    """Sum up a limit over the runs of all releases, which ``limited`` has judged: its worst figure and its margin."""
    runs = [run for outcomes in groups.values() for run in outcomes]
    found = [_in_gate(judged, run) for run in runs if (judged := limit.judge(run))]
    if not found:
        return LimitOutcome(limit.text, limit.measure, "unknown", "not measured")
    verdict, room, words = min(found, key=lambda judged: (WORST_FIRST.index(judged.verdict), judged.room))
    why = f"at worst, {words}"
    needed = any if limit.measure == _RECOVERY else all
    if verdict == "holds" and not all(needed(limit.measure in run.measures for run in own) for own in groups.values()):
        verdict, why = "unknown", f"{why}, but not measured in {len(runs) - len(found)} of {len(runs)} runs"
    margin = margin_words(verdict, amount_words(abs(room), limit.unit))
    return LimitOutcome(limit.text, limit.measure, verdict, why, margin=margin)


def _in_gate(judged: _Judged, run: RunOutcome) -> _Judged:
    """Make a broken limit unknown if ``limited`` has not failed its run."""
    if judged.verdict != "broken" or run.broken_limits:
        return judged
    return judged._replace(verdict="unknown", words=f"{judged.words}; {_excuse(run) or 'that run was not valid'}")


def _excuse(run: RunOutcome) -> str:
    """Say why the times of a run blame no cluster; empty if they do."""
    return f"the machine was crowded: {run.crowding}" if run.crowding else run.harness_limit


def limited(outcome: RunOutcome, limits: Sequence[GateLimit]) -> RunOutcome:
    """Return a run's outcome after checking it against performance limits such as ``p99 < 200ms``.

    A valid outcome fails if a limit is broken. It becomes unknown if it lacks the measure of a limit, or has only
    bounds that decide nothing. Known anomalies excuse no broken limit, but a crowded machine or a slow harness makes
    the outcome unknown.
    """
    if outcome.code != ExitCode.VALID:
        return outcome
    found: dict[Verdict, list[str]] = {"broken": [], "unknown": [], "holds": []}
    for limit in limits:
        if judged := limit.judge(outcome):
            found[judged.verdict].append(f"{limit.text}, but it was {judged.words}")
        elif limit.measure in _UNMEASURED:
            found["unknown"].append(f"{limit.text}, but {_UNMEASURED[limit.measure]}")
    broken, excuse = found["broken"], _excuse(outcome)
    if broken and not excuse:
        summary = "; ".join(broken)
        return replace(
            outcome, code=ExitCode.ANOMALY, headline="A limit was broken", summary=summary, broken_limits=broken
        )
    if untested := [*broken, excuse] if broken else found["unknown"]:
        return replace(outcome, code=ExitCode.UNKNOWN, headline="A limit was not tested", summary="; ".join(untested))
    return outcome
