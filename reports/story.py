"""Lists the steps of a short run in the order of time: operations, faults and leader changes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorumquake.harness.core.text import instant
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.harness.history.history import History
from quorumquake.reports.fault_wording import fault_names
from quorumquake.reports.leaders import LeaderMove
from quorumquake.reports.operations import OpView, views

_STEPS: Final = 300

Step = tuple[int, str, str, str]  # the time in ns, who, what happened, the faults in force


def list_steps(history: History, faults: Sequence[InjectedFault], moves: Sequence[LeaderMove]) -> list[tuple[str, ...]]:
    """Return the steps of a run: when, who, what happened, and the faults in force at that time."""
    invocations = np.flatnonzero((history.process >= 0) & (history.type == INVOKE_CODE)).tolist()
    steps = [_operation(op, faults) for op in views(history, invocations).values()]
    steps += [step for fault in faults for step in _fault(fault, faults)]
    steps += [
        (
            move.at,
            "PD" if move.group == "pd" else move.group,
            f"{move.target} leads now, {move.source} led before" if move.target else f"{move.source} leads no more",
            _faults_at(faults, move.at, move.at),
        )
        for move in moves
    ]
    rows = [(instant(time), *rest) for time, *rest in sorted(steps, key=lambda step: step[0])]
    left_out = len(rows) - _STEPS
    return rows if left_out <= 0 else [*rows[:_STEPS], ("", "", f"and {left_out:,} more steps, in the history", "")]


def _operation(op: OpView, faults: Sequence[InjectedFault]) -> Step:
    ended = "" if op.end_ns is None else f" at {instant(op.end_ns)}"
    outcome = f"{op.outcome}{ended}{f' ({op.error})' if op.error else ''}"
    what = ". ".join([f"{op.label} {op.title}: {outcome}", *op.facts])
    return op.begin_ns, f"process {op.process}", what, _faults_at(faults, op.begin_ns, op.end_ns or op.begin_ns)


def _fault(fault: InjectedFault, faults: Sequence[InjectedFault]) -> list[Step]:
    """Return the begin and the end of a fault, or the one moment of a fault that is over at once."""
    name = fault_names([fault])
    if fault.error is not None or not fault.lasting:
        what = f"{name} failed" if fault.error is not None else name
        return [(fault.start_ns, "nemesis", what, _faults_at(faults, fault.start_ns, fault.end_ns))]
    others = [each for each in faults if each is not fault]
    return [
        (fault.start_ns, "nemesis", f"{name} begins", _faults_at(faults, fault.start_ns, fault.start_ns)),
        (fault.end_ns, "nemesis", f"{name} ends", _faults_at(others, fault.end_ns, fault.end_ns)),
    ]


def _faults_at(faults: Sequence[InjectedFault], begin: int, end: int) -> str:
    return fault_names([fault for fault in in_force(faults, begin, end) if fault.lasting]) or "none"
