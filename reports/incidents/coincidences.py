"""Says which faults were in force at the time of an incident. That proves no cause, so it is kept apart."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.reports.fault_wording import fault_names
from quorumquake.reports.text import count, listed, printable

_NAMED: Final = 3  # faults, or nodes of one
_ROLES: Final = {"region-leader": ", a region's leader,", "pd-leader": ", the leader of PD,"}
_CUT_OFF: Final = ("alone", "from-stores")  # shapes of partitions
_GRAVEST: Final = ("kill", "partition", "stop", "pause")


def seconds(ns: int) -> str:
    """``12.1 s``: a time since the start of the run."""
    return f"{ns / SECOND:.1f} s"


def cuts_off(fault: InjectedFault, node: str) -> bool:
    """Whether it was measured that this fault cut the node off from all other stores."""
    return fault.kind == "partition" and fault.verified and fault.targets == [node] and _is_cut(fault)


def _is_cut(fault: InjectedFault) -> bool:
    return fault.plan.get("shape") in _CUT_OFF


def coincidences(faults: Sequence[InjectedFault], begin: int, end: int, nodes: Sequence[str] = ()) -> list[str]:
    """Return a sentence for each of the first faults between two times; first those that aim at these nodes."""
    active = in_force(faults, begin, end)
    active.sort(key=lambda fault: (set(nodes).isdisjoint(fault.targets), fault.kind not in _GRAVEST))
    named = [_sentence(fault) for fault in sorted(active[:_NAMED], key=lambda fault: fault.start_ns)]
    others = len(active) - len(named)
    return [*named, f"There {'was' if others == 1 else 'were'} {count(others, 'more fault')}."] if others else named


def _sentence(fault: InjectedFault) -> str:
    span = f"from {seconds(fault.start_ns)} " + (f"to {seconds(fault.end_ns)}" if fault.healed else "on")
    when = span if fault.lasting else f"at {seconds(fault.start_ns)}"
    happened = {"kill": f"killed at {seconds(fault.start_ns)}", "pause": f"paused {when}", "stop": f"stopped {when}"}
    if _is_cut(fault):
        happened["partition"] = f"cut off {when}"
    if fault.verified and fault.kind in happened and fault.targets:
        is_one = len(fault.targets) == 1
        role = _ROLES.get(str(fault.plan.get("on")), "") if is_one else ""
        nodes = listed([printable(target, 40) for target in fault.targets])
        nodes = nodes if len(fault.targets) <= _NAMED else count(len(fault.targets), "node")
        return f"{nodes}{role} {'was' if is_one else 'were'} {happened[fault.kind]}."
    return f"Fault {when}: {fault_names([fault])}."
