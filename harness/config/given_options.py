"""Reads the options that users give: on the command line, in a TOML file, or in Python."""

import dataclasses
import ipaddress
import re
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.config.cluster_choice import NO_CLUSTER, ClusterChoice, parse_cluster
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.option_table import Option
from quorumquake.harness.config.option_types import OptionType, choice, text, whole_number
from quorumquake.harness.config.options import CLIENT, IN_FILE, RUN, RUNNING_CODE, SERVERS, without_programs
from quorumquake.harness.config.server_settings import joined_settings
from quorumquake.harness.config.toml_file import parse_toml, read_text, read_toml
from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.interfaces import WorkloadOption

DEFAULT_KEYSPACE: Final = "DEFAULT"  # PD always has it
RESERVED_ADDRESSES: Final = 8  # of a subnet: its own, the host's, broadcast, and some for stores that join later
_YAML: Final = re.compile(r"\A(?:[ \t]*(?:#[^\r\n]*)?\r?\n)*(?:---|[\w.-]+:(?:\s|\Z))")  # after the comments


def read_options(
    given: Mapping[str, Any], known: Mapping[str, Option], where: str = "", noun: str = "option"
) -> dict[str, Any]:
    """Check and convert options from a file or from Python, where names may have underscores.

    Raises:
        UsageError: a name or a value is wrong. The message begins with ``where``.
    """
    result = {}
    for raw, value in given.items():
        name = raw.replace("_", "-")
        if name not in known:
            raise UsageError(f"{where}{unknown_name(noun, raw, known)}")
        if value is not None:
            result[name] = known[name].read(value, where)
    return result


def read_file(explicit: Path | None, folder: Path | None = None) -> dict[str, Any]:
    """Read the options from a TOML file; return an empty dict if there is none.

    The first that exists counts: ``explicit`` (from ``--config``), ``quorumquake.toml`` in ``folder``, the table
    ``[tool.quorumquake]`` of ``pyproject.toml`` there. ``folder`` is by default the current one.

    Raises:
        UsageError: the file is missing or not TOML, or an option in it is wrong.
    """
    folder = folder or Path.cwd()
    own = folder / "quorumquake.toml"
    project = folder / "pyproject.toml"
    path = explicit or (own if own.is_file() else project)
    if explicit is None and not path.is_file():
        return {}
    content = read_toml(path)
    if path is project:
        content = content.get("tool", {}).get("quorumquake", {})
        if not isinstance(content, dict):
            raise UsageError(f"{path}: [tool.quorumquake] must be a table")
    for name in ("hosts", "image"):
        if explicit is None and name in content:
            option = f"--{name} {RUN[name].type.metavar}"
            raise UsageError(f"{path}: {name} cannot come from a file that was found automatically; give {option}")
    return read_options(content, IN_FILE, f"{path}: ", "key")


