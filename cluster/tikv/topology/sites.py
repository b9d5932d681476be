"""Finds the two sites of DR Auto-Sync in a deployment, or invents them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.tikv.layout import MAX_REPLICAS
from quorumquake.cluster.tikv.settings import laid_over, table_with
from quorumquake.harness.config.deployment import Deployment, Labels, Server, Sites
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count, printable

UNTESTED_MODE: Final = "warning: the run does not test the replication-mode"  # begins a note of a deployment
# What --two-sites stands for.
USUAL_SETTINGS: Final = {"label-key": "site", "primary": "east", "dr": "west", "primary-replicas": 2, "dr-replicas": 1}
USUAL_SIZES: Final = {"kv": 4, "replicas": 3}
_OF_SITES: Final = (("primary", "primary-replicas"), ("dr", "dr-replicas"))


def only_sites(deployment: Deployment) -> Deployment:
    """Keep a store for each voter, and one for learners if the second site has more. Raises UsageError."""
    settings = deployment.auto_sync
    if settings is None:
        raise UsageError(f"{deployment.file} does not set PD's replication-mode to dr-auto-sync")
    _require_settings(settings, deployment.file)
    if deployment.open_labels is not None:
        raise UsageError(f"{deployment.file} does not say which store is in which site: use --two-sites instead")
    kept: list[Server] = []
    for (site, replicas), spare in zip(_OF_SITES, (0, 1), strict=True):
        own = [each for each in deployment.stores if each.labels.get(settings["label-key"]) == settings[site]]
        if len(own) < settings[replicas]:
            label = printable(f"{settings['label-key']}={settings[site]}")
            has = f"has {count(len(own), 'store')} with the label {label}"
            raise UsageError(f"{deployment.file} {has}, but {replicas} is {settings[replicas]}")
        kept += own[: settings[replicas] + spare]
    notes = [note for note in deployment.notes if not note.startswith(UNTESTED_MODE)]
    if len(kept) < len(deployment.stores):
        fewer = f"{count(len(kept), 'store')} instead of {len(deployment.stores):,}"
        notes.append(f"changed in {deployment.file}, because each replica needs only one store: {fewer}")
    voters = table_with(MAX_REPLICAS, settings["primary-replicas"] + settings["dr-replicas"])
    return replace(deployment, stores=kept, pd=laid_over(deployment.pd, voters), notes=notes)


def _require_settings(settings: Mapping[str, Any], file: str) -> None:
    for name, usual in USUAL_SETTINGS.items():
        if type(settings.get(name)) is not type(usual) or not settings[name]:
            raise UsageError(f"{file}: replication-mode.dr-auto-sync.{name} needs a value such as {usual}")
    if settings["primary"] == settings["dr"]:
        raise UsageError(f"{file}: primary and dr of dr-auto-sync must name different sites")
    if not settings["primary-replicas"] > settings["dr-replicas"] > 0:
        raise UsageError(f"{file}: primary-replicas must exceed dr-replicas, or the first site cannot go on alone")


def with_usual_sites(labels: Labels | None) -> Labels:
    """Return the labels of the stores of ``--two-sites``, in addition to those that they have."""
    labels = labels or Labels({f"kv{number}": {} for number in range(1, USUAL_SIZES["kv"] + 1)})
    key, first, second, in_first, _ = USUAL_SETTINGS.values()
    stores = {
        name: own | {str(key): str(first if number < int(in_first) else second)}
        for number, (name, own) in enumerate(labels.stores.items())
    }
    return replace(labels, stores=stores)


def sites_of(settings: dict[str, Any], labels: Labels, members: Sequence[Server]) -> Sites:
    """Return the nodes of each site. The last members of PD without a label go to the second one.

    Raises:
        UsageError: a site has too few or too many servers.
    """
    key = settings["label-key"]
    majority = len(members) // 2 + 1
    site_of = {
        f"pd{number}": each.labels.get(key, settings["primary" if number <= majority else "dr"])
        for number, each in enumerate(members, start=1)
    } | {name: own.get(key) for name, own in labels.stores.items()}
    first, second = (tuple(node for node in site_of if site_of[node] == settings[site]) for site, _ in _OF_SITES)
    in_first, in_second = (sum(node in labels.stores for node in nodes) for nodes in (first, second))
    if in_first != settings["primary-replicas"] or in_second - settings["dr-replicas"] not in (0, 1):
        raise UsageError("DR Auto-Sync decides the numbers of stores and replicas: omit --kv and --replicas")
    if len(first) - in_first < majority or len(second) == in_second or len(first + second) < len(site_of):
        raise UsageError("DR Auto-Sync needs most members of PD in its first site, and the others in its second one")
    return Sites(settings, first, second)
