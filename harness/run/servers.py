"""Completes the options of new servers from the user's files: a topology, and the settings of PD and TiKV."""

import dataclasses
import functools
from collections.abc import Mapping
from typing import Any

from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.tikv.settings.machine_share import Machine
from quorumquake.cluster.tikv.settings.types import require_types
from quorumquake.cluster.tikv.settings.values import laid_over, table_of, table_with, value_at
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.cluster.tikv.setup.given_settings import require_possible
from quorumquake.cluster.tikv.setup.layout import MAX_REPLICAS, plain_settings, replicas_of, store_layers
from quorumquake.cluster.tikv.setup.placement_rules import require_fitting
from quorumquake.cluster.tikv.setup.store import RunNeeds
from quorumquake.cluster.tikv.setup.store_labels import (
    location_keys,
    own_labels,
    require_placement,
    usual_labels,
    zones_of,
)
from quorumquake.cluster.tikv.topology.resize import resize
from quorumquake.cluster.tikv.topology.sites import WantedSites, sites_of, wanted_sites, with_sites_as_zones
from quorumquake.harness.config.deployment import Deployment, Labels, Server
from quorumquake.harness.config.docker_options import MOST_REPLICAS, OF_TIDB, DockerOptions
from quorumquake.harness.config.given_options import cluster_in, docker_options, read_settings, run_fields
from quorumquake.harness.config.image_names import TAG
from quorumquake.harness.config.server_settings import GLOBAL, joined_settings, settings_of_role
from quorumquake.harness.core.errors import UsageError
lazy from quorumquake.cluster.tikv.topology.reader import read_topology


