"""Says which faults were in force at the time of an incident. That proves no cause, so it is kept apart."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault, in_force

_NAMED: Final = 3  # faults, or nodes of one
_ROLES: Final = {"region-leader": ", a region's leader,", "pd-leader": ", the leader of PD,"}
_CUT_OFF: Final = ("alone", "from-stores")  # shapes of partitions
_GRAVEST: Final = ("kill", "partition", "stop", "pause")
_UNPROVED: Final = ", but nothing proves that it took effect"
# The target of a request about a region is the store that led the region before.
_SENTENCES: Final = {
    "partition alone": "{nodes} {was} cut off {when}",
    "partition from-stores": "{nodes} {was} cut off {when}",
    "partition halves": "{nodes} {was} cut off from the other servers {when}",
    "partition minority": "{nodes} {was} cut off from the other servers {when}",
    "partition one-way": "{nodes} {was} cut off in one direction {when}",
    "partition": "Some links between the servers were cut {when}",
    "kill": "{nodes} {was} killed {start}",
    "stop": "{nodes} {was} stopped {when}",
    "pause": "{nodes} {was} paused {when}",
    "clock-skew": "{nodes} had a wrong wall clock {when}",
    "clock-drift": "{nodes} had a clock that ran fast or slow {when}",
    "clock-step": "{nodes} {was} cut off {when}, and {its} monotonic clock stepped back",
    "stale-lease": "{nodes} {was} cut off {when}, and {its} monotonic clock stepped back",
    "network": "{nodes} had a degraded network {when}",
    "delay": "{nodes} had a slow network {when}",
    "zone-loss dead": "The zone of {nodes} was down {when}",
    "zone-loss": "The zone of {nodes} was cut off {when}",
    "pd-transfer": "{nodes} gave up the leadership of PD {when}",
    "leader-transfer": "{nodes} gave up the leadership of a region {when}",
    "region-transfer": "A replica of a region that {nodes} led moved to another store {when}",
    "split": "A region that {nodes} led was split {when}",
    "merge": "A region that {nodes} led merged with its neighbour {when}",
    "shuffle leader": "PD shuffled the leaders of regions {when}",
    "shuffle hot-region": "PD shuffled busy regions {when}",
    "shuffle": "PD shuffled the replicas of regions {when}",
    "rolling-restart": "A rolling restart went through {nodes} {span}",
    "store-replacement": "{nodes} {was} in the cluster as an additional store {when}",
    "upgrade": "{nodes} {was} upgraded {span}",
    "client-kill": "A client process was killed during a commit {when}",
    "client-partition": "{nodes} {was} cut off from the clients {when}",
    "commit-deadline": "Commits ran into short deadlines {span}",
    "requests": "Single requests were delayed, lost or late {span}",
    "deaf-leader": "A region changed {span}, while its leader heard the other stores late",
    "late-heir": "A region changed {span}, while its next leader heard PD late",
    "open-locks": "A region changed {span}, while its locks stayed open",
    "churn": "Regions split, moved and merged {span}",
    "raft-messages": "Single Raft messages were lost or late {span}",
    "raft-hold": "The Raft messages of a region were held in the middle of a change {span}",
    "raft-hand-over": "{nodes} took a region over {span}, while Raft messages were held",
    "raft-kill": "{nodes} {was} killed {span}, while Raft messages were held",
    "raft-partition": "{nodes} {was} cut off from the stores {span}, while Raft messages were held",
    "raft-power-loss": "{nodes} lost power {span}, while Raft messages were held",
    "raft-pause": "{nodes} {was} paused {span}, while Raft messages were held",
    "raft-slow-disk": "{nodes} had a slow disk {span}, when held Raft messages arrived",
    "raft-restart": "{nodes} restarted {span}, while another follower asked for votes",
    "lost-commit": "The connections of the clients broke {when}, before a commit reached the server",
    "lost-reply": "The connections of the clients broke {when}, before the reply to a commit arrived",
    "late-commit": "The connections of the clients broke {when}, and a commit reached the server after that",
    "stall": "The connections of the clients stalled during a commit {span}",
    "power-loss": "{nodes} lost power {start}",
    "store-power-loss": "{nodes} lost power {start}",
    "disk-stall": "{nodes} had a stalled disk {when}",
    "disk-slow": "{nodes} had a slow disk {when}",
    "disk-full": "{nodes} ran short of disk space {when}",
    "failpoint-delay": "{nodes} slept at failpoints {when}",
    "failpoint-panic": "{nodes} panicked at a failpoint {span}",
}


def seconds(ns: int) -> str:
    """``12.1 s``: a time since the start of the run."""
    return f"{ns / SECOND:.1f} s"


def cuts_off(fault: InjectedFault, node: str) -> bool:
    """Whether it was measured that this fault cut the node off from all other stores."""
    is_cut = fault.kind == "partition" and fault.plan.get("shape") in _CUT_OFF
    return is_cut and fault.verified and fault.targets == [node]


def coincidences(faults: Sequence[InjectedFault], begin: int, end: int, nodes: Sequence[str] = ()) -> list[str]:
    """Return a sentence for each of the first faults between two times; first those that aim at these nodes."""
    active = in_force(faults, begin, end)
    active.sort(key=lambda fault: (set(nodes).isdisjoint(fault.targets), fault.kind not in _GRAVEST))
    named = [fault_sentence(fault) for fault in sorted(active[:_NAMED], key=lambda fault: fault.start_ns)]
    others = len(active) - len(named)
    return [*named, f"There {'was' if others == 1 else 'were'} {count(others, 'more fault')}."] if others else named


def fault_sentence(fault: InjectedFault) -> str:
    """Say what a fault did. One that nothing proves, or that the user has defined, is only named."""
    start = f"at {seconds(fault.start_ns)}"
    span = f"from {seconds(fault.start_ns)} " + (f"to {seconds(fault.end_ns)}" if fault.healed else "on")
    when = span if fault.lasting else start
    is_one = len(fault.targets) == 1
    nodes = listed([printable(target, 40) for target in fault.targets])
    nodes = nodes if len(fault.targets) <= _NAMED else count(len(fault.targets), "node")
    template = _SENTENCES.get(_variant(fault), "")
    if not fault.verified or not template or ("{nodes}" in template and not nodes):
        named = f"fault {printable(fault.kind.removeprefix('own:'), 40)}{f' on {nodes}' if nodes else ''}"
        caveat = "" if fault.verified else _UNPROVED
        return f"The {named} {'lasted' if fault.lasting else 'happened'} {when}{caveat}."
    role = _ROLES.get(str(fault.plan.get("on")), "") if is_one else ""
    was, its = ("was", "its") if is_one else ("were", "their")
    return template.format(nodes=nodes + role, was=was, its=its, when=when, start=start, span=span) + "."


def _variant(fault: InjectedFault) -> str:
    """Return the key of the sentence in ``_SENTENCES`` that describes a fault.

    It is the fault's kind, followed by its parameter ``shape``, ``how`` or ``what`` if that has a sentence of its own.
    """
    variants = (f"{fault.kind} {fault.plan.get(name)}" for name in ("shape", "how", "what"))
    return next((variant for variant in variants if variant in _SENTENCES), fault.kind)
