"""Fits the paths, addresses and logs in a user's configuration of a server to a cluster in Docker.

The harness reads only the output of a container, and its faults and archives reach only the data folder. ``RULES``
lists each key that could escape them, or that names something of another deployment. The keys are those of the releases
from 7.5 on; ``docs/settings.md`` lists them for users.
"""

import copy
import posixpath
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import PurePosixPath
from typing import Any, Final, NamedTuple

from quorumquake.cluster.tikv.settings.values import Table, each_setting
from quorumquake.cluster.tikv.setup.layout import DATA, FOLDER, KV_PORT, KV_STATUS_PORT, PD_CLIENT_PORT, PD_PEER_PORT
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.credentials import is_secret_name
from quorumquake.harness.core.grouping import group_pairs

# The key is no secret. It lies in the server's volume, so it survives an upgrade and is part of the kept data.
MASTER_KEY_FILE: Final = f"{FOLDER}/master.key"
MASTER_KEY: Final = b"0123456789abcdef" * 4 + b"\n"

_EMPTY: Final = ("", [], {})
_QUIET_LEVELS: Final = ("warn", "warning", "error", "dpanic", "panic", "fatal", "critical")
_HOST_PORT: Final = r"(?:(?!\d+:)[\w.-]+|\[[\da-fA-F:]+\]):\d+"  # excludes a time such as 03:00
_ADDRESS: Final = re.compile(rf"[a-zA-Z][\w+.-]*://.*|(?:[^\s@]+@)?{_HOST_PORT}(?:/.*)?")
OUTSIDE: Final = "a test cluster must not contact an outside service"
_NO_CREDENTIALS: Final = "logs and kept data must hold no credential"
_NO_CODE: Final = "no plugin or SQL of another deployment may run in a test"
_PLAIN_ACCESS: Final = "the harness uses each TiDB as root, with its real version, and without a proxy"
_OUR_NODES: Final = "the harness chooses the names, addresses and data folders of its nodes"
_PRIVATE: Final = (OUTSIDE, _OUR_NODES, _NO_CREDENTIALS, _NO_CODE, _PLAIN_ACCESS)

# Takes a key, its value and all settings. Returns the value that the server gets; None removes the key.
Fit = Callable[[str, Any, Table], Any]


class Rule(NamedTuple):
    """What happens to some keys of each role, and the reason as a clause for the user."""

    why: str
    fit: Fit
    tikv: Sequence[str] = ()
    pd: Sequence[str] = ()
    tidb: Sequence[str] = ()


class Change(NamedTuple):
    """A key whose value the server does not get. ``new`` is None if the key is removed."""

    key: str
    old: Any
    new: Any
    why: str

    def describe(self) -> str:
        """Return the key with both values, but without a value of the user that may have secrets or hosts."""
        new = "is unset" if self.new is None else f"= {toml_value(self.new)}"
        is_private = self.key.startswith("security.") or self.why in _PRIVATE
        old = "your value" if is_private else toml_value(self.old)
        return f"{self.key} {new} instead of {old}"


def _only(*allowed: Any) -> Fit:
    """Return a fit that removes every value except these and an empty one."""
    return lambda _key, value, _settings: value if value in (*allowed, *_EMPTY) else None


def _at_least_info(_key: str, level: Any, _settings: Table) -> Any:
    return None if str(level).lower() in _QUIET_LEVELS else level


def _in_data_folder(key: str, path: Any, settings: Table) -> Any:
    """Return the path if it is in the data folder, and else a folder there that no other key names.

    The folder is a direct child, because RocksDB and Raft Engine create only the last part of a path.
    """
    if not isinstance(path, str) or not path or _is_within(path, DATA):  # the server refuses another type
        return path
    folder = f"{DATA}/{key.replace('.', '-')}"
    while any(isinstance(other, str) and _is_within(other, folder) for _, other in each_setting(settings)):
        folder += "-moved"
    return folder


def _is_within(path: str, folder: str) -> bool:
    """Return whether a path is certainly in a folder. A relative one depends on the image, so it is not."""
    return PurePosixPath(posixpath.normpath(path)).is_relative_to(folder)


