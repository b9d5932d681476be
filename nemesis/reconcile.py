"""Brings a resource into the state that the effects in force on it require."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

import msgspec

from quorumquake.cluster.api import ClientNetwork, Degradation, Evidence, Faults
from quorumquake.cluster.api.faults import Aims, Failpoints, Outages, OwnFaults
from quorumquake.cluster.api.inside_stores import Files, LiveSettings, Threads
from quorumquake.cluster.api.raft import RaftMessages, RaftRule
from quorumquake.harness.history.faults import NO_EFFECT
from quorumquake.nemesis.effects import (
    Armed,
    Dead,
    Degraded,
    Drifting,
    Effect,
    Filled,
    Lagging,
    Late,
    Reconfigured,
    Relayed,
    Resource,
    Severed,
    Skewed,
    Slowed,
    Stalled,
    Stepped,
    damage_in,
    is_dead,
    is_replaced,
    merge_evidence,
)


async def reconcile(  # noqa: C901, PLR0911 (one for each kind of resource)
    faults: Faults, resource: Resource, before: Sequence[Effect], after: Sequence[Effect]
) -> Evidence:
    """Bring a resource from the state that ``before`` requires to the state that ``after`` requires.

    Both list the effects in the order of injection. Errors of ``faults`` pass through; the resource is then in either
    state, and calling this again is harmless, except for a step of the monotonic clock.
    """
    match resource:
        case ("process", node):
            return await _reconcile_server(faults, node, before, after)
        case ("wall" | "rate" | "monotonic", _):
            return await _reconcile_clock(faults, resource, before, after)
        case ("disk-access" | "disk-speed" | "disk-space", _):
            return await _reconcile_disk(faults, resource, after)
        case ("membership", node):
            return await (faults.add_store(node) if after else faults.remove_store(node))
        case ("own", name):
            return await cast("OwnFaults", faults).own_fault(name, on=bool(after))
        case ("shuffle", what):
            return await faults.shuffle(what, on=bool(after))
        case ("clients", *nodes):
            return await cast("ClientNetwork", faults).cut_off_clients(nodes, on=bool(after))
        case ("failpoints" | "threads" | "settings", *_):
            return await _reconcile_inside(faults, (after or before)[-1], after)
        case ("links", node, *sources):
            return await cast("Aims", faults).delay_links(sources, node, cast("Late", after[-1]).ms if after else 0)
        case ("raft", _):
            rule = cast("Relayed", (after or before)[-1]).rule
            return await _reconcile_rule(cast("RaftMessages", faults), rule, on=bool(after))
        case ("network",):
            return await _reconcile_network(faults, before, after)
    return await _reconcile_cut(faults, before, after)


async def _reconcile_inside(faults: Faults, last: Effect, after: Sequence[Effect]) -> Evidence:
    """Reconcile the failpoints, the threads or the settings of stores. ``last`` is the latest effect on them."""
    if isinstance(last, Armed):
        return await cast("Failpoints", faults).set_failpoints(last.nodes, last.points, on=bool(after))
    if isinstance(last, Lagging):
        pools = [pool for each in after if isinstance(each, Lagging) for pool in each.pools]
        return await cast("Threads", faults).slow_threads(last.node, pools, last.stall_ms)
    settings = dict(pair for each in after if isinstance(each, Reconfigured) for pair in each.settings)
    return await cast("LiveSettings", faults).change_settings(last.resource[1], settings)


async def _reconcile_server(faults: Faults, node: str, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
    """Reconcile a server's process, and its place in the cluster, which changes only while it is dead."""
    if (damage := damage_in(after)) and not damage_in(before):
        return await cast("Files", faults).damage_files(node, damage)
    if damage_in(before) and not damage:
        place = await cast("Files", faults).discard_store(node)
        process = await _reconcile_process(faults, node, before, after)
    elif is_replaced(before) == is_replaced(after):
        return await _reconcile_process(faults, node, before, after)
    elif is_replaced(after):
        process = await _reconcile_process(faults, node, before, after)
        place = await cast("Outages", faults).retire(node)
    else:
        place = await cast("Outages", faults).readmit(node)
        process = await _reconcile_process(faults, node, before, after)
    return Evidence(process.verified and place.verified, place.measured | process.measured)


