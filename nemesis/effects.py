"""The effects of faults, and how each resource returns to normal.

A fault consists of effects, such as a dead process, a skewed clock or a cut link. Each effect acts on one resource, and
the effects in force on a resource determine its state. Injecting a fault adds effects and healing it removes them;
both then call ``reconcile``, which brings the resource into the state that the remaining effects require. So no fault
describes how to undo itself, and overlapping faults cannot undo each other.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar, Final, cast

import msgspec

from quorumquake.cluster.api import ClientNetwork, Cut, Degradation, Evidence, Faults
from quorumquake.cluster.api.faults import Aims, Failpoint, Failpoints, Outages, OwnFaults
from quorumquake.cluster.api.raft import RaftMessages, RaftRule
from quorumquake.harness.history.faults import NO_EFFECT

Resource = tuple[str, ...]  # the kind of resource, then what identifies it


class _NodeEffect(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """An effect on one resource of one node."""

    acts_on: ClassVar[str]  # the kind of resource
    node: str

    @property
    def resource(self) -> Resource:
        """The resource that the effect acts on."""
        return (self.acts_on, self.node)


class Dead(_NodeEffect, frozen=True):
    """The node's process does not run: killed, or stopped by SIGTERM (``graceful``).

    With ``power_loss``, its disk also loses what was not synced; see ``Faults.cut_power`` for ``after_start_ms``.
    With ``replaced``, the cluster gives the node up meanwhile; see ``Outages.retire``.
    """

    acts_on = "process"
    graceful: bool = False
    power_loss: bool = False
    after_start_ms: int = 0
    replaced: bool = False


class Paused(_NodeEffect, frozen=True):
    """The node's process is frozen."""

    acts_on = "process"


class Skewed(_NodeEffect, frozen=True):
    """The node's wall clock is wrong. With a period it alternates between the wrong and the true time (a strobe)."""

    acts_on = "wall"
    offset_ns: int
    period_ns: int = 0


class Drifting(_NodeEffect, frozen=True):
    """All clocks of the node run fast, or slow if ``ppm`` is negative."""

    acts_on = "rate"
    ppm: int


class Stepped(_NodeEffect, frozen=True):
    """The node's monotonic clock was stepped."""

    acts_on = "monotonic"
    offset_ns: int


class Joined(_NodeEffect, frozen=True):
    """A store joined that was not part of the cluster at the start."""

    acts_on = "membership"


class Stalled(_NodeEffect, frozen=True):
    """Writes to the node's disk wait; ``with_log``, those to its log too."""

    acts_on = "disk-access"
    with_log: bool = False


class Slowed(_NodeEffect, frozen=True):
    """The node may write to its disk only ``iops`` times a second."""

    acts_on = "disk-speed"
    iops: int


class Filled(_NodeEffect, frozen=True):
    """The node's disk is full, after ``reserve_ms`` with a part of its reserve left."""

    acts_on = "disk-space"
    reserve_ms: int


class Severed(msgspec.Struct, frozen=True, tag=True):
    """Links are cut."""

    cut: Cut

    @property
    def resource(self) -> Resource:
        """All links of the cut as one resource: the cluster itself handles different cuts that overlap."""
        return ("cut", *(f"{source}>{target}" for source, target in self.cut.links))


class Unreachable(msgspec.Struct, frozen=True, tag=True):
    """The clients cannot reach some nodes."""

    nodes: tuple[str, ...]

    @property
    def resource(self) -> Resource:
        """The clients' links to all these nodes, as one resource. The cluster itself handles groups that overlap."""
        return ("clients", *self.nodes)


class Degraded(msgspec.Struct, frozen=True, tag=True):
    """The network of some nodes is degraded."""

    nodes: tuple[str, ...]
    how: Degradation

    @property
    def resource(self) -> Resource:
        """The whole network, because two degraded nodes share the link between them."""
        return ("network",)


class Late(msgspec.Struct, frozen=True, tag=True):
    """Messages from the nodes ``sources`` to ``node`` are delayed by ``ms`` milliseconds."""

    sources: tuple[str, ...]
    node: str
    ms: int

    @property
    def resource(self) -> Resource:
        """The links from the sources to the node, as one resource. No two faults delay single links at a time."""
        return ("links", self.node, *self.sources)


