"""Words for a rolling upgrade: its steps, what they cost, and where among them an anomaly appeared."""

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from quorumquake.checkers.run.upgrade import UPGRADE, Load, UpgradeStep, steps_around
from quorumquake.harness.core.text import count, duration, listed, printable
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results
from quorumquake.reports.terminal.text_table import table_lines

_HEADS: Final = (
    "node",
    "began",
    "took",
    "median (before)",
    "95 % (before)",
    "successes (before)",
    "outage",
    "recovery",
    "leaders",
)
_COLUMNS: Final = (  # on a terminal, in two lines
    ("node", "began", "took", "latency", "latency", "longest", "leaders", "result"),
    ("", "at", "", "during", "before", "outage", "left", ""),
)
COST_HEADS: Final = ("node", "upgrades", "took", "latency before", "latency during", "longest outage")
_NAME: Final = 40  # characters of a node or a release
_ERROR: Final = 300


def steps_in(results: Results) -> list[UpgradeStep]:
    """Return the steps of the rolling upgrade; none if the run had no upgrade, or the results are damaged."""
    try:
        return msgspec.convert(results.details_of(UPGRADE).get("steps", []), list[UpgradeStep])
    except msgspec.ValidationError:
        return []


def _words(steps: Sequence[UpgradeStep]) -> str:
    """Summarise an upgrade: ``4 nodes from v8.5.3 to v8.5.4 in 102 s``."""
    old, new = (printable(release, _NAME) for release in (steps[0].old, steps[0].new))
    took = duration(steps[-1].end_ns - steps[0].start_ns)
    return f"{count(sum(step.verified for step in steps), 'node')} from {old} to {new} in {took}"


def upgrade_lines(results: Results) -> list[str]:
    """Return what a terminal shows: a table with a line for each step; nothing if the run had no upgrade."""
    steps = steps_in(results)
    if not steps:
        return []
    table = table_lines([*_COLUMNS, *map(_columns, steps)])
    return [_words(steps), *table, *_errors(steps)]


def _columns(step: UpgradeStep) -> tuple[str, ...]:
    medians = [duration(found.p50_ns) if found else "-" for found in (step.during, step.before)]
    outage = duration(step.outage_ns) if step.outage_ns else "none"
    began = duration(step.start_ns)
    cells = (began, duration(step.end_ns - step.start_ns), *medians, outage) if step.begun else (began, *"----")
    return printable(step.node, _NAME), *cells, _leaders(step.leaders_left), _state(step)


def _state(step: UpgradeStep) -> str:
    """Say how a step ended."""
    if step.verified:
        return "forced" if step.forced else "verified"
    return "failed" if step.begun else "not begun"


def _leaders(number: int | None) -> str:
    if number is None:
        return "-"
    return "?" if number < 0 else f"{number:,}"


def _errors(steps: Sequence[UpgradeStep]) -> list[str]:
    """Return a line ``node: problem`` for each upgrade step that failed, did not begin, or waited in vain."""
    return [
        f"{printable(step.node, _NAME)}: {printable(problem, _ERROR)}" for step in steps for problem in _problems(step)
    ]


def _problems(step: UpgradeStep) -> list[str]:
    left = step.leaders_left or 0
    led = f"still led {count(left, 'region')}" if left > 0 else "may still have led regions"
    forced = f"it {led} when it was stopped, which causes an outage with any release"
    unready = f"the step ended before the cluster was whole: {step.unready}"
    return [words for words, applies in ((step.error, step.error), (forced, left), (unready, step.unready)) if applies]


def upgrade_section(results: Results) -> dict[str, Any]:
    """Return the summary, table and errors of the report's section on the upgrade; empty without one."""
    steps = steps_in(results)
    if not steps:
        return {}
    rows = [(_cells(step), _state(step)) for step in steps]
    return {"words": _words(steps), "heads": _HEADS, "rows": rows, "errors": _errors(steps)}


def _cells(step: UpgradeStep) -> tuple[str, ...]:
    """Return an upgrade step's table cells: node, start, duration, p50, p95, throughput, outage, recovery, leaders."""
    if not step.begun:
        return printable(step.node, _NAME), duration(step.start_ns), *[""] * (len(_HEADS) - 2)
    leaders = (step.leaders_before, step.leaders_left, step.leaders_back)
    return (
        printable(step.node, _NAME),
        duration(step.start_ns),
        duration(step.end_ns - step.start_ns),
        _compared(step, lambda load: duration(load.p50_ns)),
        _compared(step, lambda load: duration(load.p95_ns)),
        _compared(step, lambda load: f"{load.ok_per_s:.3g}/s"),
        duration(step.outage_ns) if step.outage_ns else "none",
        "not of all clients" if step.recovery_ns is None else duration(step.recovery_ns),
        "" if step.leaders_left is None else " / ".join(map(_leaders, leaders)),
    )


def anomaly_words(anomaly: Anomaly, results: Results) -> str:
    """Return a sentence on when an anomaly occurred relative to the steps of a rolling upgrade; empty if unknown."""
    steps = _begun(results)
    if not steps or anomaly.start_ns is None or anomaly.end_ns is None:
        return ""
    over, following = steps_around(steps, anomaly.start_ns, anomaly.end_ns)
    names = [f"{number} ({printable(step.node, _NAME)})" for number, step in enumerate(steps, 1)]
    if overlapped := names[over : following - 1]:
        noun = "steps" if len(overlapped) > 1 else "step"
        return f"Its operations stretch over {noun} {listed(overlapped)} of the upgrade."
    if not over:
        return "It appeared before the upgrade."
    if following > len(names):
        if any(verdict.checker == UPGRADE and verdict.valid is True for verdict in results.verdicts):
            return "It appeared after the upgrade."
        return f"It appeared after step {names[-1]} of the upgrade, which did not finish."
    return f"It appeared between steps {names[over - 1]} and {names[over]} of the upgrade."


def placed(anomalies: list[dict[str, Any]], results: Results) -> list[dict[str, Any]]:
    """Add ``after_step`` and ``before_step`` to the anomalies that have times, in place, and return the list.

    They number the last upgrade step that ended before the anomaly and the first that began after it, or are None.
    Without an upgrade, nothing changes.
    """
    steps = _begun(results)
    for anomaly in anomalies:
        if steps and anomaly["start_ns"] is not None and anomaly["end_ns"] is not None:
            over, following = steps_around(steps, anomaly["start_ns"], anomaly["end_ns"])
            anomaly |= {"after_step": over or None, "before_step": following if following <= len(steps) else None}
    return anomalies


def _begun(results: Results) -> list[UpgradeStep]:
    return [step for step in steps_in(results) if step.begun]


def _compared(step: UpgradeStep, words: Callable[[Load], str]) -> str:
    """Format the load during a step by ``words``, and in brackets the load before it: ``12 ms (5 ms)``.

    The result is empty if too few operations succeeded.
    """
    if step.during is None:
        return ""
    return words(step.during) + (f" ({words(step.before)})" if step.before else "")
