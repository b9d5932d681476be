"""Finds the two sites of DR Auto-Sync in the user's files, or invents them."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from quorumquake.cluster.tikv.settings import auto_sync
from quorumquake.cluster.tikv.settings.types import require_types
from quorumquake.cluster.tikv.settings.values import Table, table_with
from quorumquake.harness.config.deployment import Deployment, Labels, Server, Sites
from quorumquake.harness.config.docker_options import MOST_REPLICAS
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.records.drill.disasters import DISASTERS, disaster_among

# --two-sites takes these where the files say nothing.
_USUAL: Final = {"label-key": "site", "primary": "east", "dr": "west", "primary-replicas": 2, "dr-replicas": 1}
_OF_SITES: Final = (("primary", "primary-replicas"), ("dr", "dr-replicas"))
_SHORT_WAIT: Final = frozendict({"wait-store-timeout": "10s"})  # of --short-timers


class WantedSites(NamedTuple):
    """The sites that a run will have, before its stores are chosen.

    Attributes:
        settings: as in ``Sites``.
        are_invented: whether the harness assigns the stores to the sites, because no file does.
    """

    settings: dict[str, Any]
    are_invented: bool

    @property
    def voters(self) -> int:
        """The voters of a region in both sites."""
        return auto_sync.voters_of(self.settings)

    def candidates(self, deployment: Deployment) -> list[tuple[list[Server], int]]:
        """Return the stores of each site, and the most that a run needs: one for each voter, and one for learners.

        Raises:
            UsageError: a site has too few stores.
        """
        settings, found = self.settings, []
        for (site, replicas), spare in zip(_OF_SITES, (0, 1), strict=True):
            own = [store for store in deployment.stores if store.labels.get(settings["label-key"]) == settings[site]]
            if len(own) < settings[replicas]:
                label = printable(f"{settings['label-key']}={settings[site]}")
                has = f"has {count(len(own), 'store')} with the label {label}"
                raise UsageError(f"{deployment.file} {has}, but {replicas} is {settings[replicas]}")
            found.append((own, settings[replicas] + spare))
        return found

    def assign(self, labels: Labels | None, stores: int) -> Labels:
        """Return the labels of the stores with their sites. Invented sites leave the other labels as they are."""
        labels = labels or Labels({f"kv{number}": {} for number in range(1, stores + 1)})
        if not self.are_invented:
            return labels
        settings = self.settings
        with_sites = {
            name: own | {settings["label-key"]: settings["primary" if number < settings["primary-replicas"] else "dr"]}
            for number, (name, own) in enumerate(labels.stores.items())
        }
        return replace(labels, stores=with_sites, are_invented=True)


def wanted_sites(chosen: Mapping[str, Any], pd_config: Table) -> WantedSites | None:
    """Return the sites that the options and their files ask for; None without any. ``--topology`` must have been read.

    Raises:
        UsageError: a disaster lacks DR Auto-Sync, one of its settings is wrong, or an option contradicts it.
    """
    topology: Deployment | None = chosen.get("topology") or None
    files = " and ".join(str(file) for file in (topology, chosen.get("pd-config")) if file)
    may_invent = bool(chosen.get("two-sites"))
    if not may_invent and not auto_sync.has_mode(topology, pd_config):
        if not (asked := disaster_among(chosen.get("drill"))) or not asked.needs_sites:
            return None
        others = ",".join(name for name, disaster in DISASTERS.items() if not disaster.needs_sites)
        raise UsageError(
            f"the loss of a site needs PD's replication-mode dr-auto-sync in {files or '--topology or --pd-config'}: "
            f"set it, add --two-sites, or choose the other disasters with --only {others}"
        )
    settings = (_USUAL if may_invent else {}) | auto_sync.settings_in(topology, pd_config)
    with UsageError.at(files or "--set"):
        _require_settings(settings)
    voters = auto_sync.voters_of(settings)
    allowed = {"zones": (), "replicas": (voters,), "kv": (voters, voters + 1)}
    if wrong := [f"--{name}" for name, values in allowed.items() if chosen.get(name) and chosen[name] not in values]:
        off = "" if may_invent else f", or turn it off with --set pd.{auto_sync.MODE}=majority"
        raise UsageError(
            f"DR Auto-Sync decides where the stores and the {voters} voters are: omit {listed(wrong)}{off}"
        )
    is_labelled = topology is not None and topology.open_labels is None
    if topology is not None and may_invent:
        is_labelled = any(settings["label-key"] in store.labels for store in topology.stores)
    return WantedSites(settings | (_SHORT_WAIT if chosen.get("short-timers") else {}), not is_labelled)


def _require_settings(settings: Mapping[str, Any]) -> None:
    require_types("pd", table_with(auto_sync.TABLE, settings))
    for name, usual in _USUAL.items():
        if type(settings.get(name)) is not type(usual) or not settings[name]:
            raise UsageError(f"{auto_sync.TABLE}.{name} needs a value such as {toml_value(usual)}")
    if settings["primary"] == settings["dr"]:
        raise UsageError("primary and dr of dr-auto-sync must name different sites")
    if not settings["primary-replicas"] > settings["dr-replicas"] > 0:
        raise UsageError("primary-replicas must exceed dr-replicas, or the first site cannot go on alone")
    if auto_sync.voters_of(settings) > MOST_REPLICAS:
        raise UsageError(f"primary-replicas and dr-replicas together must be at most {MOST_REPLICAS}")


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
        raise UsageError("DR Auto-Sync decides the number of stores: omit --kv")
    if len(first) - in_first < majority or len(second) == in_second or len(first + second) < len(site_of):
        raise UsageError("DR Auto-Sync needs most members of PD in its first site, and the others in its second one")
    return Sites(settings, first, second)


def with_sites_as_zones(labels: Labels, sites: Sites) -> Labels:
    """Return the labels with a zone for each site, so that faults can name its stores and its members of PD."""
    zones = {
        node: sites.settings[site].lower()
        for site, nodes in (("primary", sites.first), ("dr", sites.second))
        for node in nodes
    }
    return replace(labels, zone_key=sites.settings["label-key"], zones=zones)
