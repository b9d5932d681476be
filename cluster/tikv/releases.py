"""The settings, calls, gauges and failpoints that some releases of TiKV lack, each with the first release that has it.

A request is no way to find out: an old store may ignore it, end, or never answer. Before the harness uses a new name,
look it up in the sources at the tag of each release from ``OLDEST`` on. If all have it, add it to
``tests/cluster/tikv/looked_up_names.py`` instead. ``checkers/shipped/findings.toml`` has the known bugs.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.version_numbers import parse_version

Release = tuple[int, int, int]
Firsts = tuple[Release, ...]  # the first release in each line that got a backport, and then the first one of all others

OLDEST: Final[Release] = (7, 5, 0)  # that we support: we have compared our code with its sources

# The first release with each way to commit or to read.
MODES_SINCE: Final[Mapping[str, Release]] = frozendict({
    "follower": (4, 0, 0),
    "async": (5, 0, 0),
    "one-phase": (5, 0, 0),
    "stale": (5, 1, 0),
    "safe-ts": (5, 1, 0),
    "pipelined": (8, 0, 0),
})
FAIR_LOCKS_SINCE: Final[Release] = (7, 1, 0)  # the first release with long-term support that has them
KEYSPACES_SINCE: Final[Release] = (7, 1, 0)  # API version 2 needs them in PD
LIVE_SETTINGS_SINCE: Final[Release] = (7, 5, 0)  # an older store writes each change into its file
TITAN_REFUSES_TTL_SINCE: Final[Release] = (7, 5, 1)
IN_MEMORY_REFUSES_TTL_SINCE: Final[Release] = (8, 5, 0)  # the in-memory engine
# For the steps of ``fuzz``: a release that has the call, as have all later ones.
CALLS_SINCE: Final[Mapping[str, Release]] = frozendict({
    **MODES_SINCE,
    "read-committed-follower": MODES_SINCE["follower"],
    "lock-if-exists": (6, 5, 0),
    "fair-lock": FAIR_LOCKS_SINCE,
    "pipelined": (8, 1, 0),
    "shared-lock": (8, 5, 6),
})
# The same for programs of single requests. Those that came before ``OLDEST`` may be older than this says.
REQUESTS_SINCE: Final[Mapping[str, Release]] = frozendict({
    **{kind: CALLS_SINCE[kind] for kind in ("async", "one-phase", "lock-if-exists", "fair-lock", "pipelined")},
    **dict.fromkeys(("existence", "check-ts", "fast-assertions", "strict-assertions", "waits", "memory-locks"), OLDEST),
    **dict.fromkeys(("subscribe", "replicated", "flashback", "pipelined-locks", "no-old-value-cache"), OLDEST),
    "unlock-region": (8, 1, 0),
    "broadcast": (8, 5, 0),
    "pushing": (8, 5, 0),
    "shared-lock": CALLS_SINCE["shared-lock"],
    "commit-ts": (8, 5, 6),
})
SCANS_MEMORY_LOCKS_SINCE: Final[Release] = (7, 6, 0)  # before it, KvScanLock returns only the locks on disk
# The fields of answers that older stores leave empty.
FIELDS_SINCE: Final[Mapping[str, Release]] = frozendict.fromkeys(
    ("has_overlapped_rollback", "has_gc_fence", "gc_fence", "rollback_ts", "txn_lock_not_found"), (9, 0, 0)
)

# The settings that came after ``OLDEST``. A store ignores one that it lacks.
SETTINGS_SINCE: Final[Mapping[str, Firsts]] = frozendict({
    "gc.num-threads": ((7, 5, 1),),
    **{f"in-memory-engine.{key}": ((8, 5, 0),) for key in ("enable", "capacity", "gc-run-interval")},
    "pessimistic-txn.in-memory-instance-size-limit": ((8, 4, 0),),
    "pessimistic-txn.in-memory-peer-size-limit": ((8, 4, 0),),
    "raftstore.disk-hang-timeout": ((8, 5, 7),),
    "raftstore.max-apply-unpersisted-log-limit": ((8, 1, 0),),
    "server.graceful-shutdown-timeout": ((8, 5, 5),),
    "server.inspect-network-interval": ((8, 5, 5),),
    "server.snap-min-ingest-size": ((7, 5, 7), (8, 1, 2), (8, 4, 0)),
})
UNPERSISTED_ON_SINCE: Final[Release] = (8, 2, 0)  # before it, max-apply-unpersisted-log-limit is 0 by default
# Older releases have these settings too, but read them only when they start.
_CHANGEABLE_SINCE: Final[Mapping[str, Firsts]] = frozendict({
    "readpool.unified.max-tasks-per-worker": ((7, 6, 0),),
    "storage.flow-control.l0-files-threshold": ((7, 5, 7), (8, 4, 0)),
    "storage.flow-control.memtables-threshold": ((7, 5, 7), (8, 4, 0)),
})
# The failpoints that came after ``OLDEST``. A store accepts any name.
FAILPOINTS_SINCE: Final[Mapping[str, Firsts]] = frozendict({
    "apply_snapshot_finished": ((7, 5, 7), (8, 5, 3)),
    "propose_readindex_from_follower": ((8, 5, 6),),
    "resolved_ts_after_handle_change_log": ((8, 5, 6),),
    "region_apply_snap_before_write": ((9, 0, 0),),
})
# The gauges of ``leaks.py`` that came after ``OLDEST``.
GAUGES_SINCE: Final[Mapping[str, Firsts]] = frozendict({"tikv_cdc_grpc_connection_count": ((9, 0, 0),)})
# The executors of the coprocessor that came after ``OLDEST``. Pages are of 5.4, and batched tasks of 6.5.
INDEX_LOOKUP: Final = "IndexLookUp"
_EXECUTORS_SINCE: Final[Mapping[str, Firsts]] = frozendict({INDEX_LOOKUP: ((8, 5, 5),)})
# This preview is older than the later patches of 8.5, although its number is higher.
_EARLY_PREVIEW: Final = "9.0.0-beta.1"
_NOT_IN_EARLY_PREVIEW: Final = (
    "raftstore.disk-hang-timeout",
    "server.graceful-shutdown-timeout",
    "server.inspect-network-interval",
    "resolved_ts_after_handle_change_log",
    "region_apply_snap_before_write",
    "tikv_cdc_grpc_connection_count",
    INDEX_LOOKUP,
)


def release_of(version: str) -> Release | None:
    """Return the numbers of a version, or of the tag of an image; None for a word such as ``nightly``."""
    parsed = parse_version(version)
    return parsed.numbers if parsed and parsed.has_patch else None


def is_older(version: str, release: Release) -> bool:
    """Return whether a version, or the tag of an image, is certainly older than a release."""
    return (release_of(version) or release) < release


def lacks(version: str, name: str) -> bool:
    """Return whether a TiKV of this version certainly lacks a setting, a failpoint, a gauge or an executor."""
    if version.removeprefix("v") == _EARLY_PREVIEW:
        return name in _NOT_IN_EARLY_PREVIEW
    return _is_before(version, {**SETTINGS_SINCE, **FAILPOINTS_SINCE, **GAUGES_SINCE, **_EXECUTORS_SINCE}.get(name, ()))


def cannot_change(version: str, key: str) -> bool:
    """Return whether a running TiKV of this version certainly takes no new value for a setting."""
    return lacks(version, key) or _is_before(version, _CHANGEABLE_SINCE.get(key, ()))


def _is_before(version: str, firsts: Firsts) -> bool:
    if not firsts or (release := release_of(version)) is None:
        return False
    return release < next((first for first in firsts if first[:2] == release[:2]), firsts[-1])


def has_call(version: str, kind: str, calls: Mapping[str, Release] = CALLS_SINCE) -> bool:
    """Return whether a TiKV of this version certainly has one of the calls."""
    parsed, since = parse_version(version), calls[kind]
    if parsed is None or not parsed.has_patch:
        return False
    if not parsed.suffix:
        return parsed.numbers >= since
    # 9.0.0-beta.1 is older than 8.5.6, so a preview says nothing about a call that came in a patch release.
    return parsed.numbers > since and since[2] == 0


def release_name(release: Release) -> str:
    """Return ``7.5`` or ``8.5.2``."""
    return ".".join(map(str, release)).removesuffix(".0")


def versions_by_store(described: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the version of each store in ``Cluster.describe()``. Clusters list their stores in different ways."""
    stores = described.get("stores", {})
    return stores if isinstance(stores, Mapping) else {store["address"]: store["version"] for store in stores}


def older_store(described: Mapping[str, Any], release: Release) -> str:
    """Return a phrase with a store that is older than a release; empty if there is none."""
    versions = versions_by_store(described)
    older = (name for name, version in versions.items() if is_older(version, release))
    return next((f"the store {name} has version {versions[name]}" for name in older), "")


def lacking(described: Mapping[str, Any], names: Iterable[str], since: Mapping[str, Release]) -> list[str]:
    """Return the ``names`` of features that some store is too old for. ``since`` has the first release of each."""
    return [name for name in names if name in since and older_store(described, since[name])]


def require_modes(described: Mapping[str, Any], modes: Iterable[str]) -> None:
    """Raise an EnvironmentFailure if a store is too old for one of these ways to commit or to read."""
    if missing := lacking(described, modes, MODES_SINCE):
        mode = missing[0]
        since = MODES_SINCE[mode]
        option, verb = ("--read-from", "read") if mode in ("follower", "stale", "safe-ts") else ("--commit", "commit")
        raise EnvironmentFailure(
            f"{option} {mode} needs TiKV {release_name(since)} or newer, and {older_store(described, since)}: "
            f"use a newer TiKV, or another {verb} mode"
        )