class Relayed(msgspec.Struct, frozen=True, tag=True):
    """The relay between the stores loses or holds Raft messages."""

    rule: RaftRule

    @property
    def resource(self) -> Resource:
        """The rule itself. The relay handles rules that overlap."""
        return ("raft", str(self.rule.id))


class Shuffling(msgspec.Struct, frozen=True, tag=True):
    """PD keeps moving leaders, replicas or busy regions (``Faults.shuffle``)."""

    what: str

    @property
    def resource(self) -> Resource:
        """The resource that stands for this shuffle scheduler of PD."""
        return ("shuffle", self.what)


class Commanded(msgspec.Struct, frozen=True, tag=True):
    """One of the user's own faults is in force."""

    name: str

    @property
    def resource(self) -> Resource:
        """A resource named after the user's fault, which stands for whatever the fault's commands change."""
        return ("own", self.name)


class Armed(msgspec.Struct, frozen=True, tag=True):
    """Some stores have failpoints set."""

    nodes: tuple[str, ...]
    points: tuple[Failpoint, ...]

    @property
    def resource(self) -> Resource:
        """These failpoints on these stores, as one resource. The cluster itself handles sets that overlap."""
        return ("failpoints", *self.nodes, *(f"{each.name}={each.action}" for each in self.points))

    @property
    def may_panic(self) -> bool:
        """Whether one of the failpoints panics, so that the stores may exit at any moment."""
        return any(each.action == "panic" for each in self.points)


_DiskEffect = Stalled | Slowed | Filled
_ClockEffect = Skewed | Drifting | Stepped
_LinkEffect = Severed | Unreachable | Degraded | Late | Relayed
Effect = Dead | Paused | _ClockEffect | _LinkEffect | Joined | Shuffling | _DiskEffect | Commanded | Armed

CLOCKS: Final = ("wall", "rate", "monotonic")  # the resources that are clocks of a node
DISKS: Final = ("disk-access", "disk-speed", "disk-space")  # the resources of a node's disk

_TIMEOUT_S: Final = 60.0
_MEMBERSHIP_TIMEOUT_S: Final = 240.0  # PD moves every region to a new store, or off one that leaves


def timeout_s(resource: Resource) -> float:
    """The longest that ``reconcile`` may take for this resource."""
    return _MEMBERSHIP_TIMEOUT_S if resource[0] == "membership" else _TIMEOUT_S


def label(effect: Effect) -> str:
    """Return a short name for a fault's effect, mostly its type and its nodes: ``dead kv1``."""
    word = type(effect).__name__.lower()
    match effect:
        case Severed() | Relayed():
            return word
        case Commanded():
            return effect.name
        case Shuffling():
            return f"{word} {effect.what}"
        case Degraded() | Unreachable() | Armed():
            return f"{word} {','.join(effect.nodes)}"
    return f"{word} {effect.node}"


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
        case ("failpoints", *_):
            armed = cast("Armed", (after or before)[-1])
            return await cast("Failpoints", faults).set_failpoints(armed.nodes, armed.points, on=bool(after))
        case ("links", node, *sources):
            return await cast("Aims", faults).delay_links(sources, node, cast("Late", after[-1]).ms if after else 0)
        case ("raft", _):
            rule = cast("Relayed", (after or before)[-1]).rule
            return await _reconcile_rule(cast("RaftMessages", faults), rule, on=bool(after))
        case ("network",):
            return await _reconcile_network(faults, before, after)
    return await _reconcile_cut(faults, before, after)


def is_dead(effects: Sequence[Effect]) -> bool:
    """Whether a process with these effects is dead."""
    return any(isinstance(effect, Dead) for effect in effects)


def is_replaced(effects: Sequence[Effect]) -> bool:
    """Return whether these effects let the cluster give their server up."""
    return any(isinstance(effect, Dead) and effect.replaced for effect in effects)


async def _reconcile_server(faults: Faults, node: str, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
    """Reconcile a server's process, and its place in the cluster, which changes only while it is dead."""
    if is_replaced(before) == is_replaced(after):
        return await _reconcile_process(faults, node, before, after)
    if is_replaced(after):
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


def merge_evidence(parts: Sequence[tuple[str, Evidence]]) -> Evidence:
    """Combine named pieces of evidence; the result is verified if all of them are.

    The measurement of a single piece stays as it is; several are grouped by their names.
    """
    measured: dict[str, Any] = parts[0][1].measured if len(parts) == 1 else {name: e.measured for name, e in parts}
    return Evidence(verified=all(e.verified for _, e in parts), measured=measured)
