"""Directed links, and what a fault of the network does to them."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec


class Degradation(msgspec.Struct, frozen=True, omit_defaults=True):
    """How to degrade a node's network, or some links. The default, all 0, means no degradation.

    Attributes:
        loss_ppm: messages to lose, in parts per million.
        delay_ns: additional delay of every message.
        duplicate_ppm: messages to deliver twice, in parts per million.
        reorder_ppm: messages that overtake others, in parts per million; needs a delay.
        kbit: bandwidth limit in kilobits per second; 0 for no limit.
    """

    loss_ppm: int = 0
    delay_ns: int = 0
    duplicate_ppm: int = 0
    reorder_ppm: int = 0
    kbit: int = 0

    @staticmethod
    def worst(several: Sequence[Degradation]) -> Degradation:
        """Return the worst value of each aspect."""
        return Degradation(
            max((how.loss_ppm for how in several), default=0),
            max((how.delay_ns for how in several), default=0),
            max((how.duplicate_ppm for how in several), default=0),
            max((how.reorder_ppm for how in several), default=0),
            min((how.kbit for how in several if how.kbit), default=0),
        )

    def beyond(self, present: Degradation) -> Degradation:
        """Return what a second means must add to the ``present`` loss and delay, so that the worse of each results."""
        missing_ppm = max(self.loss_ppm - present.loss_ppm, 0)
        loss_ppm = missing_ppm and missing_ppm * 1_000_000 // (1_000_000 - present.loss_ppm)
        return msgspec.structs.replace(self, loss_ppm=loss_ppm, delay_ns=max(self.delay_ns - present.delay_ns, 0))


SILENCE: Final = Degradation(loss_ppm=1_000_000)  # how the links of the clients are cut

Link = tuple[str, str]  # source and destination


class Cut(msgspec.Struct, frozen=True):
    """The directed links that a fault cuts or degrades. Their ends are names of nodes, or ``CLIENTS``."""

    links: tuple[Link, ...]

    @staticmethod
    def between(left: Iterable[str], right: Iterable[str]) -> Cut:
        """Cut all links between two groups, in both directions."""
        others = sorted(set(right))
        pairs = [(a, b) for a in sorted(set(left)) for b in others if a != b]
        return Cut(tuple(pairs + [(b, a) for a, b in pairs]))

    @staticmethod
    def one_way(sources: Iterable[str], destinations: Iterable[str]) -> Cut:
        """Cut only the links from ``sources`` to ``destinations``."""
        others = sorted(set(destinations))
        return Cut(tuple((a, b) for a in sorted(set(sources)) for b in others if a != b))


class LinkFaults:
    """The degradations of single links that are in force. Where they overlap, a link has the worst of them."""

    def __init__(self) -> None:
        self._in_force: dict[tuple[Cut, Degradation], None] = {}

    def __bool__(self) -> bool:
        """Return whether any is in force."""
        return bool(self._in_force)

    def switch(self, cut: Cut, how: Degradation, *, on: bool) -> None:
        """Add a degradation, or remove it."""
        if on:
            self._in_force[cut, how] = None
        else:
            self._in_force.pop((cut, how), None)

    def of(self, link: Link) -> Degradation:
        """Return the degradation of one link."""
        return Degradation.worst([how for cut, how in self._in_force if link in cut.links])
