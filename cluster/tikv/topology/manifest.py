"""Reads the TidbCluster in a manifest for Kubernetes, as TiDB Operator 1.6 does."""

import math
import re
from fractions import Fraction
from typing import Any, Final

from quorumquake.cluster.tikv.settings.values import value_at
from quorumquake.cluster.tikv.topology.described import Described
from quorumquake.cluster.tikv.topology.yaml_file import as_settings, of_type, part
from quorumquake.harness.config.deployment import Deployment, Server
from quorumquake.harness.config.image_names import split_image
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import listed, printable

_KIND: Final = "TidbCluster"
_OPERATOR_2: Final = "core.pingcap.com/"
_COMPONENTS: Final = frozendict({
    "tiflash": "TiFlash",
    "tiproxy": "TiProxy",
    "ticdc": "TiCDC",
    "pump": "TiDB Binlog",
    "pdms": "PD's microservices",
})
_LIMITS: Final = ("pd.limits.cpu", "pd.limits.memory", "tikv.limits.cpu", "tikv.limits.memory")
_MOST_SERVERS: Final = 10_000
# In a config that is a map, Operator has other names for these keys than the servers.
_RENAMED: Final = frozendict({
    "auto-compaction-retention-v2": "auto-compaction-retention",
    "tikv-interval": "tick-interval",
    "schedulers-v2": "schedulers",
    "previoud-master-key": "previous-master-key",
})
# All names that Operator knows in these tables of a map. Here its gaps change most of what a run tests.
_KNOWN_IN_MAPS: Final = frozendict({
    "tikv.": (
        *("backup", "coprocessor", "gc", "import", "pd", "pessimistic-txn", "raftdb", "raftstore", "readpool"),
        *("rocksdb", "security", "server", "storage", "panic-when-unexpected-key-or-data", "refresh-config-interval"),
        *("log-file", "log-format", "log-level", "log-rotation-size", "log-rotation-timespan"),
        *("slow-log-file", "slow-log-threshold"),
    ),
    "tikv.storage.": (
        *("block-cache", "max-key-size", "reserve-space", "scheduler-concurrency", "scheduler-notify-capacity"),
        *("scheduler-pending-write-threshold", "scheduler-worker-pool-size"),
    ),
    "pd.replication.": ("enable-placement-rules", "location-labels", "max-replicas", "strictly-match-label"),
})
_MILLISECONDS: Final = ("wait-for-lock-timeout", "wake-up-delay-duration")  # Operator makes numbers of their digits
_QUANTITY: Final = re.compile(r"\+?((?:\d{1,30}(?:\.\d{0,30})?|\.\d{1,30})(?:[eE][-+]?\d\d?)?)([KMGTPE]i|[numkMGTPE]|)")
_UNITS: Final = frozendict({
    **{prefix: Fraction(1000) ** power for power, prefix in enumerate([*"num", "", *"kMGTPE"], -3)},
    **{f"{prefix}i": Fraction(1024) ** power for power, prefix in enumerate("KMGTPE", 1)},
})


def read_manifest(documents: list[dict[Any, Any]]) -> Described:
    """Return what the one TidbCluster among the objects of a file says of PD, TiKV and TiDB. Raises UsageError."""
    spec = part(_the_cluster(documents), "spec", dict)
    pd, tikv, tidb = (part(spec, role, dict, "spec") for role in ROLES)
    joined = spec.get("cluster") or spec.get("pdAddresses")
    if joined and not pd.get("replicas"):
        raise UsageError("its TidbCluster joins another cluster, which has PD: give the manifest of that one")
    members, stores = _servers(pd, "pd"), _servers(tikv, "tikv")
    (pd_image, pd_version), (kv_image, version) = _image(spec, "pd"), _image(spec, "tikv")
    tidb_image, tidb_version = _image(spec, "tidb") if tidb else ("", "")
    is_published = tidb_image in ("", "pingcap/tidb")

    notes = ["its TidbCluster is part of a larger cluster, and the run has only this part"] if joined else []
    if images := [each for each in (pd_image, kv_image) if each not in ("", "pingcap/pd", "pingcap/tikv")]:
        notes.append(f"the run does not pull {listed(images)}; name such images with --pd-image and --kv-image")
    notes += [
        f"TiDB Operator drops {listed(dropped)} from the map spec.{role}.config, but the run takes every key; "
        "Operator keeps them all in a text of TOML"
        for role in ("pd", "tikv")
        if isinstance(config := spec[role].get("config"), dict) and (dropped := _dropped(config, role))
    ]
    left_out = [name for key, name in _COMPONENTS.items() if spec.get(key) and value_at(spec[key], "replicas") != 0]
    left_out += [f"spec.{key}" for key in _LIMITS if value_at(spec, key)]
    left_out += ["TLS"] if value_at(spec, "tlsCluster.enabled") is True else []
    deployment = Deployment(
        "",
        stores,
        members,
        version,
        tikv=_settings(tikv, "spec.tikv.config"),
        pd=_settings(pd, "spec.pd.config"),
        tidb=_settings(tidb, "spec.tidb.config"),
        tidb_servers=_servers(tidb, "tidb") if tidb.get("replicas") else [],
        tidb_version=tidb_version,
        tidb_notes=[]
        if is_published
        else [f"the run does not pull {tidb_image}; name such an image with --tidb-image"],
        open_labels=[of_type(key, str, "each of storeLabels") for key in part(tikv, "storeLabels", list, "spec.tikv")],
        notes=notes,
        store_memory=_bytes(value_at(tikv, "limits.memory") or 0, "spec.tikv.limits.memory"),
    )
    return Described(f"{_KIND} manifest", deployment, pd_version, left_out)


