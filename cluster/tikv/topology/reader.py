"""Reads the file of ``--topology``. Its hosts, paths and secrets go no further, so no run can use or store them."""

from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.tikv.settings.auto_sync import has_mode, settings_in
from quorumquake.cluster.tikv.settings.types import require_types, without_quotes
from quorumquake.cluster.tikv.settings.values import each_setting, laid_over
from quorumquake.cluster.tikv.setup.fitted_settings import Fitted, fit_settings
from quorumquake.cluster.tikv.topology.described import Described
from quorumquake.cluster.tikv.topology.manifest import read_manifest
from quorumquake.cluster.tikv.topology.tiup import is_tiup, read_tiup
from quorumquake.cluster.tikv.topology.yaml_file import parse_yaml
from quorumquake.harness.config.deployment import Deployment, Server
from quorumquake.harness.config.image_names import TAG
from quorumquake.harness.core.encoding import decode
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import YAML_SIZE, read_bytes
from quorumquake.harness.core.text import count, listed

_OF_WHOLE_CLUSTER: Final = (
    "replication.",
    "storage.api-version",
    "storage.enable-ttl",
)  # servers cannot differ in them


def read_topology(file: str) -> Deployment:
    """Read a TiUP topology or a TidbCluster manifest.

    Raises:
        UsageError: it is neither, or something in it is wrong.
    """
    decoded = decode(read_bytes(Path(file), YAML_SIZE))
    with UsageError.at(file):
        described = _described(decoded.text)
        found = _typed(described.deployment)
        assumed = [f"assumed {decoded.assumption}"] if decoded.assumption else []
        return _for_docker(replace(found, file=file, notes=[*found.notes, *assumed]), described)


def _described(text: str) -> Described:
    documents = [each for each in parse_yaml(text, as_tiup=False) if isinstance(each, dict)]
    if any("kind" in each for each in documents):
        return read_manifest(documents)
    if not any(map(is_tiup, documents)):
        raise UsageError(
            "it is neither a TiUP topology, which has tikv_servers, nor a manifest of the kind TidbCluster"
        )
    topology, *others = parse_yaml(text, as_tiup=True)
    if others:
        raise UsageError("it has several documents, and TiUP reads only the first: remove the lines `---` between them")
    return read_tiup(topology)


def _typed(found: Deployment) -> Deployment:
    """Remove the quotes of numbers and booleans, and note that. Raise a UsageError for a value of another type."""
    quoted: list[str] = []

    def typed(role: str, given: dict[str, Any]) -> dict[str, Any]:
        settings, keys = without_quotes(role, given)
        require_types(role, settings)
        quoted.extend(keys)
        return settings

    found = replace(
        found,
        tikv=typed("tikv", found.tikv),
        pd=typed("pd", found.pd),
        stores=[replace(each, settings=typed("tikv", each.settings)) for each in found.stores],
        members=[replace(each, settings=typed("pd", each.settings)) for each in found.members],
    )
    note = f"the servers get the values of {listed(list(dict.fromkeys(quoted)))} without their quotes" if quoted else ""
    return replace(found, notes=[*found.notes, note]) if note else found


def _for_docker(found: Deployment, described: Described) -> Deployment:
    """Fit a deployment's settings to Docker, and note all that differs from its file."""
    file, pd_version = found.file, described.pd_version
    servers = f"{count(len(found.members), 'member')} of PD and {count(len(found.stores), 'store')}"
    notes = [f"{file} is a {described.sort} with {servers}"]
    if left_out := list(dict.fromkeys(described.left_out)):
        notes.append(f"left out of {file}: {listed(left_out)}")
    notes += [f"{file}: {note}" for note in found.notes]
    if pd_version not in ("", found.version):
        notes.append(f"{file}: PD gets the version of TiKV instead of {pd_version}, because a run has one tag")
    auto_sync: dict[str, Any] | None = None
    if has_mode(None, found.pd):
        auto_sync = settings_in(None, found.pd)
        del found.pd["replication-mode"]
    tikv, stores, of_tikv = _fitted("tikv", found.tikv, found.stores)
    pd, members, of_pd = _fitted("pd", found.pd, found.members)
    notes += [*_changes("TiKV", file, of_tikv), *_changes("PD", file, of_pd)]
    found = replace(found, stores=stores, members=members, tikv=tikv, pd=pd, notes=notes, auto_sync=auto_sync)
    tidb, sql_servers, of_tidb = _fitted("tidb", found.tidb, found.tidb_servers or [Server()])
    has_own_tag = found.tidb_version != found.version and TAG.fullmatch(found.tidb_version)
    return replace(
        found,
        tidb=tidb,
        tidb_servers=sql_servers if found.tidb_servers else [],
        tidb_version=found.tidb_version if has_own_tag else "",
        tidb_notes=[*(f"{file}: {note}" for note in found.tidb_notes), *_changes("TiDB", file, of_tidb)],
    )


def _changes(server: str, file: str, fitted: Fitted) -> list[str]:
    reasons = fitted.by_reason().items()
    return [f"changed for {server} in {file}, because {why}: {', '.join(each)}" for why, each in reasons]


def _fitted(role: str, common: dict[str, Any], servers: list[Server]) -> tuple[dict[str, Any], list[Server], Fitted]:
    """Fit the settings of a role to Docker.

    Return the settings that all its servers share, each server with only its own settings, and the changes made.
    """
    of_role = fit_settings(role, common)
    whole = [fit_settings(role, laid_over(common, each.settings)) if each.settings else of_role for each in servers]
    shared = whole[0].settings
    for each in whole:
        shared = _selected(shared, each.settings, equal=True)
    shared = laid_over(of_role.settings, shared)
    own = [_selected(each.settings, shared, equal=False) for each in whole]
    for key in (key for table in own for key, _ in each_setting(table) if key.startswith(_OF_WHOLE_CLUSTER)):
        raise UsageError(f"its servers differ in {key}, which holds for the whole cluster: set it in server_configs")
    changes = {change.key: change for each in whole for change in each.changes}  # one example of each key is enough
    fitted = [replace(server, settings=settings) for server, settings in zip(servers, own, strict=True)]
    return shared, fitted, Fitted(shared, list(changes.values()))


def _selected(table: dict[str, Any], other: Any, *, equal: bool) -> dict[str, Any]:
    """Return the settings of ``table`` that have the same value in ``other``; without ``equal``, all the others."""
    found: dict[str, Any] = {}
    for name, value in table.items():
        counterpart = other.get(name) if isinstance(other, dict) else None
        if isinstance(value, dict):
            found |= {name: inner} if (inner := _selected(value, counterpart, equal=equal)) else {}
        elif (value == counterpart) == equal:
            found[name] = value
    return found
