"""The types of the settings with which the harness computes. The servers themselves check all other keys."""

import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from quorumquake.cluster.tikv.settings.machine_share import is_pool, is_size
from quorumquake.cluster.tikv.settings.values import Table, each_setting, laid_over, table_of
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.core.text import printable


class _Type(NamedTuple):
    noun: str
    accepts: Callable[[Any], bool]


def _is_text(value: Any, pattern: str) -> bool:
    return isinstance(value, str) and re.fullmatch(pattern, value.strip(), re.ASCII) is not None


def _is_count(value: Any) -> bool:
    return type(value) is int and value >= 0


# A server accepts fewer spellings of sizes and durations than our readers do.
_AMOUNT: Final = r"\+?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?"
_NUMBER: Final = _Type("a whole number", lambda value: type(value) is int)
_BOOLEAN: Final = _Type("true or false", lambda value: type(value) is bool)
_SIZE: Final = _Type(
    'a size such as "512MB" or "4GiB"',
    lambda value: _is_count(value) or _is_text(value, rf"{_AMOUNT} *(?:[KMGTP](?:i?B)?|B|%)?"),
)
_DURATION: Final = _Type(
    'a duration such as "500ms" or "1m30s"', lambda value: _is_text(value, rf"(?: *{_AMOUNT} *(?:[dhms]|[mu]s))*")
)
_WAIT: Final = _Type(_DURATION.noun, lambda value: _is_count(value) or _DURATION.accepts(value))
_PD_SIZE: Final = _Type(_SIZE.noun, lambda value: parse_size(value) is not None)
_PD_DURATION: Final = _Type(_DURATION.noun, lambda value: _is_text(value, rf"0|(?:{_AMOUNT}(?:[hms]|[mnuµ]s))+"))

# The types by a pattern of their keys. ``machine_share`` knows TiKV's pools, and its sizes of memory and disks.
_OF_TIKV: Final = frozendict({
    r"storage\.api-version|(?:rocksdb|raftdb)\.max-open-files": _NUMBER,
    r"raftstore\.(?:raft-(?:min-|max-)?election-timeout-ticks|raft-heartbeat-ticks|clean-stale-ranges-tick)": _NUMBER,
    r"raftstore\.(?:raft-log-gc-count|max-apply-unpersisted-log)-limit": _NUMBER,
    r"storage\.enable-ttl|rocksdb\.titan\.enabled|(?:in-memory-engine|resolved-ts)\.enable": _BOOLEAN,
    r"readpool\.unified\.auto-adjust-pool-size": _BOOLEAN,
    r"quota\.foreground-(?:write|read)-bandwidth": _SIZE,
    r"raftstore\.(?:raft-base|pd-store-heartbeat|snap-mgr-gc|region-worker)-tick-interval": _DURATION,
    r"raftstore\.(?:peer-stale-state-check|cleanup-import-sst)-interval": _DURATION,
    r"raftstore\.(?:raft-store-max-leader-lease|max-leader-missing-duration|snap-gc-timeout)": _DURATION,
    r"resolved-ts\.advance-ts-interval|quota\.max-delay-duration|server\.grpc-keepalive-time(?:out)?": _DURATION,
    r"pessimistic-txn\.(?:wait-for-lock-timeout|wake-up-delay-duration)": _WAIT,
})
_OF_PD: Final = frozendict({
    r"lease|replication\.max-replicas|replication-mode\.dr-auto-sync\.(?:primary|dr)-replicas": _NUMBER,
    # In a map, TiDB Operator takes these only in quotes.
    r"replication\.strictly-match-label|(?:replication|schedule|pd-server)\.(?:enable|disable|use)-[\w-]+": _BOOLEAN,
    r"quota-backend-bytes": _PD_SIZE,
    r"election-interval": _PD_DURATION,
})
_OF_ROLES: Final = frozendict({"tikv": _OF_TIKV, "pd": _OF_PD})


def require_types(role: str, settings: Table, prefix: str = "") -> None:
    """Raise a UsageError if a server of this role could not read a value. It names the key after ``prefix``."""
    for key, value in each_setting(settings):
        if (wanted := _type_of(role, key)) and not wanted.accepts(value):
            hint = "" if _unquoted(value, wanted) is None else ": remove its quotes"
            shown = repr(value) if isinstance(value, float) else toml_value(value)  # toml_value writes 4.0 as 4
            raise UsageError(f"{prefix}{printable(key)} must be {wanted.noun}, not {printable(shown, 40)}{hint}")


def without_quotes(role: str, settings: dict[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the settings with numbers and booleans in place of their texts, and the keys of these."""
    values = {key: _unquoted(value, _type_of(role, key)) for key, value in each_setting(settings)}
    unquoted = {key: value for key, value in values.items() if value is not None}
    return laid_over(settings, table_of(unquoted)), list(unquoted)


def _type_of(role: str, key: str) -> _Type | None:
    for pattern, wanted in _OF_ROLES.get(role, {}).items():
        if re.fullmatch(pattern, key):
            return wanted
    if role != "tikv" or key.startswith("server.labels."):
        return None
    return _NUMBER if is_pool(key) else _SIZE if is_size(key) else None


def _unquoted(value: Any, wanted: _Type | None) -> int | bool | None:
    if wanted is _NUMBER and _is_text(value, r"[-+]?\d{1,18}"):
        return int(value)
    if wanted is _BOOLEAN and isinstance(value, str):
        return {"true": True, "false": False}.get(value.strip().lower())
    return None
