"""Turns the ordered steps of a scenario into faults with plain times, which can be dropped and moved one by one."""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.nemesis.targets import entries_of


def at_recorded_times(faults: Sequence[PlannedFault], ops: Sequence[Op]) -> Iterator[PlannedFault]:
    """Yield the faults that began, each at its time in these operations of the nemesis, and with nodes for names."""
    entries = group_by(ops, lambda op: (op.f, op.value.get("id")))
    targets: dict[str, list[str]] = {}
    for fault in faults:
        if own := entries.get((fault.start_op().f, fault.id)):
            sides = {
                side: ",".join(node for entry in entries_of(on) for node in targets.get(entry, [entry]))
                for side in ("on", "to")
                if isinstance(on := fault.plan.get(side), str)
            }
            yield replace(fault, start=own[0].time, plan=fault.plan | sides, order=None)
            targets[fault.name] = own[-1].value.get("targets", [])
