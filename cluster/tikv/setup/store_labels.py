"""Chooses the labels of the stores in a new cluster, and refuses those with which PD could not place the replicas."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.tikv.pd.locations import domain_of, location_of
from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.harness.config.deployment import Labels, Server
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count, listed, printable

ZONE: Final = "zone"  # the label that --zones sets
_NAME: Final = re.compile(r"\$?[A-Za-z0-9](?:[-\w./]*[A-Za-z0-9])?", re.ASCII)
_VALUE: Final = re.compile(r"[-\w./]*", re.ASCII)


def location_keys(pd: Table) -> tuple[list[str], str]:
    """Return ``location-labels`` and ``isolation-level`` in PD's settings. Raise a UsageError if PD refuses them."""
    keys = value_at(pd, "replication.location-labels", [])
    if not isinstance(keys, list) or not all(isinstance(key, str) and _NAME.fullmatch(key) for key in keys):
        raise UsageError(f'location-labels must be a list of names such as ["zone", "host"], not {printable(keys)}')
    level = value_at(pd, "replication.isolation-level", "")
    if level not in ("", *keys):
        raise UsageError(f"isolation-level is {printable(level)}, which is not among the location-labels")
    return keys, level


def own_labels(keys: Sequence[str], stores: int, zones: Sequence[str] = ()) -> list[dict[str, str]]:
    """Return labels that put each store into a place of its own, apart from the ``zones`` of ``--zones``."""
    labels = [{key: _invented(key, number) for key in keys} for number in range(stores)]
    return [store | {ZONE: zones[number % len(zones)]} for number, store in enumerate(labels)] if zones else labels


def usual_labels(keys: Sequence[str], level: str, stores: int, replicas: int) -> list[dict[str, str]]:
    """Invent the labels of each store: a host of its own, and one of three zones in turn.

    If the isolation ``level`` is above the host and there are more than three replicas, each replica gets a zone.
    """
    hosts = [key for key in keys if "host" in key.lower() or (len(keys) > 1 and key == keys[-1])]
    zones = USUAL_REPLICAS if level in ("", *hosts) else max(USUAL_REPLICAS, replicas)
    return [{key: _invented(key, store if key in hosts else store % zones) for key in keys} for store in range(stores)]


def _invented(key: str, number: int) -> str:
    return f"{key.lstrip('$').rpartition('/')[2]}-{number + 1}"


def labels_beside(other: Mapping[str, str], keys: Sequence[str], node: str) -> dict[str, str]:
    """Return the labels of ``node``, a store that joins later: a copy of ``other``, the labels of an existing store.

    The last location label, such as ``host``, gets the node's name as its value, unless that label is the zone.
    """
    has_own_place = keys and other.get(keys[-1]) and keys[-1] != ZONE
    return {**other, **({keys[-1]: node} if has_own_place else {})}


def require_placement(labels: Labels, pd: Table, replicas: int) -> None:
    """Raise a UsageError if PD with these settings would refuse a store, or could not place all replicas."""
    is_strict = value_at(pd, "replication.strictly-match-label") is True
    for store, own in labels.stores.items():
        if wrong := [name for name, value in own.items() if not (_NAME.fullmatch(name) and _VALUE.fullmatch(value))]:
            label = printable(f"{wrong[0]}={own[wrong[0]]}")
            raise UsageError(f"TiKV refuses the label {label}: it may have only letters, digits and -_./")
        if is_strict and (missing := [key for key in labels.keys if not own.get(key)]):
            raise UsageError(f"with strictly-match-label, PD refuses {store}, which lacks the label {missing[0]}")
        if is_strict and (others := [name for name in own if name not in labels.keys]):
            raise UsageError(f"with strictly-match-label, PD refuses the label {others[0]}: add it to location-labels")
    if labels.level and (places := len(_domains(labels))) < replicas:
        lower = labels.keys[labels.keys.index(labels.level) + 1 :]
        raise UsageError(
            f'isolation-level = "{labels.level}" allows one replica in each {labels.level}, and the stores are in only '
            f"{places}, so PD cannot place {replicas} replicas: choose "
            + (f'a lower level, such as "{lower[-1]}", or ' if lower else "")
            + f"--replicas {places}"
        )


def _domains(labels: Labels) -> Counter[tuple[str, ...]]:
    """Count the stores in each place at the isolation level."""
    return Counter(
        domain_of(location_of(own, labels.keys), labels.keys, labels.level) for own in labels.stores.values()
    )


def why_not_replaced(labels: Labels | None, replicas: int) -> str:
    """Return why the labels would keep PD from replacing the replicas of some store; empty if they would not."""
    if not labels or not labels.level or len(domains := _domains(labels)) > replicas or min(domains.values()) > 1:
        return ""
    return f'with isolation-level = "{labels.level}", PD cannot replace a store that is alone in its {labels.level}'


def zones_of(
    stores: Mapping[str, Mapping[str, str]], members: Mapping[str, Server], keys: Sequence[str]
) -> tuple[str, dict[str, str]]:
    """Return the largest location label in which the stores differ, and the value of each node; nothing without one.

    A member of PD without a value joins the zone with the fewest members.
    """
    key = next((key for key in keys if len({own[key].lower() for own in stores.values() if own.get(key)}) > 1), "")
    if not key:
        return "", {}
    of_stores = {name: own[key].lower() for name, own in stores.items() if own.get(key)}
    of_members = {name: member.labels[key].lower() for name, member in members.items() if member.labels.get(key)}
    for name in members:
        of_members.setdefault(name, min(of_stores.values(), key=list(of_members.values()).count))
    return key, {name: of_members[name] for name in members} | of_stores


def describe_labels(labels: Labels) -> list[str]:
    """Return lines for the user on the labels of the stores, and on the zones."""
    lines = []
    if any(labels.stores.values()):
        title = "invented labels, because PD's settings need them:" if labels.are_invented else "labels of the stores:"
        pairs = {name: ", ".join(map("=".join, own.items())) or "none" for name, own in labels.stores.items()}
        lines.append("\n".join([title, *(f"  {name}: {labels}" for name, labels in pairs.items())]))
    if zones := list(dict.fromkeys(labels.zones.values())):
        nodes = {zone: listed([node for node, its in labels.zones.items() if its == zone]) for zone in sorted(zones)}
        title = f"the label {labels.zone_key} gives zone-loss {count(len(zones), 'zone')}:"
        lines.append("\n".join([title, *(f"  {zone}: {names}" for zone, names in nodes.items())]))
    return lines