def _test_key(_key: str, master_key: Any, _settings: Table) -> Any:
    is_outside = isinstance(master_key, dict) and master_key.get("type") in ("file", "kms")
    return {"type": "file", "path": MASTER_KEY_FILE} if is_outside else master_key


_IN_OUTPUT: Final = "the harness finds panics only in the output of a container"
_AS_TEXT: Final = "the harness reads logs as text, with times and callers, from the level info on"
_LOG_FILES: Final = ("log.file.filename", "log-file")
_LOG_LEVELS: Final = ("log.level", "log-level")

RULES: Final = (
    Rule(_IN_OUTPUT, _only(), tikv=_LOG_FILES, pd=(*_LOG_FILES, "log.error-output-path"), tidb=_LOG_FILES),
    Rule(_AS_TEXT, _only("text"), tikv=("log.format", "log-format"), pd=("log.format",), tidb=("log.format",)),
    Rule(_AS_TEXT, _at_least_info, tikv=_LOG_LEVELS, pd=_LOG_LEVELS, tidb=_LOG_LEVELS),
    Rule(_AS_TEXT, _only(True), tikv=("log.enable-timestamp",), tidb=("log.enable-timestamp",)),
    Rule(
        _AS_TEXT,
        _only(False),
        pd=("log.disable-timestamp", "log.disable-caller", "log.sampling"),
        tidb=("log.disable-timestamp",),
    ),
    Rule(
        f"faults of disks, upgrades and kept data need all data in {DATA}",
        _in_data_folder,
        tikv=(
            "raft-engine.dir",
            "raft-engine.spill-dir",
            "raftstore.raftdb-path",
            "raftdb.wal-dir",
            "raftdb.titan.dirname",
            "rocksdb.wal-dir",
            "rocksdb.titan.dirname",
        ),
    ),
    Rule(_OUR_NODES, _only(DATA), tikv=("storage.data-dir",), pd=("data-dir",)),
    Rule(_OUR_NODES, _only(f"0.0.0.0:{KV_PORT}"), tikv=("server.addr",)),
    Rule(_OUR_NODES, _only(f"0.0.0.0:{KV_STATUS_PORT}"), tikv=("server.status-addr",)),
    Rule(_OUR_NODES, _only(f"http://0.0.0.0:{PD_CLIENT_PORT}"), pd=("client-urls",)),
    Rule(_OUR_NODES, _only(f"http://0.0.0.0:{PD_PEER_PORT}"), pd=("peer-urls",)),
    Rule(
        _OUR_NODES,
        _only(),
        tikv=("server.advertise-addr", "server.advertise-status-addr", "pd.endpoints"),
        pd=("name", "advertise-client-urls", "advertise-peer-urls", "initial-cluster", "join"),
        tidb=(
            *("host", "advertise-address", "port", "socket", "store", "path", "keyspace-name"),
            *("status.status-host", "status.status-port", "temp-dir", "tmp-storage-path", "tmp-storage-quota"),
            *("log.slow-query-file", "log.general-log-file", "instance.tidb_stmt_summary_filename"),
        ),
    ),
    Rule(_OUR_NODES, _only("new"), pd=("initial-cluster-state",)),
    Rule(_OUR_NODES, _only("auto", "none"), pd=("pd-server.dashboard-address",)),
    Rule(
        OUTSIDE,
        _only(),
        tikv=("metric.address", "resource-metering.receiver-address"),
        pd=("metric.address", "pd-server.metric-storage", "metering", "keyspace.meta-service-groups"),
        tidb=("status.metrics-addr", "opentracing", "top-sql.receiver-address", "binlog", "autoscaler-addr"),
    ),
    Rule(OUTSIDE, _only(False), tidb=("enable-telemetry", "use-autoscaler")),
    Rule(_NO_CODE, _only(), tidb=("plugin", "instance.plugin_dir", "instance.plugin_load", "initialize-sql-file")),
    Rule(_PLAIN_ACCESS, _only(), tidb=("proxy-protocol", "server-version", "tidb-release-version")),
    Rule(_PLAIN_ACCESS, _only(False), tidb=("security.secure-bootstrap", "security.enable-sem", "repair-mode")),
    Rule(_PLAIN_ACCESS, _only(True), tidb=("status.report-status", "run-ddl", "instance.tidb_enable_ddl")),
    Rule("a cluster in Docker has no TiFlash", _only(False), tidb=("isolation-read", "disaggregated-tiflash")),
    Rule(
        "a cluster in Docker runs without TLS",
        _only(),
        tikv=(
            "security.ca-path",
            "security.cert-path",
            "security.key-path",
            "security.cert-allowed-cn",
            "security.cert-allowed-san",
        ),
        pd=(
            "security.cacert-path",
            "security.cert-path",
            "security.key-path",
            "security.cert-allowed-cn",
            "dashboard.tidb-cacert-path",
            "dashboard.tidb-cert-path",
            "dashboard.tidb-key-path",
        ),
        tidb=(
            *(f"security.{prefix}ssl-{file}" for prefix in ("", "cluster-") for file in ("ca", "cert", "key")),
            *("security.cluster-verify-cn", "security.auth-token-jwks"),
            *("security.session-token-signing-cert", "security.session-token-signing-key"),
        ),
    ),
    Rule(
        "a cluster in Docker encrypts with a public test key",
        _test_key,
        tikv=("security.encryption.master-key", "security.encryption.previous-master-key"),
        pd=("security.encryption.master-key",),
    ),
)


