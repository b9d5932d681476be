"""The effects of faults.

A fault consists of effects, such as a dead process, a skewed clock or a cut link. Each effect acts on one resource, and
the effects in force on a resource determine its state. Injecting a fault adds effects and healing it removes them;
both then call ``reconcile``, which brings the resource into the state that the remaining effects require. So no fault
describes how to undo itself, and overlapping faults cannot undo each other.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar, Final

import msgspec

from quorumquake.cluster.api import Cut, Degradation, Evidence
from quorumquake.cluster.api.faults import Failpoint
from quorumquake.cluster.api.inside_stores import Damage, SettingValue
from quorumquake.cluster.api.raft import RaftRule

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
    With ``damage``, the process may run on damaged files, but nothing can rely on it; a new store then takes its place.
    """

    acts_on = "process"
    graceful: bool = False
    power_loss: bool = False
    after_start_ms: int = 0
    replaced: bool = False
    damage: Damage | None = None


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


class Lagging(_NodeEffect, frozen=True):
    """Threads of the node stand still in turn; see ``Threads.slow_threads``."""

    acts_on = "threads"
    pools: tuple[str, ...]
    stall_ms: int


class Reconfigured(_NodeEffect, frozen=True):
    """Settings of the store have these values, until it restarts."""

    acts_on = "settings"
    settings: tuple[tuple[str, SettingValue], ...]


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
_StoreEffect = Armed | Lagging | Reconfigured
Effect = Dead | Paused | _ClockEffect | _LinkEffect | Joined | Shuffling | _DiskEffect | Commanded | _StoreEffect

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


def is_dead(effects: Sequence[Effect]) -> bool:
    """Whether a process with these effects is dead."""
    return any(isinstance(effect, Dead) for effect in effects)


def is_replaced(effects: Sequence[Effect]) -> bool:
    """Return whether these effects let the cluster give their server up."""
    return any(isinstance(effect, Dead) and effect.replaced for effect in effects)


def damage_in(effects: Sequence[Effect]) -> Damage | None:
    """Return how these effects damage the files of their store; None if they do not."""
    return next((effect.damage for effect in effects if isinstance(effect, Dead) and effect.damage), None)


def merge_evidence(parts: Sequence[tuple[str, Evidence]]) -> Evidence:
    """Combine named pieces of evidence; the result is verified if all of them are.

    The measurement of a single piece stays as it is; several are grouped by their names.
    """
    measured: dict[str, Any] = parts[0][1].measured if len(parts) == 1 else {name: e.measured for name, e in parts}
    return Evidence(verified=all(e.verified for _, e in parts), measured=measured)
