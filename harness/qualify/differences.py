"""How the tested cluster differs from the user's, and which features the user's has."""

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from quorumquake.cluster.facilities import notes_of
from quorumquake.harness.config.deployment import Deployment
from quorumquake.harness.core.text import count, listed, upper_first
from quorumquake.harness.qualify.steps import KEPT_LEASE
from quorumquake.harness.run.plan import Plan

_LEFT_OUT: Final = re.compile(r"left out of .*: (.+)")
_CHANGE: Final = re.compile(r"(?P<verb>changed|added)\b.*?, because (?P<why>.*?): (?P<what>.+)")
_TOPOLOGY: Final = "your topology"
_HARMLESS: Final = ("monitoring", "TiDB Dashboard")


def left_out(notes: Sequence[str]) -> list[str]:
    """Return what these notes on a topology name as left out, such as TiFlash or TLS."""
    lists = (found[1] for note in notes if (found := _LEFT_OUT.fullmatch(note)))
    return [name for names in lists for name in re.split(", | and ", names)]


def features_of(plan: Plan, topology: Deployment | None) -> Mapping[str, bool]:
    """Return the features of ``conditions.toml`` that a topology proves to be on or off. Without one, we know none."""
    servers = plan.spec.docker
    if topology is None or servers is None:
        return {}
    others = left_out(topology.notes)
    return {
        "auto-sync": servers.sites is not None,
        "api-v2": bool(plan.spec.keyspace) or servers.api_v2,
        "tidb": bool(topology.tidb_servers or servers.tidb),
        "change-feed": not {"TiCDC", "TiKV-CDC"}.isdisjoint(others),
    }


def setup_notes(plan: Plan) -> list[str]:
    """Return what a run says about its cluster, without the path of the topology."""
    servers = plan.spec.docker
    file = servers.topology.file if servers and servers.topology else _TOPOLOGY
    return [note.replace(file, _TOPOLOGY) for note in notes_of([plan.cluster])]


def differences(plan: Plan) -> list[str]:
    """Return a sentence for each way in which the cluster of this run differs from the user's files."""
    servers = plan.spec.docker
    if servers is None:
        return ["No server ran. The simulation is a model of TiKV, and has none of your settings."]
    found = list(_changes(setup_notes(plan)))
    files = [Path(file).name for file in (servers.kv_config, servers.pd_config) if file]
    if given := [*files, *(setting for setting in servers.set if setting != KEPT_LEASE)]:
        found.append(f"The test also had these settings: {', '.join(given)}.")
    if servers.topology is None:
        found.insert(0, "No topology was given, so the numbers of servers, their zones and their settings are ours.")
    elif (own := len(servers.topology.tidb_servers)) != servers.tidb:
        found.insert(0, f"{count(servers.tidb, 'TiDB server')} instead of {own}; --tidb sets their number.")
    return found


def _changes(notes: Sequence[str]) -> Iterator[str]:
    if names := [name for name in left_out(notes) if name not in _HARMLESS]:
        yield f"The test had no {listed(names, 'or')}."
    for note in notes:
        if change := _CHANGE.fullmatch(note):
            if " = " in change["what"]:
                yield f"Settings {change['verb']}, because {change['why']}: {change['what']}."
            elif change["why"] != "--version wins":
                yield f"{upper_first(change['what'])}, because {change['why']}."
        elif note.startswith(f"{_TOPOLOGY}: ") or " changes keys of " in note:
            yield f"{upper_first(note)}."