async def _reconcile_process(faults: Faults, node: str, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
    if len(after) > len(before) and isinstance(new := after[-1], Dead) and new.power_loss:
        return await faults.cut_power(node, new.after_start_ms)
    if is_dead(after):
        # Only a running process can react to SIGTERM; a frozen one must be killed.
        graceful = not before and all(isinstance(effect, Dead) and effect.graceful for effect in after)
        return await (faults.stop(node) if graceful else faults.kill(node))
    if is_dead(before):
        started = await faults.start(node)
        return await faults.pause(node) if after else started
    return await (faults.pause(node) if after else faults.resume(node))


async def _reconcile_clock(
    faults: Faults, resource: Resource, before: Sequence[Effect], after: Sequence[Effect]
) -> Evidence:
    clock, node = resource
    last = after[-1] if after else None
    if clock == "wall":
        return await faults.skew(node, last.offset_ns if isinstance(last, Skewed) else 0)
    if clock == "rate":
        return await faults.drift(node, last.ppm if isinstance(last, Drifting) else 0)
    return await faults.step_monotonic(node, _total_step_ns(after) - _total_step_ns(before))


async def _reconcile_disk(faults: Faults, resource: Resource, after: Sequence[Effect]) -> Evidence:
    what, node = resource
    last = after[-1] if after else None
    if isinstance(last, Stalled) and last.with_log:
        return await cast("Outages", faults).stall_disk_and_log(node)
    if what == "disk-access":
        return await faults.stall_disk(node, bool(after))
    if what == "disk-speed":
        return await faults.slow_disk(node, last.iops if isinstance(last, Slowed) else 0)
    return await faults.fill_disk(node, bool(after), last.reserve_ms if isinstance(last, Filled) else 0)


def _total_step_ns(effects: Sequence[Effect]) -> int:
    return sum(effect.offset_ns for effect in effects if isinstance(effect, Stepped))


async def _reconcile_cut(faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
    cut = next(effect.cut for effect in (*before, *after) if isinstance(effect, Severed))
    if before and after:
        return Evidence(verified=True, measured={"cut": "stays, another fault holds it"})
    return await (faults.partition(cut) if after else faults.heal(cut))


async def _reconcile_rule(relay: RaftMessages, rule: RaftRule, *, on: bool) -> Evidence:
    """Add or remove a rule of the relay. A rule that no message has matched counts as a fault without effect."""
    if on:
        await relay.add_raft_rule(rule)
        return Evidence(
            verified=True, measured={"region": rule.region or "all", "links": list(map(">".join, rule.links))}
        )
    done = msgspec.to_builtins(await relay.remove_raft_rule(rule))
    return Evidence(verified=True, measured=done or {NO_EFFECT: "no store sent such a message"})


async def _reconcile_network(faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
    wanted = _degradations(after)
    evidence: list[Evidence] = []
    if restored := sorted(set(_degradations(before)) - set(wanted)):
        evidence.append(await faults.degrade(restored, Degradation()))
    # Restoring a node also restores its links to nodes that are still degraded, so degrade all of those again.
    for how in dict.fromkeys(wanted.values()):
        nodes = sorted(node for node in wanted if wanted[node] == how)
        evidence.append(await faults.degrade(nodes, how))
    return merge_evidence([(str(i), item) for i, item in enumerate(evidence)])


def _degradations(effects: Sequence[Effect]) -> dict[str, Degradation]:
    """Return how each node's network is degraded. If several effects name a node, the latest one counts."""
    return {node: effect.how for effect in effects if isinstance(effect, Degraded) for node in effect.nodes}
