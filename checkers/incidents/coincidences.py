"""Says which faults were in force at the time of an incident. That proves no cause, so it is kept apart."""

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.incidents.raft_scope import relay_words
from quorumquake.harness.core.text import count, listed, printable, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.fault_table import WHILE_HELD, kind_row
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.harness.history.links import link_words, links_in
from quorumquake.harness.records.drill.disasters import DISASTER
from quorumquake.harness.records.losses import FORBIDDEN_LOSSES

_NAMED: Final = 3  # faults, or nodes of one
_ROLES: Final = frozendict({
    "region-leader": ", a region's leader,",
    "pd-leader": ", the leader of PD,",
    "ddl-owner": ", the DDL owner,",
    "pd-follower": ", a follower of PD,",
    "most-leaders": ", the store with most leaders,",
})
_LINKS_LIMIT: Final = 200  # characters
_CUT_OFF: Final = ("alone", "from-stores")  # shapes of partitions
_OF_RECOVERIES: Final = ("recovery-failed", "timestamps-went-back", "missing-account", "wrong-balance")
_UNPROVED: Final = ", but nothing proves that it took effect"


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
    active.sort(key=lambda fault: (set(nodes).isdisjoint(fault.targets), not kind_row(fault.kind).is_grave))
    named = [fault_sentence(fault) for fault in sorted(active[:_NAMED], key=lambda fault: fault.start_ns)]
    others = len(active) - len(named)
    return [*named, f"There {'was' if others == 1 else 'were'} {count(others, 'more fault')}."] if others else named


def disasters_behind(anomaly: Anomaly, faults: Sequence[InjectedFault]) -> list[InjectedFault]:
    """Return the disasters that belong to an anomaly at any time: a loss strikes after its transfers have ended."""
    is_of_recovery = anomaly.name in FORBIDDEN_LOSSES or anomaly.name in _OF_RECOVERIES
    return [fault for fault in faults if fault.kind == DISASTER and fault.error is None and is_of_recovery]


def fault_sentence(fault: InjectedFault) -> str:
    """Say what a fault did. One that nothing proves, or that the user has defined, is only named."""
    start = f"at {seconds(fault.start_ns)}"
    span = f"from {seconds(fault.start_ns)} " + (f"to {seconds(fault.end_ns)}" if fault.healed else "on")
    when = span if fault.lasting else start
    is_one = len(fault.targets) == 1
    nodes = listed([printable(target, 40) for target in fault.targets])
    nodes = nodes if len(fault.targets) <= _NAMED else count(len(fault.targets), "node")
    template = _template_of(fault)
    if fault.verified and (links := links_in(fault.measured)):
        verb = {"partition": "cut", "delay": "slow"}.get(fault.kind, "degraded")
        return f"The links {printable(link_words(links), _LINKS_LIMIT)} were {verb} {when}."
    if not fault.verified or not template or ("{nodes}" in template and not nodes):
        named = f"fault {printable(fault.kind.removeprefix('own:'), 40)}{f' on {nodes}' if nodes else ''}"
        caveat = "" if fault.verified else _UNPROVED
        return f"The {named} {'lasted' if fault.lasting else 'happened'} {when}{caveat}."
    role = _ROLES.get(str(fault.plan.get("on")), "") if is_one else ""
    was, its = ("was", "its") if is_one else ("were", "their")
    sentence = template.format(nodes=nodes + role, was=was, its=its, when=when, start=start, span=span) + "."
    if not (relayed := printable(relay_words(fault))):
        return sentence
    if "{nodes}" in template:  # the fault also struck a store
        return f"{sentence.replace(WHILE_HELD, '')} Within that time, the Raft proxy {relayed}."
    return f"{upper_first(span)}, the Raft proxy {relayed}."


def _template_of(fault: InjectedFault) -> str:
    """Return the sentence of the fault's kind, or the variant for its parameter ``shape``, ``how`` or ``what``."""
    row = kind_row(fault.kind)
    values = (str(fault.plan.get(name)) for name in ("shape", "how", "what"))
    return next((row.variants[value] for value in values if value in row.variants), row.sentence)
