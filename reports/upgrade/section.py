"""The section on a rolling upgrade: what each of its steps has cost."""

from collections.abc import Callable
from typing import Final

from quorumquake.checkers.run.upgrade import Load, UpgradeStep
from quorumquake.harness.core.text import count, duration
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Level, Paragraph, Row, Section, Table, Text, folded, verdict_text
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.upgrade.words import steps_in, upgrade_words

_HEADS: Final = (
    "node",
    "began",
    "took",
    "median (before)",
    Text("95 % (before)", level=Level.PAGE),
    Text("successes (before)", level=Level.PAGE),
    "outage",
    Text("recovery", level=Level.PAGE),
    "leaders",
    "result",
)
_MEANINGS: Final = (
    Text(
        "Median: the latency of successful operations during the step. Before: in the time before the step, without"
        " faults and earlier steps. Outage: the longest time of more than a second without a successful operation."
        " Leaders: the regions that a store led before the step, when it was stopped, and at the end."
    ),
    Text(
        " Successes: how many there were in a second. Recovery: the time from the end of the step until every client"
        " had succeeded again.",
        level=Level.PAGE,
    ),
)


def upgrade_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section, if the run upgraded its servers."""
    if not (steps := steps_in(results)):
        return []
    problems = [Paragraph(f"{step.node}: {problem}") for step in steps for problem in _problems(step)]
    table = Table(_HEADS, list(map(_row, steps)), caption=_MEANINGS)
    return [folded("upgrade", "Rolling upgrade", f"{upgrade_words(steps)}.", [table, *problems])]


def _row(step: UpgradeStep) -> Row:
    if not step.begun:
        return Row([step.node, duration(step.start_ns), *[""] * (len(_HEADS) - 3), verdict_text("not begun")])
    leaders = (step.leaders_before, step.leaders_left, step.leaders_back)
    cells = [
        step.node,
        duration(step.start_ns),
        duration(step.end_ns - step.start_ns),
        _compared(step, lambda load: duration(load.p50_ns)),
        Text(_compared(step, lambda load: duration(load.p95_ns)), level=Level.PAGE),
        Text(_compared(step, lambda load: f"{load.ok_per_s:.3g}/s"), level=Level.PAGE),
        duration(step.outage_ns) if step.outage_ns else "none",
        Text("not of all clients" if step.recovery_ns is None else duration(step.recovery_ns), level=Level.PAGE),
        "" if step.leaders_left is None else " / ".join(map(_leaders, leaders)),
        verdict_text(("forced" if step.forced else "verified") if step.verified else "failed"),
    ]
    return Row(cells)


def _compared(step: UpgradeStep, words: Callable[[Load], str]) -> str:
    """Format the load during a step by ``words``, and in brackets the load before it: ``12 ms (5 ms)``.

    The result is empty if too few operations succeeded.
    """
    if step.during is None:
        return ""
    return words(step.during) + (f" ({words(step.before)})" if step.before else "")


def _leaders(number: int | None) -> str:
    if number is None:
        return "-"
    return "?" if number < 0 else f"{number:,}"


def _problems(step: UpgradeStep) -> list[str]:
    left = step.leaders_left or 0
    led = f"still led {count(left, 'region')}" if left > 0 else "may still have led regions"
    forced = f"it {led} when it was stopped, which causes an outage with any release"
    unready = f"the step ended before the cluster was whole: {step.unready}"
    return [words for words, applies in ((step.error, step.error), (forced, left), (unready, step.unready)) if applies]
