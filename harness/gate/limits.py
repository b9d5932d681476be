"""What a gate asks of valid runs: limits on their measures, and events that they must reach."""

import operator
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from quorumquake.checkers.run.reads import READ_MEASURES
from quorumquake.harness.config.option_types import DURATION
from quorumquake.harness.core.errors import ExitCode, UsageError, unknown_name
from quorumquake.harness.core.text import upper_first
from quorumquake.harness.records.reach import ROWS, Reach, total_reach
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.drill.result import LimitOutcome, margin_words
from quorumquake.reports.statistics.measures import BACKUP_LAG, WRITES_DOWN
from quorumquake.reports.words.reach import row_name

MEASURES: Final = ("p50", "p95", "p99", "recovery", "unavailable", WRITES_DOWN, "throughput", BACKUP_LAG)
_RECOVERY: Final = "recovery"  # a run may have nothing to recover from, so one run of each release must measure it
_UNMEASURED: Final = {  # why a run may lack any other measure
    **dict.fromkeys(("p50", "p95", "p99"), "no operation succeeded"),
    **dict.fromkeys(("unavailable", "throughput"), "the history has no operations to measure"),
    **dict.fromkeys(READ_MEASURES, "no such read was measured; see --read-from and --zones"),
    BACKUP_LAG: "the run had no --backups",
    WRITES_DOWN: "the history names no keys that were written to TiKV",
}


class GateLimit(NamedTuple):
    """A limit for a measure of a run."""

    text: str
    measure: str
    holds: Callable[[float, float], bool]
    value: float

    @staticmethod
    def read(text: str) -> GateLimit:
        """Parse a limit such as ``p99 < 200ms``; raise a UsageError if the text is no limit."""
        match = re.fullmatch(r"\s*([\w-]+)\s*([<>])\s*(\S+)\s*", text)
        if match is None or match[1] not in (*MEASURES, *READ_MEASURES):
            names = ", ".join([*MEASURES, "staleness", "read-p99", "stale-read-p99 and the like"])
            raise UsageError(f"{text!r} is not a limit such as 'p99 < 200ms'; there are limits for {names}")
        holds = operator.lt if match[2] == "<" else operator.gt
        if match[1] != "throughput":
            return GateLimit(text, match[1], holds, DURATION.read(match[3], f"the limit of {match[1]}"))
        try:
            return GateLimit(text, match[1], holds, float(match[3]))
        except ValueError:
            raise UsageError(f"{text!r}: the limit of throughput is a number of operations in a second") from None

    def figure(self, value: float) -> str:
        """Return a value of the measure with its unit."""
        return f"{float(f'{value:.3g}'):g}{'' if self.measure == 'throughput' else ' s'}"  # 1230, and not 1.23e+03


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


def unmet(required: Sequence[Requirement], groups: Mapping[str, Iterable[RunOutcome]]) -> dict[str, RunOutcome]:
    """Return an "unknown" outcome for each release whose runs had too few required events, such as flushes.

    ``groups`` has the runs by release. The keys of the result are ``require, RELEASE``.
    """
    found: dict[str, RunOutcome] = {}
    for release, outcomes in groups.items():
        reach = total_reach(outcome.reach for outcome in outcomes if outcome.reach)
        if missing := [words for requirement in required if (words := requirement.shortfall(reach))]:
            found[", ".join(filter(None, ("require", release)))] = RunOutcome(
                ExitCode.UNKNOWN,
                "",
                "Unknown: the runs did not reach what the gate requires",
                f"{upper_first('; '.join(missing))}.",
                missing=missing,
            )
    return found


def unmeasured(limits: Sequence[GateLimit], groups: Mapping[str, Sequence[RunOutcome]]) -> dict[str, RunOutcome]:
    """Return an "unknown" outcome ``limits, RELEASE`` for each release whose runs never measured a limited recovery."""
    missing = [
        f"{limit.text}, but no run had a fault to recover from" for limit in limits if limit.measure == _RECOVERY
    ]
    outcome = RunOutcome(ExitCode.UNKNOWN, "", "A limit was not tested", "; ".join(missing), missing=missing)
    return {
        ", ".join(filter(None, ("limits", release))): outcome
        for release, outcomes in groups.items()
        if missing and not any(_RECOVERY in run.measures for run in outcomes)
    }


def judge_limit(limit: GateLimit, groups: Mapping[str, Sequence[RunOutcome]]) -> LimitOutcome:
    """Sum up a limit over the runs of all releases, which ``limited`` has judged: its worst figure and its margin."""
    runs = [run for outcomes in groups.values() for run in outcomes]
    values = [run.measures[limit.measure] for run in runs if limit.measure in run.measures]
    if not values:
        return LimitOutcome(limit.text, limit.measure, "unknown", "not measured")
    worst = max(values) if limit.holds is operator.lt else min(values)
    why = f"at worst {limit.figure(worst)}"
    needed = any if limit.measure == _RECOVERY else all
    if any(words.startswith(f"{limit.text}, ") for run in runs for words in run.broken_limits):
        verdict = "broken"
    elif not limit.holds(worst, limit.value):
        verdict, why = "unknown", f"{why}, in a run that was crowded or not valid"
    elif all(needed(limit.measure in run.measures for run in outcomes) for outcomes in groups.values()):
        verdict = "holds"
    else:
        verdict, why = "unknown", f"{why}, but not measured in {len(runs) - len(values)} of {len(runs)} runs"
    margin = margin_words(verdict, limit.figure(abs(limit.value - worst)))
    return LimitOutcome(limit.text, limit.measure, verdict, why, margin=margin)


def limited(outcome: RunOutcome, limits: list[GateLimit]) -> RunOutcome:
    """Return a run's outcome after checking it against performance limits such as ``p99 < 200ms``.

    A valid outcome fails if a limit is broken, and becomes unknown if the run lacks the measure of a limit.

    Known anomalies excuse no broken limit, but on a crowded machine a broken limit makes the outcome unknown.
    """
    broken = [
        f"{limit.text}, but it was {limit.figure(outcome.measures[limit.measure])}"
        for limit in limits
        if limit.measure in outcome.measures and not limit.holds(outcome.measures[limit.measure], limit.value)
    ]
    untested = [limit for limit in limits if limit.measure in _UNMEASURED and limit.measure not in outcome.measures]
    if outcome.code == ExitCode.VALID and untested and not broken:
        summary = f"{untested[0].text}, but {_UNMEASURED[untested[0].measure]}"
        return msgspec.structs.replace(
            outcome, code=ExitCode.UNKNOWN, headline="A limit was not tested", summary=summary
        )
    if outcome.code != ExitCode.VALID or not broken:
        return outcome
    if outcome.crowding:
        summary = f"{'; '.join(broken)}; the machine was crowded: {outcome.crowding}"
        return msgspec.structs.replace(
            outcome, code=ExitCode.UNKNOWN, headline="A limit was not tested", summary=summary
        )
    return msgspec.structs.replace(
        outcome,
        code=ExitCode.ANOMALY,
        headline="A limit was broken",
        summary="; ".join(broken),
        broken_limits=broken,
    )
