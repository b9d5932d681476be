"""A cluster whose stores have labels: its zones, and the wait until PD has spread the replicas by them."""

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.cluster.api import Node, OnStep
from quorumquake.cluster.tikv.pd.api import PdApi, PdRegion, StoreInfo, until_pd
from quorumquake.harness.config.deployment import Labels
from quorumquake.harness.config.docker_options import DockerOptions

_SPREAD_S: Final = 60.0


def in_zones_of(labels: Labels | None, nodes: Sequence[Node]) -> tuple[Node, ...]:
    """Return the nodes with their labels, and with the zones that these give them."""
    return tuple(_labelled(node, labels) if labels else node for node in nodes)


def _labelled(node: Node, labels: Labels) -> Node:
    zone = labels.zones.get(node.name, "")
    own = ({labels.zone_key: zone} if zone else {}) | (labels.members | labels.stores).get(node.name, {})
    return Node(node.name, node.role, zone, tuple(own.items()))


async def wait_for_spread(api: PdApi, options: DockerOptions, on_step: OnStep) -> dict[str, Any]:
    """Wait until no move would put the replicas of a region farther apart; return facts for the report.

    PD places the first replicas before all stores are up, and moves them later. The user's settings may forbid that,
    so the run begins in any case. ``replicas_in_zones`` counts the regions by what PD shows, such as ``2, 2, 1``.
    ``crowded_zones`` counts for each zone the regions that still await a move, and would lose their majority with it.
    """
    labels = options.labels
    if not labels or not api.location_keys or options.has_rules:
        return {}
    on_step("waiting for PD to spread the replicas by their labels")

    async def ask() -> tuple[list[StoreInfo], list[PdRegion], int]:
        return await api.stores(), await api.regions(), await api.replicas()

    found = await until_pd(ask, lambda now: all(_is_spread(region, now[0], now[2]) for region in now[1]), _SPREAD_S)
    if found is None or not labels.zone_key:
        return {}
    stores, regions, wanted = found
    level = labels.keys.index(labels.zone_key)
    shares: Counter[str] = Counter()
    crowded: Counter[str] = Counter()
    for region in regions:
        share = Counter(store.location[level] for store in region.on(stores)).most_common()
        shares[", ".join(str(times) for _, times in share)] += 1
        if not _is_spread(region, stores, wanted):
            voters = Counter(store.location[level] for store in region.on(stores) if store.id in region.voters)
            crowded.update(zone for zone, times in voters.items() if 2 * times >= voters.total())
    return {"replicas_in_zones": dict(shares), **({"crowded_zones": dict(crowded)} if crowded else {})}


def _is_spread(region: PdRegion, stores: Sequence[StoreInfo], wanted: int) -> bool:
    """Return whether a region has its final places. In the middle of a move it has a learner, or a voter too many."""
    replicas = region.on(stores)
    gains = (store.gain(source, replicas) for source in replicas for store in stores if store not in replicas)
    return len(region.voters) == len(region.stores) <= wanted and max(gains, default=0) <= 0
