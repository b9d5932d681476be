"""The faults and operations that a run carries out at given times."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorumquake.harness.core.op import INFO, NEMESIS, Op

LONG_RUN: Final = 1_000_000  # operations; what a run does only to last longer must not change a shorter history


class PlannedFault(msgspec.Struct, frozen=True):
    """A fault of the schedule. All times are nanoseconds since the start of the main phase.

    Attributes:
        id: unique in the schedule, from 1.
        kind: one of ``nemesis.registry.FAULTS``.
        start: when it starts.
        duration: how long it lasts; 0 for an instant fault.
        plan: its targets, by name or by role, and its parameters.
    """

    id: int
    kind: str
    start: int
    duration: int
    plan: dict[str, Any]

    @property
    def stop(self) -> int:
        """When the fault is undone, in nanoseconds since the start of the main phase."""
        return self.start + self.duration

    def start_op(self) -> Op:
        """The nemesis operation that injects a lasting fault, or carries out an instant one."""
        return _op(f"start-{self.kind}" if self.duration else self.kind, {"id": self.id, **self.plan})

    def stop_op(self) -> Op:
        """The nemesis operation that undoes a lasting fault."""
        return _op(f"stop-{self.kind}", {"id": self.id})


def _op(f: str, value: dict[str, Any]) -> Op:
    return Op(-1, 0, NEMESIS, INFO, f, value)


class PlannedOp(msgspec.Struct, frozen=True):
    """An operation of a client, written down instead of drawn by the workload.

    Attributes:
        start: when it starts, in nanoseconds since the start of the main phase; later if the client is busy then.
        client: the number of the client thread.
        f: its name.
        value: what it is to do.
        modes: how its transactions lock, commit and read (``workloads.parts.modes``).
    """

    start: int
    client: int
    f: str
    value: Any = None
    modes: dict[str, Any] = {}
