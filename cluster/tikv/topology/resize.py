"""Makes a deployment small enough for one machine, and lets the options of the command line change it.

Each step leaves a deployment that fits as it is. So a stored one gives the same cluster again, and the same notes.

Of too many stores, it keeps those whose labels lie farthest apart.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.tikv.pd.locations import distance, domain_of, location_of
from quorumquake.cluster.tikv.settings.machine_share import Machine, Share, shrunk
from quorumquake.cluster.tikv.settings.values import as_lines, each_setting, laid_over, table_with, value_at
from quorumquake.cluster.tikv.setup.layout import MAX_REPLICAS
from quorumquake.cluster.tikv.setup.placement_rules import require_satisfiable, stores_for
from quorumquake.cluster.tikv.setup.store_labels import labels_beside, location_keys
from quorumquake.cluster.tikv.topology.sites import WantedSites
from quorumquake.harness.config.deployment import Deployment, Server
from quorumquake.harness.config.docker_options import MOST_MEMBERS
from quorumquake.harness.config.image_names import TAG
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.config.placement import PlacementRules, Rule
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count, printable


class Resized(NamedTuple):
    """A deployment with the servers of a run, and the options that agree with it."""

    deployment: Deployment
    options: dict[str, Any]


def resize(
    deployment: Deployment,
    chosen: Mapping[str, Any],
    pd_config: dict[str, Any],
    machine: Machine,
    sites: WantedSites | None = None,
) -> Resized:
    """Fit a deployment to the ``chosen`` options, the settings of ``--pd-config``, a machine, and any ``sites``.

    Raises:
        UsageError: neither the file nor the options name a version, or the file has a wrong value.
    """
    deployment = _with_version(deployment, chosen.get("version"))
    deployment = _without_reserved_stores(deployment)
    if chosen.get("zones"):
        deployment = _without_locations(deployment)
    placement = location_keys(laid_over(deployment.pd, pd_config))
    rules: PlacementRules | None = chosen.get("placement-rules")
    if sites and not sites.are_invented:
        deployment = _in_sites(deployment, sites, placement)
        chosen = {**chosen, "kv": chosen.get("kv") or len(deployment.stores)}
    elif rules and not sites and not chosen.get("kv"):
        deployment, stores = _for_rules(deployment, rules, placement, has_labels=not chosen.get("zones"))
        chosen = {**chosen, "kv": stores}
    voters = sites.voters if sites else rules.voters if rules else 0
    asked = chosen.get("replicas") or voters or value_at(pd_config, MAX_REPLICAS)
    deployment = _with_replicas(deployment, asked, voters, chosen.get("kv"))
    replicas = value_at(deployment.pd, MAX_REPLICAS)
    deployment = _with_stores(deployment, chosen, replicas, placement)
    deployment = _with_members(deployment, chosen.get("pd"))
    deployment = _on_machine(deployment, machine)
    sizes = {"pd": len(deployment.members), "kv": len(deployment.stores), "replicas": replicas}
    return Resized(deployment, {"version": deployment.version, **sizes})


def _changed(deployment: Deployment, why: str, what: str, **fields: Any) -> Deployment:
    note = f"changed in {deployment.file}, because {why}: {what}"
    return replace(deployment, notes=[*deployment.notes, note], **fields)


def _with_version(deployment: Deployment, asked: str | None) -> Deployment:
    own = deployment.version
    if not asked and not TAG.fullmatch(own):
        problem = f"has the version {printable(own)!r}, which is no tag" if own else "names no version"
        raise UsageError(f"{deployment.file} {problem}: give the release to test with --version")
    if asked and own and asked != own:
        what = f"{asked} instead of {printable(own)}"
        return _changed(deployment, "--version wins", what, version=asked, tidb_version="")
    return replace(deployment, version=asked or own)


def _without_reserved_stores(deployment: Deployment) -> Deployment:
    """Leave out the stores that PD uses only for placement rules that name their label."""
    stores = [
        each
        for each in deployment.stores
        if not any(name.startswith("$") or name in ("engine", "exclusive") for name in each.labels)
    ]
    if not stores:
        raise UsageError(f"{deployment.file}: each store has a label that reserves it for placement rules")
    if not (reserved := len(deployment.stores) - len(stores)):
        return deployment
    why = "a label such as $mode reserves a store for placement rules"
    return _changed(deployment, why, f"{count(reserved, 'store')} left out", stores=stores)


def _without_locations(deployment: Deployment) -> Deployment:
    replication = dict(value_at(deployment.pd, "replication", {}))
    removed = [replication.pop(key, None) for key in ("location-labels", "isolation-level", "strictly-match-label")]
    if not any(removed) and not any(each.labels for each in deployment.stores):
        return deployment
    stores = [replace(each, labels={}) for each in deployment.stores]
    fields = {"pd": deployment.pd | {"replication": replication}, "stores": stores, "open_labels": None}
    return _changed(deployment, "--zones wins", "its labels and PD's settings for them are unset", **fields)


def _in_sites(deployment: Deployment, sites: WantedSites, placement: tuple[list[str], str]) -> Deployment:
    """Keep only the stores that the sites need, those of the first site first."""
    stores = [store for own, most in sites.candidates(deployment) for store in _farthest_apart(own, most, *placement)]
    if len(stores) == len(deployment.stores):
        return replace(deployment, stores=stores)
    return _with_other_stores(deployment, "each replica needs only one store", stores)


def _for_rules(
    deployment: Deployment, given: PlacementRules, placement: tuple[list[str], str], *, has_labels: bool
) -> tuple[Deployment, int]:
    """Keep a store for each replica of the rules, and a spare one. Also return the number of stores of the run."""
    own = deployment.stores
    wanted = max(given.replicas, min(len(own), given.replicas + 1))
    if wanted >= len(own) or not has_labels or deployment.open_labels is not None:  # the harness invents the labels
        return deployment, wanted
    with UsageError.at(given):
        require_satisfiable(given.rules, [store.labels for store in own], are_of_topology=True)

    def candidates(rule: Rule) -> list[int]:
        admitted = [store for store in own if rule.admits(store.labels)]
        apart = (rule.location_labels, rule.isolation_level) if rule.location_labels else placement
        best = [store for most in (rule.count, wanted) for store in _farthest_apart(admitted, most, *apart)]
        return [id(store) for store in best]

    needed = stores_for(given.rules, candidates) or []
    spare = next(id(store) for store in (*_farthest_apart(own, wanted, *placement), *own) if id(store) not in needed)
    stores = [store for store in own if id(store) in (*needed, spare)]
    return _with_other_stores(deployment, f"{given} needs {given.replicas} stores, and one is spare", stores), wanted


def _with_replicas(deployment: Deployment, asked: Any, voters: int, asked_stores: int | None) -> Deployment:
    """Set ``max-replicas``. The ``voters`` of sites or of rules, if any, count instead of the file's value."""
    own = value_at(deployment.pd, MAX_REPLICAS) or None
    possible = min(USUAL_REPLICAS, asked_stores or len(deployment.stores))
    replicas = SERVERS["replicas"].type.read(asked or own or possible, f"{deployment.file}: max-replicas")
    fields = {"pd": laid_over(deployment.pd, table_with(MAX_REPLICAS, replicas))}
    if replicas == (own or USUAL_REPLICAS):
        return replace(deployment, **fields)
    why = "an option wins" if asked else "each replica needs a store"
    if replicas == voters:
        why = f"the placement rules have {count(voters, 'voter')}"
    return _changed(deployment, why, f"max-replicas = {replicas} instead of {own or USUAL_REPLICAS}", **fields)