def _bytes(quantity: object, where: str) -> int:
    """Read a Quantity of Kubernetes. Unlike in TiKV's sizes, ``G`` is decimal, and ``m`` means thousandths."""
    if not (found := _QUANTITY.fullmatch(str(quantity).strip())):
        raise UsageError(f"{where} must be a quantity of Kubernetes, such as 4Gi, not {printable(str(quantity))}")
    return math.ceil(Fraction(found[1]) * _UNITS[found[2]])


def _the_cluster(documents: list[dict[Any, Any]]) -> dict[Any, Any]:
    lists = [part(each, "items", list) if str(each.get("kind")).endswith("List") else [each] for each in documents]
    objects = [each for items in lists for each in items if isinstance(each, dict)]
    clusters = [each for each in objects if each.get("kind") == _KIND]
    if len(clusters) > 1:
        names = listed([printable(value_at(each, "metadata.name", "?")) for each in clusters])
        raise UsageError(f"it has several of the kind {_KIND} ({names}): save the one to test in a file of its own")
    if clusters:
        return clusters[0]
    if newer := [each for each in objects if str(each.get("apiVersion")).startswith(_OPERATOR_2)]:
        raise UsageError(
            f"it is for TiDB Operator 2 ({_kinds(newer)}), and only the {_KIND} of Operator 1 can be read: save the "
            "config of the TiKVGroup and the PDGroup as files for --kv-config and --pd-config"
        )
    raise UsageError(f"it has no {_KIND}{f', only {_kinds(objects)}' if _kinds(objects) else ''}")


def _kinds(objects: list[dict[Any, Any]]) -> str:
    return ", ".join(dict.fromkeys(printable(each["kind"]) for each in objects if "kind" in each))


def _servers(component: dict[Any, Any], role: str) -> list[Server]:
    replicas = part(component, "replicas", int, f"spec.{role}")
    if not 0 < replicas <= _MOST_SERVERS:
        why = "" if role == "tidb" else ", because a run needs PD and TiKV"
        raise UsageError(f"spec.{role}.replicas must be from 1 to {_MOST_SERVERS:,}{why}")
    return [Server()] * replicas


def _image(spec: dict[Any, Any], role: str) -> tuple[str, str]:
    """Return the name and the tag of a component's image. The old field ``image`` counts only without the others."""
    component, where = spec[role], f"spec.{role}"
    version = part(component, "version", str, where) or part(spec, "version", str, "spec")
    base = part(component, "baseImage", str, where)
    return (base, version) if version else split_image(base or part(component, "image", str, where))


def _dropped(table: dict[Any, Any], role: str, prefix: str = "") -> list[str]:
    """Return the keys and tables of a map that Operator certainly drops. It may drop more."""
    known = _KNOWN_IN_MAPS.get(f"{role}.{prefix}")
    found: list[str] = []
    for name, value in table.items():
        if value in (None, {}) or name == "labels":  # the names of labels may have dots
            continue
        if "." in str(name) or (known and name not in known):
            found.append(f"{prefix}{name}")
        elif isinstance(value, dict):
            found += _dropped(value, role, f"{prefix}{name}.")
    return found


def _settings(component: dict[Any, Any], where: str) -> dict[str, Any]:
    config = component.get("config")
    if isinstance(config, str):
        given = parse_toml(config, where)
    else:
        given = _with_names_of_servers(of_type(config, dict, where))
    server = given.get("server")
    labels = server.pop("labels", None) if isinstance(server, dict) else None  # their names may have dots
    settings = as_settings(given, where)
    if labels := of_type(labels, dict, f"server.labels in {where}"):
        own = {str(name): of_type(value, str, f"the label {name} in {where}") for name, value in labels.items()}
        settings.setdefault("server", {})["labels"] = own
    for name in _MILLISECONDS:
        if isinstance(value := value_at(settings, f"pessimistic-txn.{name}"), str) and value.isdecimal():
            settings["pessimistic-txn"][name] = int(value)
    return settings


def _with_names_of_servers(table: dict[Any, Any]) -> dict[Any, Any]:
    inner = {key: _with_names_of_servers(each) if isinstance(each, dict) else each for key, each in table.items()}
    return {_RENAMED.get(key, key): each for key, each in inner.items()}
