"""Puts a real cluster into zones: labels and placement rules in PD, and measured round trips between the nodes."""

import contextlib
from collections import Counter
from collections.abc import Sequence
from functools import partial
from itertools import combinations
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api import CLIENTS, QUEUED_DELAY, Node, OnStep
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.linux.delays import Delays
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.pd.api import PdError, until_pd
from quorumquake.cluster.tikv.pd.placement import Placed, find_replicas, is_spread, keep_apart, remove_rules
from quorumquake.harness.core.errors import EnvironmentFailure

SPREAD_S: Final = 120.0  # for PD to move the replicas into their zones
_MEASUREMENTS: Final = 5  # on a busy machine, all attempts of one may be too late


class ZonedCluster:
    """The zones of a cluster.

    Raises:
        UsageError: it has too few stores.
        EnvironmentFailure: this machine cannot delay packets.
    """

    def __init__(self, cluster: TikvCluster, delays: Delays, zones: Zones) -> None:
        self._cluster = cluster
        self._delays = delays
        self.zones = zones
        self._zone_of = {node.name: node.zone for node in zones.place(cluster.nodes)}
        self._has_rules = False
        if not (queues := cluster.capabilities()[QUEUED_DELAY]).available:
            raise EnvironmentFailure(f"--zones is not available here: {queues.reason}")

    def locate(self, nodes: Sequence[Node]) -> tuple[Node, ...]:
        """Return the nodes with their zones."""
        return tuple(replace(node, zone=self._zone_of.get(node.name, "")) for node in nodes)

    async def begin(self, on_step: OnStep) -> dict[str, Any]:
        """Put a cluster that serves into its zones; return facts for the report. Raises EnvironmentFailure."""
        arrangement = self._cluster.arrangement
        if not arrangement or not arrangement.rules:  # else the stores have their zones, and the user's rules decide
            on_step("spreading the replicas over the zones")
            await self._spread()
        on_step("measuring the round trips between the zones")
        return {"zones": dict(self._zone_of), "round_trips_ms": await self._separate()}

    async def _spread(self) -> None:
        """Label the stores, and wait until PD has the replicas of each region in different zones.

        Raises:
            EnvironmentFailure: it does not get there.
        """
        api = self._cluster.api
        names = self.zones.names

        async def label() -> int:
            stores = await api.stores()
            for store in stores:
                if zone := self._zone_of.get(self._cluster.servers.name_at(store.address)):
                    await api.set_zone(store.id, zone)
            self._has_rules = True
            replicas = min(await api.replicas(), len(stores))
            await keep_apart(api, names, replicas)
            return replicas

        replicas = await until_pd(label, bool, SPREAD_S) or 0

        def is_done(regions: Sequence[Placed]) -> bool:
            shares = (Counter(region.zones).values() for region in regions)
            is_even = all(sum(each) == replicas and max(each) - min(each) <= 1 for each in shares)
            return is_even and is_spread(regions, min(len(names), replicas))

        regions = replicas and await until_pd(partial(find_replicas, api), is_done, SPREAD_S)
        if not regions or not is_done(regions):
            raise EnvironmentFailure(f"PD did not spread the replicas over the zones within {SPREAD_S:g} s")

    async def _separate(self) -> dict[str, float]:
        """Delay the packets between zones. Return the measured round trips in ms, as ``kv1>kv2`` or ``clients>kv1``.

        Raises:
            EnvironmentFailure: a link is faster than it should be, or does not answer.
        """
        await self._delays.place(self.zones, self._zone_of)
        last_store = {node.zone: node.name for node in self.locate(self._cluster.nodes) if node.role == "tikv"}
        links = [*((CLIENTS, node) for node in self._zone_of), *combinations(last_store.values(), 2)]
        problem = ""
        for _ in range(_MEASUREMENTS):
            evidence = await self._delays.measure(links)
            silent = evidence.measured.get("silent")
            if evidence.verified and not silent:
                return {link: found["round_trip_ms"] for link, found in evidence.measured.items()}
            problem = f"there is no answer on {', '.join(silent)}" if silent else "a round trip is too short"
        raise EnvironmentFailure(f"the zones are not as far apart as planned: {problem}")

    async def admit(self, node: str) -> None:
        """Put a store that has joined into the zone of its label. Raises PdError and EnvironmentFailure."""
        zones = {store.address: store.zone for store in await self._cluster.api.stores()}
        self._zone_of[node] = zones.get(self._cluster.servers[node].host_port, "")
        await self._delays.place(self.zones, self._zone_of)

    async def end(self) -> None:
        """Restore PD's default placement rule, and remove the packet delays between zones.

        The zone labels stay, because alone they have no effect. Raises like ``Delays.end``.
        """
        if self._has_rules:
            with contextlib.suppress(PdError):
                await remove_rules(self._cluster.api)
        await self._delays.end()
