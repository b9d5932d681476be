"""Puts a new cluster into the two sites of DR Auto-Sync: PD's leader, and the placement rules."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from quorumquake.cluster.tikv.pd.api import PdApi, PdRegion, until_pd
from quorumquake.harness.config.deployment import Sites
from quorumquake.harness.core.errors import EnvironmentFailure

_PLACE_S: Final = 120.0
_LEAD_S: Final = 60.0

Rule = dict[str, Any]


def stores_among(nodes: Sequence[str]) -> list[str]:
    """Return the stores among the nodes of a new cluster."""
    return [node for node in nodes if node.startswith("kv")]


def members_among(nodes: Sequence[str]) -> list[str]:
    """Return the members of PD among the nodes of a new cluster."""
    return [node for node in nodes if node.startswith("pd")]


def rules_of(sites: Sites) -> list[Rule]:
    """Return the placement rules of PingCAP's guide: voters in the first site, followers and learners in the second."""
    settings = sites.settings
    counts = (
        ("primary", "voter", settings["primary-replicas"]),
        ("dr", "follower", settings["dr-replicas"]),
        ("dr", "learner", len(stores_among(sites.second)) - settings["dr-replicas"]),
    )
    return [_rule(sites, site, role, number) for site, role, number in counts if number]


def rules_of_survivors(sites: Sites) -> list[Rule]:
    """Return the rules after the loss of the first site: each store of the second one has voters."""
    return [_rule(sites, "dr", "voter", len(stores_among(sites.second)))]


def _rule(sites: Sites, site: str, role: str, number: int) -> Rule:
    name = sites.settings[site]
    constraint = {"key": sites.settings["label-key"], "op": "in", "values": [name]}
    return {"group_id": "pd", "id": f"{name}-{role}", "role": role, "count": number, "label_constraints": [constraint]}


async def lead_in_first_site(api: PdApi, sites: Sites) -> None:
    """Let a member in the first site lead PD. Do this early: a new leader changes no state for a minute.

    Raises:
        EnvironmentFailure: none takes over.
    """

    async def leads() -> bool:
        leader = await api.leader()
        if leader in sites.second:
            await api.transfer_pd_leader(members_among(sites.first)[0])
        return leader in sites.first

    if not await until_pd(leads, bool, _LEAD_S):
        raise EnvironmentFailure(f"no member of PD in the first site became the leader within {_LEAD_S:g} s")


async def place_in_sites(api: PdApi, sites: Sites, name_at: Callable[[str], str]) -> set[int]:
    """Set the rules, and wait until all regions keep them. Return the ids of the stores that may lead.

    Raises:
        EnvironmentFailure: PD does not get there.
    """

    async def set_rules() -> dict[int, str]:
        await api.replace_rules(rules_of(sites))
        return {store.id: name_at(store.address) for store in await api.stores()}

    names = await until_pd(set_rules, bool, _PLACE_S) or {}
    first = {store for store, name in names.items() if name in sites.first}
    voters = len(first) + sites.settings["dr-replicas"]

    def fits(region: PdRegion) -> bool:
        is_whole = region.healthy and set(region.stores) == names.keys() and len(region.voters) == voters
        return is_whole and first <= set(region.voters) and region.leader in first

    regions = await until_pd(api.regions, lambda found: all(map(fits, found)), _PLACE_S)
    if not regions or not all(map(fits, regions)):
        raise EnvironmentFailure(f"PD did not place the replicas in the two sites within {_PLACE_S:g} s")
    return first
