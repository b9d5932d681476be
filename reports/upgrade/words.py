"""Words for a rolling upgrade: its steps, what they cost, and where among them an anomaly appeared."""

from collections.abc import Sequence
from typing import Any, Final

from quorumquake.checkers.run.upgrade import UPGRADE, UpgradeStep, steps_around
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import count, duration, listed, printable
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results

COST_HEADS: Final = ("node", "upgrades", "took", "latency before", "latency during", "longest outage")
_NAME: Final = 40  # characters of a node or a release


def steps_in(results: Results) -> list[UpgradeStep]:
    """Return the steps of the rolling upgrade; none if the run had no upgrade, or the results are damaged."""
    return convert_or(results.details_of(UPGRADE).get("steps", []), list[UpgradeStep], [])


def upgrade_words(steps: Sequence[UpgradeStep]) -> str:
    """Summarise an upgrade: ``4 nodes from v8.5.3 to v8.5.4 in 102 s``."""
    old, new = (printable(release, _NAME) for release in (steps[0].old, steps[0].new))
    took = duration(steps[-1].end_ns - steps[0].start_ns)
    return f"{count(sum(step.verified for step in steps), 'node')} from {old} to {new} in {took}"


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