def with_typed(file: Mapping[str, Any], typed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of a file, overridden by those that the user has typed.

    A file may be somebody else's, so it can name no program. A typed choice of the library replaces its whole choice.
    ``--set`` adds to the settings of the file.
    """
    for name in RUNNING_CODE:
        if typed.get(name) == "":  # such as a variable that is not set; the run would test another library
            raise UsageError(f"--{name} is empty")
    if not CLIENT.keys().isdisjoint(typed):
        file = {name: value for name, value in file.items() if name not in CLIENT}
    return {**without_programs(file), **typed, **joined_settings(file, typed)}


def run_fields(typed: Mapping[str, Any], file: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of ``RunOptions``. Typed options override the file, and the file overrides the defaults.

    Commands call it through ``harness.run.servers``, which reads ``--topology`` first.

    Raises:
        UsageError: an option has no effect on the cluster.
    """
    chosen = with_typed(file, typed)
    chosen["workload-opt"] = {**file.get("workload-opt", {}), **typed.get("workload-opt", {})}
    if chosen.get("target", "").startswith("http") and "cluster" not in chosen:
        chosen["cluster"] = NO_CLUSTER
    cluster = cluster_in(chosen)
    # One file may serve several clusters, so its options are checked only if nothing says which cluster is meant.
    checked = typed if "cluster" in chosen else chosen
    idle = [each for name, each in (RUN | SERVERS).items() if name in checked and not each.applies(cluster)]
    if idle:
        names = [f"--{each.name}" for each in idle if each.needs == idle[0].needs]
        raise UsageError(f"{' and '.join(names)} {'needs' if len(names) == 1 else 'need'} {idle[0].needs}")
    if typed.get("trace-url") and not chosen.get("target"):
        raise UsageError("--trace-url needs --target: only requests to a service have traces")
    if cluster.kind == "docker" and "cluster" in typed and "keyspace" not in typed:
        chosen.pop("keyspace", None)  # the keyspace in the file belongs to another cluster
    if cluster.new_servers:
        chosen |= _api_version_options(chosen)
    fields = fields_of(RUN, chosen, cluster)
    if fields["mapping"]:
        fields["workload_options"] = {**fields["workload_options"], "mapping": read_text(Path(fields["mapping"]))}
    fields["seed"] = secrets.randbits(32) if fields["seed"] is None else fields["seed"]
    return {**fields, "docker": docker_options(chosen) if cluster.new_servers else None}


def _api_version_options(chosen: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that let new servers and their clients agree on the API version.

    Raises:
        UsageError: a keyspace is not possible.
    """
    version = chosen.get("api-version") or _api_version_in_files(chosen)
    if not (keyspace := chosen.get("keyspace")):
        return {"keyspace": DEFAULT_KEYSPACE} if version == 2 and "api-version" not in chosen else {}
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,20}", keyspace):
        raise UsageError(f"--keyspace must be up to 20 letters, digits, dashes and underscores, not {keyspace!r}")
    if version == 1:
        raise UsageError("--keyspace needs API version 2: give --api-version 2, or omit --keyspace")
    return {} if version else {"api-version": 2}


def _api_version_in_files(chosen: Mapping[str, Any]) -> Any:
    """Return ``storage.api-version`` of ``--kv-config``, or else of ``--topology``; None if nothing sets it."""
    files = [read_settings(chosen["kv-config"])] if chosen.get("kv-config") else []
    files += [chosen["topology"].tikv] if chosen.get("topology") else []
    tables = (each.get("storage") for each in files)
    return next((each["api-version"] for each in tables if isinstance(each, dict) and "api-version" in each), None)


def read_settings(file: str) -> dict[str, Any]:
    """Return the content of the file for ``--kv-config`` or ``--pd-config``. Raises UsageError."""
    content = read_text(Path(file))
    try:
        return parse_toml(content, file)
    except UsageError:
        if not _YAML.search(content):
            raise
    raise UsageError(
        f"{file} is YAML, not TOML: give a TiUP topology or a TidbCluster manifest to --topology, or name a server's "
        "own file, such as conf/pd.toml or conf/tikv.toml in its deploy folder"
    )


def cluster_in(options: Mapping[str, Any]) -> ClusterChoice:
    """The cluster that these options ask for."""
    return parse_cluster(options.get("cluster", RUN["cluster"].default))


def fields_of(
    table: Mapping[str, Option], chosen: Mapping[str, Any], cluster: ClusterChoice | None = None
) -> dict[str, Any]:
    """Return the chosen or default value of each option in a table, by the name of its field.

    An option that has no effect on ``cluster`` gets its ``off`` value.
    """
    fields = {}
    for name, each in table.items():
        if cluster and not each.applies(cluster) and each.off is not dataclasses.MISSING:
            fields[each.field] = each.off
        elif name in chosen or each.default is None:
            fields[each.field] = chosen.get(name)
        else:
            fields[each.field] = each.type.convert(each.default)
    return fields


def docker_options(chosen: Mapping[str, Any]) -> DockerOptions:
    """Make the ``DockerOptions`` of a new cluster from the chosen options and the defaults.

    Raises:
        UsageError: the subnet is too small, or the file of ``--kv-config`` is not TOML.
    """
    version, version_in_file = chosen.get("api-version"), _api_version_in_files(chosen)
    has_keyspaces = (version or version_in_file) == 2
    options = DockerOptions(
        **fields_of(SERVERS, chosen),
        deep=chosen.get("deep", False),
        api_v2=version == 2,
        api_v1=version == 1 and version_in_file == 2,
        keyspace=chosen.get("keyspace", "") if has_keyspaces else "",
    )
    if options.replicas and options.replicas > options.kv:
        raise UsageError(f"--replicas {options.replicas} needs as many stores: add --kv {options.replicas}")
    nodes = sum(options.counts.values())
    if ipaddress.IPv4Network(options.subnet).num_addresses < nodes + RESERVED_ADDRESSES:
        raise UsageError(f"subnet {options.subnet} is too small for {nodes} nodes")
    return options


def resolve_workload_options(known: Sequence[WorkloadOption], given: Mapping[str, Any]) -> dict[str, Any]:
    """Every option of a workload with its value, checked; defaults filled in.

    Raises:
        UsageError: a name or a value is wrong.
    """
    types = {each.name: _type_of(each) for each in known}
    for name in given:
        if name.replace("-", "_") not in types:
            raise unknown_name("workload option", name, types)
    values = {each.name: each.default for each in known} | {name.replace("-", "_"): given[name] for name in given}
    return {name: types[name].read(value, f"workload option {name}") for name, value in values.items()}


def _type_of(known: WorkloadOption) -> OptionType:
    if isinstance(known.default, int):
        return whole_number(known.minimum)
    return choice(*known.choices) if known.choices else text("TEXT")
