"""Checks the names and the wait of a step against the cluster, and describes its order."""

from collections.abc import Collection, Iterator
from typing import get_args

from msgspec.structs import replace

from quorumquake.cluster.api import CLIENTS
from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.planned import STATES, Order, PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.given_targets import complete_side
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.targets import CHOSEN, Aim, describe_side, entries_of


def require_clear_names(fault: PlannedFault, steps: Collection[str], topology: Topology) -> None:
    """Raise a UsageError if the fault has the name of a target, or aims at one of ``steps`` that may not have begun."""
    if fault.name in (*topology.servers, *topology.roles, *get_args(Aim), *CHOSEN, CLIENTS):
        raise UsageError(f"the name {fault.name!r} belongs to a node or a target: choose another")
    for entry in named_targets(fault):
        if entry in steps and entry not in topology.steps:
            raise _unknown_targets(entry)


def named_targets(fault: PlannedFault) -> Iterator[str]:
    """Yield the entries of all targets of a fault as it is written: of both sides, and of its wait."""
    for side in (*map(fault.plan.get, ("on", "nodes", "to")), fault.wait and fault.wait.on):
        for value in side if isinstance(side, list) else [side]:
            yield from entries_of(value) if isinstance(value, str) else ()


def require_listed_nodes(fault: PlannedFault, topology: Topology) -> None:
    """Raise a UsageError if a written fault lists a minority or a majority with a node that the cluster lacks."""
    if fault.plan.get("on") in ("minority", "majority") and (nodes := fault.plan.get("nodes")) is not None:
        if not isinstance(nodes, list):
            raise fault.refusal(f'nodes must be a list, such as ["{topology.servers[-1]}"]')
        if lacking := [node for node in nodes if node not in topology.servers]:
            raise fault.refusal(unknown_name("node", str(lacking[0]), topology.servers))


def _unknown_targets(step: str) -> UsageError:
    return UsageError(
        f"the targets of the step {step!r} are not known yet: it needs `on`, and this step must name it in"
        " `after`; `with` works too if that step has `for`"
    )


def complete_order(fault: PlannedFault, topology: Topology) -> Order | None:
    """Return the order of a fault, with the targets of its wait. Raises UsageError."""
    order, wait = fault.order, fault.wait
    if order is None or wait is None:
        return order
    if fault.kind in OUTAGE_KINDS:
        raise UsageError("an outage begins with a calm, so it cannot take wait_for: use another kind")
    if not STATES[wait.state].is_of_stores:
        if wait.on:
            raise UsageError(f"{wait.state} is a state of the whole cluster: omit on in wait_for")
        return order
    if not wait.on and not order.follows:
        raise UsageError(f'wait_for needs its stores, such as `wait_for = {{ state = "{wait.state}", on = "kv1" }}`')
    if not wait.on and order.follows not in topology.steps:
        raise _unknown_targets(order.follows)
    on, nodes = complete_side(wait.on or order.follows, topology, key="wait_for.on")
    if not set(nodes) & set(topology.stores):
        raise UsageError(f"{wait.state} is a state of stores, and {on!r} has none")
    return replace(order, wait=replace(wait, on=on))


def order_words(fault: PlannedFault) -> Iterator[str]:
    """Yield the phrases that say what a fault is called, what it follows, and what it waits for."""
    if (order := fault.order) is None:
        return
    if order.name:
        yield f"named {order.name}"
    later = f"{order.at / SECOND:g} s after" if order.at else "at"
    if order.round > 1:
        since = f"{order.every / SECOND:g} s after the start" if order.every else "at the end"
        yield f"round {order.round}, {since} of round {order.round - 1}"
    elif order.follows:
        yield f"{later} the {'end' if order.after else 'start'} of {order.follows}"
    if wait := order.wait:
        stores = f"the target of {wait.on}" if wait.on == order.follows else describe_side(wait.on)
        yield f"waits up to {wait.limit / SECOND:g} s until {STATES[wait.state].words.format(stores)}"