def fields_of_run(typed: Mapping[str, Any], file: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of ``RunOptions``, like ``run_fields``, with what the files say of new servers.

    Raises:
        UsageError: a file is wrong, or the options do not fit together.
    """
    if not cluster_in({**file, **typed}).new_servers:
        return run_fields(typed, file)
    chosen, sites = _chosen(typed, file)
    fields = run_fields({**typed, **_options_of_topology(chosen, sites)}, _sizes(chosen, sites) | dict(file))
    return fields | {"docker": _completed(fields["docker"], fields["zones"], sites)}


def _chosen(typed: Mapping[str, Any], file: Mapping[str, Any]) -> tuple[dict[str, Any], WantedSites | None]:
    chosen = with_topology_read({**file, **with_topology_read(typed), **joined_settings(file, typed)})
    require_possible(chosen.get("set", ()))
    of_tidb = [f"--{name}" for name in OF_TIDB if name in typed]
    of_tidb += [
        f"--set {role}.{key}" for role in ("tidb", GLOBAL) for key in settings_of_role(typed.get("set", ()), role)
    ]
    if of_tidb and "tidb" not in chosen:
        raise UsageError(f"{of_tidb[0]} needs TiDB servers: add --tidb 1")
    return chosen, wanted_sites(chosen, _pd_config(chosen))


def _sizes(chosen: Mapping[str, Any], sites: WantedSites | None) -> dict[str, int]:
    """Return the defaults for the numbers of stores and replicas that sites or placement rules need."""
    if sites:
        return {"kv": sites.voters + 1, "replicas": sites.voters}
    rules = chosen.get("placement-rules")
    return {"kv": max(rules.replicas, USUAL_REPLICAS), "replicas": rules.voters} if rules else {}


def _pd_config(chosen: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of ``--pd-config``, with those of ``--set`` over them."""
    in_file = read_settings(chosen["pd-config"]) if chosen.get("pd-config") else {}
    return laid_over(in_file, table_of(settings_of_role(chosen.get("set", ()), "pd")))


def servers_of(typed: Mapping[str, Any], file: Mapping[str, Any]) -> DockerOptions:
    """Return the options of a cluster that is made for no particular run. Raises like ``fields_of_run``."""
    chosen, sites = _chosen(typed, {**file, "zones": ""})
    return _completed(docker_options(_sizes(chosen, sites) | chosen | _options_of_topology(chosen, sites)), "", sites)


def with_topology_read(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options with the content of ``--topology`` instead of its path, and with its version if they lack one.

    A search stores these options, so that later rounds and other machines need no file. Raises UsageError.
    """
    topology = given.get("topology")
    if not topology or isinstance(topology, Deployment):
        return dict(given)
    deployment = read_topology(topology)
    version = {"version": deployment.version} if TAG.fullmatch(deployment.version) else {}
    return {**version, **given, "topology": deployment}


def options_of_topology(typed: Mapping[str, Any], file: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that follow from ``--topology``; none without it. Raises UsageError.

    An option wins over the topology, but the version of a typed topology wins over that in a TOML file.
    """
    return _options_of_topology(*_chosen(typed, file))


def _options_of_topology(chosen: Mapping[str, Any], sites: WantedSites | None) -> dict[str, Any]:
    if not chosen.get("topology"):
        return {"topology": None} if "topology" in chosen else {}
    deployment, options = resize(chosen["topology"], chosen, _pd_config(chosen), Machine.this(), sites)
    return {**options, "topology": deployment}


def _completed(options: DockerOptions, zones: str, sites: WantedSites | None) -> DockerOptions:
    options = _with_labels(options, zones, sites)
    if sites and options.labels:
        members = options.topology.members if options.topology else [Server()] * options.pd
        placed = sites_of(sites.settings, options.labels, members)
        options = dataclasses.replace(options, sites=placed, labels=with_sites_as_zones(options.labels, placed))
    require_fitting(options)
    if options.kv_config:
        settings = functools.reduce(laid_over, store_layers(options).values(), plain_settings(options, "tikv"))
        with UsageError.at(options.files_of("tikv")):
            require_types("tikv", settings)
    if options.sources_of("tikv") and (refused := ClusterSetup(options, RunNeeds()).why_refused()):
        raise UsageError(f"{options.sources_of('tikv')}: TiKV refuses {refused}")
    return options


def _with_labels(options: DockerOptions, zones: str, sites: WantedSites | None) -> DockerOptions:
    """Return the options with the labels of the stores. Raise a UsageError if PD could not place its replicas."""
    if not options.sources_of("pd") and not options.placement_rules:
        return dataclasses.replace(options, labels=sites.assign(None, options.kv)) if sites else options
    if options.pd_config:
        read_settings(options.pd_config)  # for its messages
    pd = plain_settings(options, "pd")
    replicas = replicas_of(options)
    with UsageError.at(options.sources_of("pd") or options.placement_rules):
        require_types("pd", laid_over(pd, table_with(MAX_REPLICAS, options.replicas)) if options.replicas else pd)
        if value_at(pd, MAX_REPLICAS) == replicas > options.kv:
            raise UsageError(f"max-replicas = {replicas} needs as many stores: add --kv {replicas}")
        labels = _labels(options, *location_keys(pd), zones.split(",") if zones else [])
        labels = sites.assign(labels, options.kv) if sites else labels
        if labels:
            require_placement(labels, pd, min(replicas, options.kv))
    of_file = replicas if replicas != USUAL_REPLICAS and 0 < replicas <= MOST_REPLICAS else None  # faults go by it
    return dataclasses.replace(options, labels=labels, replicas=options.replicas or of_file)


def _labels(options: DockerOptions, keys: list[str], level: str, zones: list[str]) -> Labels | None:
    topology = options.topology
    are_invented = topology is None or topology.open_labels is not None or bool(zones)
    if topology is None or zones:
        values = own_labels(keys, options.kv, zones) if keys or options.placement_rules else []
    elif topology.open_labels is None:
        values = [each.labels for each in topology.stores]
    else:
        others = usual_labels([key for key in topology.open_labels if key not in keys], "", options.kv, 0)
        values = list(map(dict.__or__, usual_labels(keys, level, options.kv, replicas_of(options)), others))
    if not keys and not any(values):
        return None
    common = value_at(plain_settings(options, "tikv"), "server.labels")
    common = {name: str(value) for name, value in common.items()} if isinstance(common, dict) else {}
    stores = {f"kv{number}": common | own for number, own in enumerate(values, start=1)}
    labels = Labels(stores, keys, level, are_invented=are_invented)
    if topology is None or zones:
        return labels
    members = {name: each for name, each in topology.servers(options.tidb).items() if name not in stores}
    of_members = {name: member.labels for name, member in members.items() if member.labels}
    return Labels(stores, keys, level, *zones_of(stores, members, keys), are_invented, of_members)
