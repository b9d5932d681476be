"""The plan of a drill: its failures in their order, and how long each lasts."""

from __future__ import annotations

import math

import msgspec

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.disasters import DISASTER
from quorumquake.harness.records.drill.table import FAILURES


class PlannedFailure(msgspec.Struct, frozen=True):
    """A row of a drill. Its target is chosen when it begins.

    Attributes:
        name: a key of ``harness.records.drill.table.FAILURES``.
        kind: the fault that causes it.
        start: when it is expected, in ns. It waits until the cluster has recovered from the previous one.
        duration: in ns; 0 if it ends by itself.
        why_not: why the cluster cannot have it, as a phrase; empty if it can.
    """

    name: str
    kind: str
    start: int
    duration: int
    why_not: str = ""


class DrillPlan(msgspec.Struct, frozen=True):
    """The rows of a drill, the length of its baseline, and an estimate of the whole main phase.

    ``preload`` is the option's value. The estimate leaves out its time.
    """

    rows: tuple[PlannedFailure, ...]
    baseline_ns: int
    expected_ns: int
    preload: str | None = None

    def describe(self) -> str:
        """One line for each row, and one for the expected time."""
        lines = [f"{'baseline':<16} for {self.baseline_ns / SECOND:g} s"]
        for row in self.rows:
            how = f"for {row.duration / SECOND:g} s" if row.duration else "once" if row.kind == DISASTER else "in turn"
            what = f"cannot run: {row.why_not}" if row.why_not else f"{how:<10} {FAILURES[row.name]}"
            lines.append(f"{row.name:<16} {what}")
        expected = expected_words(self.expected_ns, self.preload)
        return "\n".join([*lines, f"{expected} by the cluster's clock, with the waits for its recovery"])


def expected_words(expected_ns: int, preload: str | None) -> str:
    """Say how long a drill will take. The time of a preload depends on the disks, and has no estimate."""
    minutes = math.ceil(expected_ns / (60 * SECOND))
    return f"the unknown time to preload {preload}, plus {minutes} min" if preload else f"about {minutes} min"
