"""Placement rules of a real cluster, which spread the replicas of every region over the zones."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.tikv.pd.api import PdApi

ZONES: Final = 3
_GROUP: Final = "pd"  # the group of PD's default rule
_PREFIX: Final = "quorumquake-"


class Placed(msgspec.Struct, array_like=True):
    """Where PD sees the replicas of a region.

    Attributes:
        start: the first key, in hexadecimal.
        epoch: the epoch of the region; a higher one is newer.
        zones: the zone of each complete replica; empty for a store without one.
    """

    region: int
    start: str
    epoch: tuple[int, int]
    zones: list[str]


def _zone(number: int) -> str:
    return f"zone-{number % ZONES}"


async def spread_over_zones(api: PdApi) -> None:
    """Order PD to keep one replica of every region in each zone. Raises PdError.

    The stores get zones, unless all of them are in three zones already, as with ``--zones``.
    """
    stores = sorted(await api.stores(), key=lambda store: store.id)
    zones = sorted({store.zone for store in stores})
    if len(zones) != ZONES or "" in zones:
        zones = [_zone(number) for number in range(ZONES)]
        for number, store in enumerate(stores):
            await api.set_zone(store.id, _zone(number))
    zones.sort(key=[store.zone for store in stores].count, reverse=True)  # the first zones get the further replicas
    await keep_apart(api, zones, max(ZONES, min(await api.replicas(), len(stores))))


async def keep_apart(api: PdApi, zones: Sequence[str], replicas: int) -> None:
    """Order PD to spread this many replicas of every region over as many of these zones as possible. Raises PdError."""
    if len(zones) <= replicas:
        rules = [_rule(number, [zones[number % len(zones)]]) for number in range(replicas)]
    else:
        rules = [_rule(0, zones) | {"count": replicas, "location_labels": ["zone"], "isolation_level": "zone"}]
    numbers = range(len(rules), max(ZONES, replicas))  # of rules that a killed run may have left
    unused = [{"action": "del", "group_id": _GROUP, "id": f"{_PREFIX}{number}"} for number in numbers]
    await api.change_rules([*rules, *unused])


def _rule(number: int, zones: Sequence[str]) -> dict[str, Any]:
    return {
        "action": "add",
        "group_id": _GROUP,
        "id": f"{_PREFIX}{number}",
        "index": 1,
        "override": number == 0,  # of the default rule, which has the index 0
        "start_key": "",
        "end_key": "",
        "role": "voter",
        "count": 1,
        "label_constraints": [{"key": "zone", "op": "in", "values": list(zones)}],
    }


async def remove_rules(api: PdApi) -> None:
    """Return to PD's default rule. Raises PdError."""
    await api.change_rules([{"action": "del", "group_id": _GROUP, "id": _PREFIX, "delete_by_id_prefix": True}])


async def find_replicas(api: PdApi) -> list[Placed]:
    """Return each region with the zones of its voting replicas, in key order. Raises PdError."""
    zones = {store.id: store.zone for store in await api.stores()}
    return [
        Placed(region.id, region.start.hex(), region.epoch, sorted(zones.get(store, "") for store in region.voters))
        for region in await api.regions()
    ]


def is_spread(regions: Iterable[Placed], zones: int = ZONES) -> bool:
    """Return whether each region has replicas in this number of zones, and none elsewhere."""
    return all(len(set(region.zones)) == zones and "" not in region.zones for region in regions)


async def move_to_other_zone(api: PdApi) -> None:
    """Move a replica by hand to a store of another zone, as an operator could do by mistake. Raises PdError."""
    stores = [store for store in await api.stores() if store.state == "Up"]
    zones = {store.id: store.zone for store in stores}
    for region in await api.regions():
        for source in region.stores:
            for target in stores:
                if target.id not in region.stores and source != region.leader and target.zone != zones.get(source):
                    await api.transfer_peer(region.id, source, target.id)
                    return
