"""Applies the user's priorities and placement rules to a new cluster: who leads PD, and where the replicas are."""

from collections.abc import Callable, Mapping
from typing import Final

from quorumquake.cluster.tikv.pd.api import PdApi, PdRegion, until_pd
from quorumquake.cluster.tikv.pd.two_sites import as_json, members_among
from quorumquake.cluster.tikv.setup.placement_rules import (
    labels_of_stores,
    preferred_members,
    rules_in_force,
    stores_for,
)
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.placement import Rule
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import either

_PLACE_S: Final = 120.0
_LEAD_S: Final = 60.0


class Arrangement:
    """The sites, placement rules and priorities in the options of a cluster. The methods raise EnvironmentFailure."""

    def __init__(self, options: DockerOptions, api: PdApi, name_at: Callable[[str], str]) -> None:
        self._options = options
        self._api = api
        self._name_at = name_at
        self.rules = rules_in_force(options)

    async def choose_pd_leader(self) -> None:
        """Set the priorities, and let a member with the highest one lead, or else one in the first site.

        Do this early, because a new leader changes no state of DR Auto-Sync for a minute. PD itself would compare the
        priorities only once a minute.
        """
        api, options = self._api, self._options
        priorities = options.pd_priorities.by_member() if options.pd_priorities else {}
        wanted = preferred_members(options) or members_among(options.sites.first if options.sites else ())

        async def leads() -> bool:
            if priorities and await api.priorities() != priorities:
                for member, priority in priorities.items():
                    await api.set_priority(member, priority)
                return False
            if (leader := await api.leader()) and leader not in wanted:
                await api.transfer_pd_leader(wanted[0])
            return leader in wanted

        if wanted and not await until_pd(leads, bool, _LEAD_S):
            raise EnvironmentFailure(f"{either(wanted)} did not become PD's leader within {_LEAD_S:g} s")

    async def place_replicas(self) -> set[int]:
        """Set the rules, and wait until all regions keep them. Return the ids of the stores that may lead."""
        api, rules = self._api, self.rules
        if not rules:
            return set()
        by_name = labels_of_stores(self._options)

        async def set_rules() -> dict[int, dict[str, str]]:
            await api.replace_rules(as_json(rules))
            return {store.id: by_name.get(self._name_at(store.address), {}) for store in await api.stores()}

        labels = await until_pd(set_rules, bool, _PLACE_S)
        if not labels:
            raise EnvironmentFailure(f"PD did not accept the placement rules within {_PLACE_S:g} s")

        async def count_misplaced() -> int:
            return sum(not keeps_rules(region, rules, labels) for region in await api.regions())

        if await until_pd(count_misplaced, lambda regions: not regions, _PLACE_S) != 0:
            raise EnvironmentFailure(f"PD did not place the replicas by the placement rules within {_PLACE_S:g} s")
        leading = [rule for rule in rules if rule.role == "leader"] or [rule for rule in rules if rule.role == "voter"]
        return {store for store, own in labels.items() if any(rule.admits(own) for rule in leading)}


def keeps_rules(region: PdRegion, rules: list[Rule], labels: Mapping[int, Mapping[str, str]]) -> bool:
    """Return whether a region has exactly the replicas and roles of the rules. ``labels`` are by the stores' ids."""
    voters = set(region.voters)
    with_role = {
        "leader": {region.leader},
        "voter": voters,
        "follower": voters - {region.leader},
        "learner": set(region.stores) - voters,
    }
    placed = stores_for(
        rules, lambda rule: (store for store in sorted(with_role[rule.role]) if rule.admits(labels.get(store, {})))
    )
    return region.healthy and sorted(placed or ()) == sorted(region.stores)
