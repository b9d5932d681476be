"""Zones: where the nodes and the clients are, and how far apart."""

from collections import Counter
from collections.abc import Iterable
from itertools import combinations
from typing import Final

import msgspec
from msgspec.structs import replace

from quorumquake.cluster.api.cluster import Node
from quorumquake.harness.config.option_types import round_trips_ms
from quorumquake.harness.core.errors import UsageError, unknown_name

USUAL_ROUND_TRIP_MS: Final = 60


class Zones(msgspec.Struct, frozen=True):
    """Zones, and the round trips between them. Within a zone nothing is added.

    Attributes:
        names: the nodes of each role are dealt to them in this order.
        clients: the zone of the clients.
        round_trips_ms: for each pair of zones, in the order of ``names``, as ``east-west``.
    """

    names: tuple[str, ...]
    clients: str
    round_trips_ms: dict[str, int]

    @staticmethod
    def of(zones: str, round_trips: str = "", clients: str = "") -> Zones | None:
        """Read ``--zones``, ``--round-trips`` and ``--client-zone``; None if there are no zones.

        Raises:
            UsageError: they do not fit together.
        """
        if not zones:
            if round_trips or clients:
                raise UsageError(f"{'--round-trips' if round_trips else '--client-zone'} needs --zones")
            return None
        names = tuple(zones.split(","))
        given = round_trips_ms(round_trips)
        for name in (clients or names[0], *(name for pair in given for name in sorted(pair))):
            if name not in names:
                raise unknown_name("zone", name, names)
        usual = given.get(frozenset(), USUAL_ROUND_TRIP_MS)
        trips = {f"{a}-{b}": given.get(frozenset((a, b)), usual) for a, b in combinations(names, 2)}
        return Zones(names, clients or names[0], trips)

    def round_trip_ms(self, a: str, b: str) -> int:
        """Return the round trip between two zones."""
        return self.round_trips_ms.get(f"{a}-{b}", 0) or self.round_trips_ms.get(f"{b}-{a}", 0)

    def one_way_ms(self, source: str, target: str) -> int:
        """Return half of the round trip. If that is odd, one direction takes a millisecond longer."""
        half, remainder = divmod(self.round_trip_ms(source, target), 2)
        return half + remainder if source < target else half

    def place(self, nodes: Iterable[Node]) -> tuple[Node, ...]:
        """Assign the nodes of each role to the zones in turn; return the nodes with their zones.

        Raises:
            UsageError: a zone would have no store.
        """
        seen: Counter[str] = Counter()
        placed = []
        for node in nodes:
            placed.append(replace(node, zone=self.names[seen[node.role] % len(self.names)]))
            seen[node.role] += 1
        if seen["tikv"] < (least := max(3, len(self.names))):
            raise UsageError(f"{len(self.names)} zones need at least {least} stores, not {seen['tikv']}")
        return tuple(placed)
