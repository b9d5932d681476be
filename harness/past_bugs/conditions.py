"""What the scenarios of past bugs need beyond verified faults, such as two faults on the same store.

A fault finds its region and its store only when it begins. A merge even takes another region if the first one refuses.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from quorumquake.harness.history.faults import InjectedFault

# Takes a scenario's verified faults in their planned order, and the times of the run's successful writes in ns.
# Returns a sentence on what was missing; empty if the condition holds.
Condition = Callable[[Sequence[InjectedFault], Sequence[int]], str]

BACKLOG_WRITES: Final = 512  # of 128 KB each; they fill the largest batch that a store applies
_OTHER_REGION: Final = "The merge took other regions than planned."


def _large_backlog(faults: Sequence[InjectedFault], writes: Sequence[int]) -> str:
    lag, _ = faults
    missed = sum(lag.start_ns <= time <= lag.end_ns for time in writes)
    return "" if missed >= BACKLOG_WRITES else f"The follower missed only {missed} of {BACKLOG_WRITES} writes."


def _old_leader_is_killed(faults: Sequence[InjectedFault], _writes: Sequence[int]) -> str:
    is_one_store = all(fault.targets == faults[0].targets for fault in faults)
    return "" if is_one_store else "The faults did not all strike the old leader."


def _lagging_region_merges(faults: Sequence[InjectedFault], _writes: Sequence[int]) -> str:
    return "" if len({fault.measured["region"] for fault in faults}) == 1 else _OTHER_REGION


def _target_outlives_source(faults: Sequence[InjectedFault], _writes: Sequence[int]) -> str:
    stall, held_target, merge, power_loss = faults
    if merge.measured["into"] != held_target.measured["region"]:
        return _OTHER_REGION
    if not stall.targets == merge.targets == power_loss.targets:
        return "The stall and the power loss did not both strike the leader of the merge's source."
    return "One store led both regions of the merge." if held_target.targets == merge.targets else ""


CONDITIONS: Final[Mapping[str, Condition]] = frozendict({
    "tikv-11396": _large_backlog,
    "tikv-12618": _old_leader_is_killed,
    "tikv-12663": _lagging_region_merges,
    "tikv-18129": _target_outlives_source,
})
