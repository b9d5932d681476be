"""The base of all effects.

A fault consists of effects, such as a dead process, a skewed clock or a cut link. Each effect acts on one resource, and
the effects in force on a resource determine its state. So overlapping faults cannot undo each other.

An effect is also its own entry in the journal. Its class name and its fields are therefore a stored format, and the
fields must be enough to undo the effect in another process.
"""

from collections.abc import Mapping, Sequence
from enum import IntEnum, auto
from typing import Any, ClassVar, Final, Literal, NamedTuple, cast

import msgspec

from quorumquake.cluster.api import Evidence, Faults

Resource = tuple[str, ...]  # the kind of resource, then what identifies it

EFFECTS: Final[dict[str, type[Effect]]] = {}  # by their names in journals


class Stage(IntEnum):
    """The order in which effects are undone after a crash of the harness."""

    CUTS = auto()
    LINKS = auto()  # only a link that carries messages can be measured
    STALLED_DISKS = auto()
    DISKS = auto()  # only a disk that accepts writes can be freed
    PROCESSES = auto()  # a server needs its network and its disk to start
    INSIDE_SERVERS = auto()
    CLOCKS = auto()  # only a running process has clocks
    SCHEDULERS = auto()
    MEMBERSHIP = auto()  # a store leaves only if PD serves
    LAST = auto()


class Harm(NamedTuple):
    """All that an effect takes from a cluster. The other servers must go on serving, and the probes demand that.

    Attributes:
        gone: the nodes that serve nothing.
        weak: the nodes that may answer late, or not at all.
        cuts: the links (source, destination) that carry nothing.
    """

    gone: Sequence[str] = ()
    weak: Sequence[str] = ()
    cuts: Sequence[tuple[str, str]] = ()


class Effect(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """A change of one resource of a cluster. A subclass defines ``resource`` and ``switch``.

    Each method that changes the cluster also verifies the change, and returns what it measured.

    Attributes:
        stage: when ``reset`` runs, among the effects of a journal.
        timeout_s: the longest that one change may take.
    """

    stage: ClassVar[Stage] = Stage.LAST
    timeout_s: ClassVar[float] = 60.0

    def __init_subclass__(cls, **arguments: Any) -> None:
        """Register the class, so that a journal can name it."""
        super().__init_subclass__(**arguments)
        if cls.__name__.endswith("Effect"):  # the base of others
            return
        if EFFECTS.get(cls.__name__, cls).__module__ != cls.__module__:
            raise TypeError(f"{EFFECTS[cls.__name__].__module__} has an effect {cls.__name__}: choose another name")
        EFFECTS[cls.__name__] = cls

    @property
    def resource(self) -> Resource:
        """The resource that the effect acts on."""
        raise NotImplementedError

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Put the resource into the state of this effect, or into its normal state, which it may have already."""
        raise NotImplementedError

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Bring the resource from the state of the effects ``before`` to that of the effects ``after``.

        Both list the oldest first. By default the latest effect wins. Effects that add up override this method instead
        of ``switch``. After an error, the resource is in either state.
        """
        del before
        return await (after[-1] if after else self).switch(faults, on=bool(after))

    async def reset(self, faults: Faults, effects: Sequence[Effect]) -> Evidence:
        """Make the resource normal after a crash of the harness. The journal has ``effects``, applied or not."""
        return await self.change(faults, effects, [])

    @property
    def harm(self) -> Harm | None:
        """What the effect takes from the cluster. None: that is not known, so the effect excuses every stall."""
        return None

    @property
    def holds_down(self) -> Mapping[str, str]:
        """The nodes on whose process no other fault can rely, each with ``paused`` or ``dead``."""
        return {}

    @property
    def lock_name(self) -> Resource | str:
        """Changes of effects with the same lock name wait for each other."""
        return self.resource

    @property
    def label(self) -> str:
        """The name of the effect in the evidence of a fault with several effects."""
        return type(self).__name__.lower()


class NodeEffect(Effect, frozen=True):
    """An effect on one resource of one node.

    Attributes:
        acts_on: the kind of resource.
        makes_node: its ``harm``; None if that is not known.
        has_own_lock: whether it changes independently of the node's restarts, so that neither waits for the other.
    """

    acts_on: ClassVar[str]
    makes_node: ClassVar[Literal["gone", "weak"] | None] = None
    has_own_lock: ClassVar[bool] = False
    node: str

    @property
    def resource(self) -> Resource:
        """The pair of ``acts_on`` and the node."""
        return (self.acts_on, self.node)

    @property
    def harm(self) -> Harm | None:
        """The node, as ``makes_node`` says."""
        if self.makes_node is None:
            return None
        return Harm(gone=[self.node]) if self.makes_node == "gone" else Harm(weak=[self.node])

    @property
    def lock_name(self) -> Resource | str:
        """Usually the node's name: its resources share one lock, because a restart resets several of them."""
        return self.resource if self.has_own_lock else self.node

    @property
    def label(self) -> str:
        """The effect and its node: ``dead kv1``."""
        return f"{super().label} {self.node}"


class GradedEffect(NodeEffect, frozen=True):
    """An effect of which the worst one counts if several are on a resource, as on a link of the network."""

    @property
    def grade(self) -> int:
        """Higher for a worse effect. Effects of one grade are interchangeable."""
        return 0

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Put the worst effect in force, unless one of its grade is."""
        old, new = (
            max(cast("Sequence[GradedEffect]", effects), key=lambda effect: effect.grade, default=None)
            for effects in (before, after)
        )
        if new is None:
            return await self.switch(faults, on=False)
        if old and old.grade == new.grade:
            return Evidence(verified=True, measured={self.acts_on: "stays so, another fault holds it"})
        return await new.switch(faults, on=True)


async def reconcile(faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
    """Let the latest of the effects on a resource change its state; see ``Effect.change``."""
    return await (after or before)[-1].change(faults, before, after)


def merge_evidence(parts: Sequence[tuple[str, Evidence]]) -> Evidence:
    """Combine named pieces of evidence; the result is verified if all of them are.

    The measurement of a single piece stays as it is; several are grouped by their names.
    """
    measured: dict[str, Any] = parts[0][1].measured if len(parts) == 1 else {name: e.measured for name, e in parts}
    return Evidence(verified=all(e.verified for _, e in parts), measured=measured)
