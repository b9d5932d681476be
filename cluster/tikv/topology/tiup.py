"""Reads a topology of ``tiup cluster``, or the ``meta.yaml`` in which TiUP keeps a deployed one.

The keys are those of TiUP's ``pkg/cluster/spec``. Like TiUP, this refuses a key that it does not know, because a wrong
indentation would lose settings without a word.
"""

from typing import Any, Final

from quorumquake.cluster.tikv.settings.values import each_setting, laid_over
from quorumquake.cluster.tikv.topology.described import Described
from quorumquake.cluster.tikv.topology.yaml_file import as_settings, of_type, part
from quorumquake.harness.config.deployment import Deployment, Server
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.core.text import count, printable

_COMPONENTS: Final = frozendict({
    "tiflash_servers": "TiFlash",
    "tiproxy_servers": "TiProxy",
    "cdc_servers": "TiCDC",
    "kvcdc_servers": "TiKV-CDC",
    **dict.fromkeys(("pump_servers", "drainer_servers"), "TiDB Binlog"),
    **dict.fromkeys(("tispark_masters", "tispark_workers"), "TiSpark"),
    **dict.fromkeys(
        ("tso_servers", "scheduling_servers", "resource_manager_servers", "router_servers"), "PD's microservices"
    ),
    "tidb_dashboard_servers": "TiDB Dashboard",
    **dict.fromkeys(("monitoring_servers", "grafana_servers", "alertmanager_servers"), "monitoring"),
})
SECTIONS: Final = (
    *("global", "monitored", "component_versions", "component_sources", "server_configs", "tikv_servers", "pd_servers"),
    "tidb_servers",
    *_COMPONENTS,
)
_CONFIGURED: Final = (
    *("tikv", "pd", "tidb", "tso", "scheduling", "resource_manager", "router", "tidb_dashboard", "tiflash", "tiproxy"),
    *("tiflash-learner", "pump", "drainer", "cdc", "kvcdc", "grafana", "ng_monitoring"),
)
_OF_INSTANCES: Final = (
    *("host", "manage_host", "listen_host", "ssh_port", "imported", "patched", "ignore_exporter", "source", "config"),
    *("deploy_dir", "data_dir", "log_dir", "numa_node", "resource_control", "arch", "os"),
)
_INSTANCE_KEYS: Final = frozendict({
    "tikv": (*_OF_INSTANCES, "port", "status_port", "advertise_addr", "advertise_status_addr", "offline", "numa_cores"),
    "pd": (*_OF_INSTANCES, "name", "client_port", "peer_port", "advertise_client_addr", "advertise_peer_addr"),
    "tidb": (*_OF_INSTANCES, "port", "status_port", "advertise_address", "numa_cores"),
})
_PINNING: Final = ("numa_node", "numa_cores")
_META: Final = ("tidb_version", "topology")


def is_tiup(document: dict[Any, Any]) -> bool:
    """Return whether a document is meant for TiUP."""
    return "kind" not in document and (not document.keys().isdisjoint(SECTIONS) or document.keys() >= set(_META))


def read_tiup(document: dict[Any, Any]) -> Described:
    """Return what a topology says of PD, TiKV and TiDB. Raises UsageError."""
    version = ""
    if "topology" in document:
        version, document = part(document, "tidb_version", str), part(document, "topology", dict)
    require_names("section", map(str, document), SECTIONS)
    configs = part(document, "server_configs", dict)
    require_names("component", map(str, configs), _CONFIGURED, "server_configs: ")
    tikv, pd, tidb = (
        as_settings(part(configs, role, dict, "server_configs"), f"server_configs.{role}") for role in _INSTANCE_KEYS
    )
    common_labels = _take_labels(tikv.get("server"), "server_configs.tikv")

    stores: list[Server] = []
    labels_of_hosts: dict[str, dict[str, str]] = {}
    instances = _instances(document, "tikv")
    for where, host, settings in instances:
        labels = laid_over(common_labels, _take_labels(settings.get("server"), where))
        labels_of_hosts.setdefault(host, labels)
        stores.append(Server(labels, settings))
    members = [
        Server(labels_of_hosts.get(host, {}) | _take_labels(settings, where), settings)
        for where, host, settings in _instances(document, "pd")
    ]
    sql_servers = [
        Server(labels_of_hosts.get(host, {}) | _take_labels(laid_over(tidb, settings).copy(), where), settings)
        for where, host, settings in _instances(document, "tidb")
    ]  # TiDB keeps its labels among its settings, because they decide which replicas are the closest
    offline = len(document["tikv_servers"]) - len(instances)
    versions = part(document, "component_versions", dict)
    tags = [_tag(part(versions, role, str, "component_versions") or version) for role in _INSTANCE_KEYS]
    left_out = [name for section, name in _COMPONENTS.items() if document.get(section)]
    left_out += [count(offline, "offline store")] if offline else []
    of_stores, of_members = (_limits(document, role) for role in ("tikv", "pd"))
    left_out += [printable(name) for limits in (*of_stores, *of_members) for name in limits]
    left_out += ["TLS"] if _is_on(part(document, "global", dict).get("enable_tls")) else []
    sizes = [parse_size(limits.get("resource_control.memory_limit")) for limits in of_stores]
    memory = min(filter(None, sizes), default=0)
    deployment = Deployment("", stores, members, tags[0], tikv, pd, tidb, sql_servers, tags[2], store_memory=memory)
    return Described("TiUP topology", deployment, tags[1], left_out)


def _limits(document: dict[Any, Any], role: str) -> list[dict[str, Any]]:
    """Return the limits that systemd and numactl set for each server of a role, by their keys."""
    common = part(part(document, "global", dict), "resource_control", dict, "global")
    found = []
    for instance in document[f"{role}_servers"]:
        if not _is_on(instance.get("offline")):
            own = part(instance, "resource_control", dict, f"{role}_servers")
            limits = {f"resource_control.{name}": value for name, value in (*common.items(), *own.items()) if value}
            found.append(limits | {name: instance[name] for name in _PINNING if instance.get(name) not in (None, "")})
    return found


def _instances(document: dict[Any, Any], role: str) -> list[tuple[str, str, dict[str, Any]]]:
    """Return the name in messages, the host and the own settings of each server of a role that is not offline."""
    found = []
    for number, entry in enumerate(part(document, f"{role}_servers", list), start=1):
        where = f"entry {number} of {role}_servers"
        instance = of_type(entry, dict, where)
        require_names("key", map(str, instance), _INSTANCE_KEYS[role], f"{where}: ")
        if not instance.get("host"):
            raise UsageError(f"{where} has no host")
        if not _is_on(instance.get("offline")):
            config = of_type(instance.get("config"), dict, f"config in {where}")
            found.append((where, str(instance["host"]), as_settings(config, where)))
    if not found and role != "tidb":
        raise UsageError(f"it has no {role}_servers; `tiup cluster show-config NAME` prints a whole topology")
    return found


def _take_labels(table: Any, where: str) -> dict[str, str]:
    """Remove ``labels`` from a table of settings, and return them."""
    labels = of_type(table.pop("labels", None), dict, f"labels in {where}") if isinstance(table, dict) else {}
    return {name: of_type(value, str, f"the label {name} in {where}") for name, value in each_setting(labels)}


def _is_on(flag: Any) -> bool:
    return str(flag).lower() in ("true", "yes", "y", "on")


def _tag(version: str) -> str:
    return f"v{version}" if version[:1].isdigit() else version