def _with_stores(
    deployment: Deployment, chosen: Mapping[str, Any], replicas: int, placement: tuple[list[str], str]
) -> Deployment:
    own = deployment.stores
    if wanted := chosen.get("kv"):
        why = "--kv wins"
    elif len(own) > replicas:
        wanted, why = replicas + 1, f"{count(replicas, 'replica')} and a spare store keep its placement"
    elif len(own) < replicas:
        raise UsageError(f"max-replicas = {replicas} of {deployment.file} needs as many stores: add --kv {replicas}")
    else:
        wanted, why = replicas + bool(chosen.get("deep")), "--deep needs a spare store"
    if wanted == len(own):
        return deployment
    stores = _farthest_apart(own, wanted, *placement)
    for number in range(len(own), wanted):
        model = own[number % len(own)]
        stores.append(Server(labels_beside(model.labels, placement[0], f"kv{number + 1}")))
    return _with_other_stores(deployment, why, stores)


def _with_other_stores(deployment: Deployment, why: str, stores: list[Server]) -> Deployment:
    own = deployment.stores
    what = f"{count(len(stores), 'store')} instead of {len(own):,}"
    kept = {line for each in stores for line in _lines(each)}
    if lost := [line for line in dict.fromkeys(line for each in own for line in _lines(each)) if line not in kept]:
        what += f", and none with {', '.join(lost)}"
    return _changed(deployment, why, what, stores=stores)


def _lines(server: Server) -> list[str]:
    return as_lines(dict(each_setting(server.settings)))


def _farthest_apart(stores: list[Server], wanted: int, keys: list[str], level: str) -> list[Server]:
    """Choose stores as PD chooses them for replicas. Among equally good ones, prefer one with other settings."""
    locations = [location_of(each.labels, keys) for each in stores]
    chosen: list[int] = []

    def merit(index: int) -> tuple[bool, int, bool]:
        taken = [locations[each] for each in chosen]
        domains = [domain_of(each, keys, level) for each in (locations[index], *taken)] if level else [()]
        has_new_settings = all(stores[index].settings != stores[each].settings for each in chosen)
        return domains[0] not in domains[1:], distance(locations[index], taken), has_new_settings

    while len(chosen) < min(wanted, len(stores)):
        chosen.append(max((index for index in range(len(stores)) if index not in chosen), key=merit))
    return [stores[index] for index in sorted(chosen)]


def _with_members(deployment: Deployment, asked: int | None) -> Deployment:
    own = deployment.members
    wanted = asked or min(len(own), MOST_MEMBERS)
    if wanted == len(own):
        return deployment
    why = "--pd wins" if asked else f"a run has at most {MOST_MEMBERS} members of PD"
    members = [*own, *[Server()] * wanted][:wanted]
    return _changed(deployment, why, f"{count(wanted, 'member')} of PD instead of {len(own):,}", members=members)


def _on_machine(deployment: Deployment, machine: Machine) -> Deployment:
    share = Share.of(machine, len(deployment.stores))
    why = "the stores share this machine"
    if deployment.store_memory and (limited := share.within(deployment.store_memory)) != share:
        share, why = limited, f"{why}, and the file limits their memory"
    tikv, changes = shrunk(deployment.tikv, share, is_whole=True)
    stores = []
    for number, store in enumerate(deployment.stores, start=1):
        settings, own = shrunk(store.settings, share, is_whole=False)
        stores.append(replace(store, settings=settings))
        changes += [f"{change} in kv{number}" for change in own]
    if not changes:
        return deployment
    return _changed(deployment, why, ", ".join(changes), tikv=tikv, stores=stores)