class Fitted(NamedTuple):
    """The settings that a server gets, and how they differ from the user's."""

    settings: dict[str, Any]
    changes: list[Change]

    def files(self) -> dict[str, bytes]:
        """Return the files that the settings name and the harness must create, by their paths."""
        has_key = any(value == MASTER_KEY_FILE for _, value in each_setting(self.settings))
        return {MASTER_KEY_FILE: MASTER_KEY} if has_key else {}

    def by_reason(self) -> dict[str, list[str]]:
        """Return the descriptions of the changes, grouped by their reasons."""
        return group_pairs((change.why, change.describe()) for change in self.changes)


def fit_settings(role: str, given: dict[str, Any]) -> Fitted:
    """Apply ``RULES`` to a copy of the settings of a server with this role."""
    settings = copy.deepcopy(given)
    changes: list[Change] = []
    ruled: set[tuple[int, str]] = set()  # the table and the name of each key that has a rule
    for rule in RULES:
        for key in getattr(rule, role):
            for table, name in list(_places(settings, key, ignores_case=role != "tikv")):
                ruled.add((id(table), name))
                old = table[name]
                new = rule.fit(key, old, settings)
                if new is old or new == old:  # nan is not equal to itself
                    continue
                changes.append(Change(key, old, new, rule.why))
                if new is None:
                    del table[name]
                else:
                    table[name] = new
    changes += _unset_private_values(settings, ruled)
    return Fitted(settings, changes)


def _unset_private_values(table: dict[str, Any], ruled: set[tuple[int, str]], prefix: str = "") -> list[Change]:
    """Unset each credential, and each URL or ``HOST:PORT`` without a rule, which a later release may use."""
    changes: list[Change] = []
    for name, value in list(table.items()):
        if isinstance(value, dict):
            changes += _unset_private_values(value, ruled, f"{prefix}{name}.")
        elif isinstance(value, str) and value and is_secret_name(name):
            changes.append(Change(f"{prefix}{name}", table.pop(name), None, _NO_CREDENTIALS))
        elif (id(table), name) not in ruled and has_address(value):
            changes.append(Change(f"{prefix}{name}", table.pop(name), None, OUTSIDE))
    return changes


def has_address(value: Any) -> bool:
    """Return whether a value is or contains a URL or ``HOST:PORT``."""
    if isinstance(value, list | dict):
        return any(map(has_address, value.values() if isinstance(value, dict) else value))
    return isinstance(value, str) and any(_ADDRESS.fullmatch(part.strip()) for part in value.split(","))


def _places(table: dict[str, Any], key: str, *, ignores_case: bool) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield the table and the name of each spelling of a key. Go's parser of TOML ignores the case of names."""
    first, _, rest = key.partition(".")
    for name, value in table.items():
        if (name.casefold() if ignores_case else name) != first:
            continue
        if not rest:
            yield table, name
        elif isinstance(value, dict):
            yield from _places(value, rest, ignores_case=ignores_case)
