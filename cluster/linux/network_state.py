"""The faults that should be in force on a network, and what they mean for each link. It touches no node."""

from collections.abc import Collection, Mapping, Sequence
from itertools import product
from typing import Final

import msgspec

from quorumquake.cluster.api import SILENCE, Cut, Degradation, Link, LinkFaults
from quorumquake.cluster.linux import shaping
from quorumquake.cluster.linux.machine import Machine
from quorumquake.harness.core.time import SECOND

PEERS: Final = 4  # the number of other nodes to measure with
_MOST_LOSS_PPM: Final = 500_000  # of a link that a probe still finds open


class NetworkState:
    """The faults of a network.

    Attributes:
        cuts: the partitions.
        degraded: the degradations of whole nodes.
        link_faults: those of single links. ``delays.py`` provides their delay.
    """

    def __init__(self) -> None:
        self.cuts: dict[Cut, None] = {}
        self.degraded: dict[str, Degradation] = {}
        self.link_faults = LinkFaults()

    def is_cut(self, link: Link) -> bool:
        """Whether a cut in force drops the messages of this link in either direction."""
        return not self.cut_links().isdisjoint((link, link[::-1]))

    def links_beside(self, nodes: Mapping[str, Machine], links: Sequence[Link]) -> tuple[list[Link], list[Link]]:
        """Return the links that a fault on ``links`` must spare: their reverse ones, and some to their destinations."""
        reverse = [(b, a) for a, b in links if (b, a) not in links and self.must_carry((b, a))]
        others = product(
            [name for name in nodes if name not in self.degraded], dict.fromkeys(target for _, target in links)
        )
        named = {*links, *reverse}
        spared = [(a, b) for a, b in others if a != b and (a, b) not in named and self.must_carry((a, b))]
        return reverse, spared[:PEERS]

    def must_carry(self, link: Link) -> bool:
        """Whether a probe gets over this link in time, in spite of all faults in force."""
        how = self.link_faults.of(link)
        return (
            link not in self.cut_links() and how.loss_ppm <= _MOST_LOSS_PPM and how.delay_ns <= SECOND and not how.kbit
        )

    def cut_links(self) -> set[Link]:
        """Return the links of all cuts."""
        return {link for cut in self.cuts for link in cut.links}

    def planned(self, link: Link, queued_ns: int) -> Degradation:
        """Return what all faults in force do to a link."""
        if link in self.cut_links():
            return SILENCE
        source, target = (self.degraded.get(name, Degradation()) for name in link)
        worst = Degradation.worst([source, Degradation(target.loss_ppm), self.link_faults.of(link)])
        return msgspec.structs.replace(worst, delay_ns=queued_ns + source.delay_ns)

    def leaving(self, nodes: Mapping[str, Machine], name: str) -> dict[str, Degradation]:
        """Return what tc must do to the packets that leave a node, by their destination."""
        own = self.degraded.get(name, Degradation())
        rates = {node.address: self.link_faults.of((name, other)).kbit for other, node in nodes.items()}
        limited = {address: Degradation.worst([own, Degradation(kbit=kbit)]) for address, kbit in rates.items() if kbit}
        return {shaping.OTHERS: own, **limited}

    def links_to_measure(self, nodes: Mapping[str, Machine], degraded: Collection[str]) -> dict[Link, int]:
        """Return some links of the degraded nodes that have no other fault, each with its loss in ppm."""
        sound = [name for name in nodes if name not in degraded and name not in self.degraded]
        pairs = [(a, b) for a, b in product(degraded, (sound or list(nodes))[:PEERS]) if a != b]
        loss = self.loss()
        uncut = [link for a, b in pairs for link in ((a, b), (b, a)) if link not in self.cut_links()]
        links = [link for link in uncut if self.link_faults.of(link) == Degradation()]
        return {link: max(loss.get(end, 0) for end in link) for link in links}

    def loss(self) -> dict[str, int]:
        """Return the loss of each node that has one, in ppm."""
        return {name: how.loss_ppm for name, how in self.degraded.items() if how.loss_ppm}
