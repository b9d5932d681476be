"""The effects on the links between nodes, and on those of the clients."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from quorumquake.cluster.api import ClientNetwork, Cut, Degradation, Evidence, Faults
from quorumquake.cluster.api.faults import Aims
from quorumquake.nemesis.effects.base import Effect, Harm, Resource, Stage, merge_evidence


class Severed(Effect, frozen=True):
    """Links are cut."""

    stage = Stage.CUTS
    cut: Cut

    @property
    def resource(self) -> Resource:
        """All links of the cut as one resource: the cluster itself handles different cuts that overlap."""
        return ("cut", *(f"{source}>{target}" for source, target in self.cut.links))

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Cut the links for the first such effect, and heal them after the last."""
        if before and after:
            return Evidence(verified=True, measured={"cut": "stays, another fault holds it"})
        return await (faults.partition(self.cut) if after else faults.heal(self.cut))

    @property
    def harm(self) -> Harm:
        """The links carry nothing."""
        return Harm(cuts=self.cut.links)


class Unreachable(Effect, frozen=True):
    """The clients cannot reach some nodes."""

    stage = Stage.CUTS
    nodes: tuple[str, ...]

    @property
    def resource(self) -> Resource:
        """The clients' links to all these nodes, as one resource. The cluster itself handles groups that overlap."""
        return ("clients", *self.nodes)

    async def apply(self, faults: Faults) -> Evidence:
        """Cut the clients off."""
        return await cast("ClientNetwork", faults).cut_off_clients(list(self.nodes), on=True)

    async def undo(self, faults: Faults) -> Evidence:
        """Let the clients reach the nodes."""
        return await cast("ClientNetwork", faults).cut_off_clients(list(self.nodes), on=False)

    @property
    def harm(self) -> Harm:
        """The nodes serve each other, but no client."""
        return Harm(weak=self.nodes)

    @property
    def label(self) -> str:
        """The effect and its nodes."""
        return f"unreachable {','.join(self.nodes)}"


class Degraded(Effect, frozen=True):
    """The network of some nodes is degraded. If several effects name a node, the latest one counts."""

    stage = Stage.LINKS
    nodes: tuple[str, ...]
    how: Degradation

    @property
    def resource(self) -> Resource:
        """The whole network, because two degraded nodes share the link between them."""
        return ("network",)

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Restore the nodes that no effect names any more, and degrade the others."""
        wanted = _degradations(after)
        evidence: list[Evidence] = []
        if restored := sorted(set(_degradations(before)) - set(wanted)):
            evidence.append(await faults.degrade(restored, Degradation()))
        # Restoring a node also restores its links to nodes that are still degraded, so degrade all of those again.
        for how in dict.fromkeys(wanted.values()):
            nodes = sorted(node for node in wanted if wanted[node] == how)
            evidence.append(await faults.degrade(nodes, how))
        return merge_evidence([(str(i), item) for i, item in enumerate(evidence)])

    @property
    def label(self) -> str:
        """The effect and its nodes."""
        return f"degraded {','.join(self.nodes)}"


def _degradations(effects: Sequence[Effect]) -> dict[str, Degradation]:
    return {node: effect.how for effect in effects if isinstance(effect, Degraded) for node in effect.nodes}


class Late(Effect, frozen=True):
    """Messages from the nodes ``sources`` to ``node`` are delayed by ``ms`` milliseconds."""

    stage = Stage.LINKS
    sources: tuple[str, ...]
    node: str
    ms: int

    @property
    def resource(self) -> Resource:
        """The links from the sources to the node, as one resource. No two faults delay single links at a time."""
        return ("links", self.node, *self.sources)

    async def apply(self, faults: Faults) -> Evidence:
        """Delay the links."""
        return await cast("Aims", faults).delay_links(list(self.sources), self.node, self.ms)

    async def undo(self, faults: Faults) -> Evidence:
        """Remove the delay."""
        return await cast("Aims", faults).delay_links(list(self.sources), self.node, 0)

    @property
    def label(self) -> str:
        """The effect and the node that receives late."""
        return f"late {self.node}"
