"""The effects on the links between nodes, and on those of the clients."""

from collections.abc import Sequence
from typing import cast

import msgspec

from quorumquake.cluster.api import CLIENTS, SILENCE, Cut, Degradation, Evidence, Faults, Links
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.history.links import link_words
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


class Degraded(Effect, frozen=True):
    """The network of some nodes is degraded. A node has the worst loss, delay and rate of all that name it."""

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
    named = [(node, effect.how) for effect in effects if isinstance(effect, Degraded) for node in effect.nodes]
    return {node: Degradation.worst([how for other, how in named if other == node]) for node, _ in named}


class Impaired(Effect, frozen=True):
    """Single links are degraded: either links between servers, or links of the clients, which ``SILENCE`` cuts.

    Attributes:
        cut: the links.
        how: what they suffer.
        measures: whether there is time to measure the links.
    """

    stage = Stage.LINKS
    cut: Cut
    how: Degradation
    measures: bool = True

    @property
    def resource(self) -> Resource:
        """This degradation of these links: the cluster itself handles different ones that overlap."""
        how = (f"{name}={value}" for name, value in msgspec.to_builtins(self.how).items())
        return ("links", *(f"{source}>{target}" for source, target in self.cut.links), *how)

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Degrade the links for the first such effect, and restore them after the last."""
        if before and after:
            return Evidence(verified=True, measured={"links": "stay so, another fault holds them"})
        links = cast("Links", faults)
        if CLIENTS in self._ends:
            return await links.degrade_clients(self.cut, self.how, on=bool(after))
        return await links.degrade_links(self.cut, self.how, on=bool(after), measures=self.measures)

    @property
    def _ends(self) -> list[str]:
        return sorted({end for link in self.cut.links for end in link})

    @property
    def harm(self) -> Harm:
        """The servers at the ends of the links may answer late. On their own links, only the clients suffer."""
        return Harm(weak=[CLIENTS] if CLIENTS in self._ends else self._ends)

    @property
    def label(self) -> str:
        """The effect and its links."""
        return link_words(self.cut.links)


def late_links(sources: Sequence[str], node: str, ms: int) -> Impaired:
    """Return the effect that delays what ``sources`` send to ``node``, and takes no time for a measurement."""
    return Impaired(Cut.one_way(sources, [node]), Degradation(delay_ns=ms * MILLISECOND), measures=False)


def lost_by_clients(nodes: Sequence[str]) -> Impaired:
    """Return the effect that cuts the clients off from these nodes."""
    return Impaired(Cut.between([CLIENTS], nodes), SILENCE)
