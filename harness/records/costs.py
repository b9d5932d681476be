"""What the faults of a lab have cost: the entries of ``costs.jsonl``, and the result. Times are ns of the history."""

from typing import Final

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.records.drill.entries import Begin, Ended, Event, Regions, Strain
from quorumquake.harness.records.drill.table import Row, Service, Transfers
from quorumquake.harness.records.results import Results


class Group(msgspec.Struct, frozen=True, tag="group"):
    """Faults that overlap, or that began before the cluster had recovered from the previous ones.

    A later entry with the same first fault replaces this one.

    Attributes:
        start: when the first fault began.
        faults: their ids.
        ended: what the lab has seen until ``ended.time``.
        is_over: the cluster has recovered, or the wait for that has reached its limit.
    """

    start: int
    faults: list[int]
    ended: Ended
    is_over: bool = False


CostEntry = Begin | Regions | Event | Strain | Group
COSTS: Final = Record[CostEntry]("costs.jsonl", CostEntry)


class GroupCost(msgspec.Struct, frozen=True):
    """What a group has cost, as a row of a drill. ``rate`` is that of the payments at its start."""

    faults: list[int]
    start_ns: int
    end_ns: int
    rate: float
    row: Row
    baseline: Service | None = None


class Costs(msgspec.Struct, frozen=True):
    """The costs of a lab.

    Attributes:
        lost: all lost transfers, also those outside any measured group; None if that is unknown.
        why_unknown: why the lab has no groups although it had faults, as a phrase.
    """

    groups: list[GroupCost] = []
    lost: Transfers | None = None
    why_unknown: str = ""


def group_name(first_fault: int) -> str:
    """Return the name of a group's row."""
    return f"fault-{first_fault}"


def costs_of(results: Results) -> Costs | None:
    """Return the costs in the results of a run; None if the run was no lab."""
    return None if results.costs is msgspec.UNSET else msgspec.convert(results.costs, Costs)
