"""The nodes and the placement rules of the two sites of DR Auto-Sync."""

from collections.abc import Sequence
from typing import Any

import msgspec

from quorumquake.harness.config.deployment import Sites
from quorumquake.harness.config.placement import Constraint, Role, Rule


def stores_among(nodes: Sequence[str]) -> list[str]:
    """Return the stores among the nodes of a new cluster."""
    return [node for node in nodes if node.startswith("kv")]


def members_among(nodes: Sequence[str]) -> list[str]:
    """Return the members of PD among the nodes of a new cluster."""
    return [node for node in nodes if node.startswith("pd")]


def rules_of(sites: Sites) -> list[Rule]:
    """Return the placement rules of PingCAP's guide: voters in the first site, followers and learners in the second."""
    settings = sites.settings
    counts: tuple[tuple[str, Role, int], ...] = (
        ("primary", "voter", settings["primary-replicas"]),
        ("dr", "follower", settings["dr-replicas"]),
        ("dr", "learner", len(stores_among(sites.second)) - settings["dr-replicas"]),
    )
    return [_rule(sites, site, role, number) for site, role, number in counts if number]


def rules_of_survivors(sites: Sites) -> list[Rule]:
    """Return the rules after the loss of the first site: each store of the second one has voters."""
    return [_rule(sites, "dr", "voter", len(stores_among(sites.second)))]


def _rule(sites: Sites, site: str, role: Role, number: int) -> Rule:
    name = sites.settings[site]
    return Rule(f"{name}-{role}", role, number, [Constraint(sites.settings["label-key"], "in", [name])])


def as_json(rules: Sequence[Rule]) -> list[dict[str, Any]]:
    """Return rules as PD's API takes them, all in its own group."""
    return [msgspec.to_builtins(rule) | {"group_id": "pd"} for rule in rules]
