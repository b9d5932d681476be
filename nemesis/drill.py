"""The plan of a drill: its failures in their order, and how long each lasts."""

import math

import msgspec

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.disasters import DISASTER
from quorumquake.harness.records.drill.table import BASELINE


class PlannedFailure(msgspec.Struct, frozen=True):
    """A row of a drill. The targets of its faults are chosen when they begin.

    Attributes:
        kind: that of its first fault.
        start: when it is expected, in ns. It waits until the cluster has recovered from the previous one.
        duration: that of its longest fault on this cluster, in ns; 0 if all end by themselves.
        why_not: why the cluster cannot have it, as a phrase; empty if it can.
        faults: its steps, with the lengths of its file; none for a disaster or an upgrade.
        scaled: whether the timers of the servers and ``--failure-time`` change these lengths.
        digest: see ``WrittenRow``.
        lines: describe the steps of a user's file.
    """

    name: str
    kind: str
    start: int
    duration: int
    why_not: str = ""
    title: str = ""
    faults: tuple[PlannedFault, ...] = ()
    scaled: bool = False
    digest: str = ""
    lines: tuple[str, ...] = ()


class DrillPlan(msgspec.Struct, frozen=True):
    """The rows of a drill, the length of its baseline, and an estimate of the whole main phase.

    ``preload`` is the option's value. The estimate leaves out its time. ``notes`` is about the user's files.
    """

    rows: tuple[PlannedFailure, ...]
    baseline_ns: int
    expected_ns: int
    preload: str | None = None
    notes: tuple[str, ...] = ()

    @property
    def faults(self) -> tuple[PlannedFault, ...]:
        """The steps of all rows that can run."""
        return tuple(fault for row in self.rows for fault in row.faults)

    def describe(self) -> str:
        """One line for each row and for each step of a user's file, and one for the expected time."""
        lines = [f"{BASELINE:<16} for {self.baseline_ns / SECOND:g} s"]
        for row in self.rows:
            how = f"for {row.duration / SECOND:g} s" if row.duration else "once" if row.kind == DISASTER else "in turn"
            how = count(len(row.lines), "step") if row.lines else how
            what = f"cannot run: {row.why_not}" if row.why_not else f"{how:<10} {row.title}"
            lines += [f"{row.name:<16} {what}", *row.lines]
        expected = expected_words(self.expected_ns, self.preload)
        return "\n".join([*lines, f"{expected} by the cluster's clock, with the waits for its recovery"])


def expected_words(expected_ns: int, preload: str | None) -> str:
    """Say how long a drill will take. The time of a preload depends on the disks, and has no estimate."""
    minutes = math.ceil(expected_ns / (60 * SECOND))
    return f"the unknown time to preload {preload}, plus {minutes} min" if preload else f"about {minutes} min"
