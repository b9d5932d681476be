"""Decides which kinds of steps a cluster gets. It never tries a call, because an unknown one can crash TiKV."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from quorumquake.checkers.shipped.feed_panics import FEED_PANICS
from quorumquake.cluster.tikv.releases import (
    CALLS_SINCE,
    FIELDS_SINCE,
    REQUESTS_SINCE,
    SCANS_MEMORY_LOCKS_SINCE,
    Release,
    has_call,
    is_older,
    release_name,
)
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.records.fuzz.request_steps import FLASHBACK_IN_MEMORY
from quorumquake.harness.records.fuzz.requests import UNKNOWN_FIELD
from quorumquake.harness.records.fuzz.steps import EDGES, ORDERS, SUBSCRIBE
from quorumquake.harness.records.shipped import shipped_findings

_SHARED_LOCK: Final = "shared-lock"
_ONLY_OURS: Final = (*ORDERS, *EDGES, SUBSCRIBE, "repeat", "open-scan", "open-reverse-scan")


def left_out(versions: Sequence[str], *, own_cluster: bool, vouched: Collection[str] = ()) -> dict[str, str]:
    """Return the kinds of steps that stores of these versions must not get, each with the reason.

    Args:
        versions: the versions that the stores report.
        own_cluster: whether the harness has created the cluster. Other clusters get no step that could harm them.
        vouched: the kinds that the user names in ``--with``. They are allowed if the versions do not show whether the
            stores have them. A user's cluster also gets shared locks only in this way.

    Raises:
        UsageError: a store is too old for a vouched kind.
    """
    reasons = too_new(versions, CALLS_SINCE, vouched)
    if not own_cluster:
        reasons |= dict.fromkeys(_ONLY_OURS, "the cluster is not ours")
        reasons["read-committed-follower"] = "the cluster is not ours, and tikv#20000 could harm it"
        # No release has the fix, and the cluster's own garbage collection can meet the locks that a program leaves.
        if _SHARED_LOCK not in vouched and not any(
            is_older(version, CALLS_SINCE[_SHARED_LOCK]) for version in versions
        ):
            panic = shipped_findings()["shared-lock-panic"].link
            reasons[_SHARED_LOCK] = f"the cluster is not ours, and a store could panic ({panic}); --with adds it"
    return reasons


def too_new(versions: Sequence[str], calls: Mapping[str, Release], vouched: Collection[str]) -> dict[str, str]:
    """Return the calls that a store of these versions may lack, each with the reason.

    Raises:
        UsageError: a store is too old for a vouched kind.
    """
    reasons: dict[str, str] = {}
    for kind, since in calls.items():
        lacking = [version for version in versions or [""] if not has_call(version, kind, calls)]
        if kind in vouched and (older := [version for version in lacking if is_older(version, since)]):
            raise UsageError(f"--with {kind} needs TiKV {release_name(since)} or newer, and a store has {older[0]}")
        if lacking and kind not in vouched:
            reason = f"a store has the version {lacking[0]}" if lacking[0] else "a version is unknown"
            reasons[kind] = reason if is_older(lacking[0], since) else f"{reason}; try --with if it is new enough"
    return reasons


def requests_left_out(
    versions: Sequence[str], vouched: Collection[str], *, replicas: int, has_ttl: bool
) -> dict[str, str]:
    """Return the kinds of single requests that some build may lack, each with the reason. Raises like ``too_new``."""
    reasons = too_new(versions, REQUESTS_SINCE, vouched)
    for known in (shipped_findings()[name] for name in FEED_PANICS):
        if any(map(known.affects, versions)):
            reasons["subscribe"] = f"it can make TiKV panic: {known.link}"
    if any(map((known := shipped_findings()["unprotected-rollback"]).affects, versions)):
        reasons["wait"] = f"a rollback without a record can stop the resolved timestamp: {known.link}"
    # The clients avoid this bug by resolving the locks in memory, so a scan must show them.
    if older := [version for version in versions if is_older(version, SCANS_MEMORY_LOCKS_SINCE)]:
        reasons[FLASHBACK_IN_MEMORY] = f"it can hang on TiKV {older[0]}: {shipped_findings()['stuck-flashback'].link}"
    if replicas == 1:
        reasons["change-leader"] = "it needs --kv 3"
    if not has_ttl:
        reasons |= dict.fromkeys(("ttl", "expiring"), "it needs API version 2, as with --keyspace DEFAULT")
    return reasons


def lacking_fields(versions: Collection[str]) -> tuple[str, ...]:
    """Return the fields of answers that one of these versions may lack, and another one may have.

    ``UNKNOWN_FIELD`` stands for all that our kvproto lacks: we cannot know which version has added them.
    """
    if len(set(versions)) == 1:
        return ()
    named = (name for name in FIELDS_SINCE if not all(has_call(version, name, FIELDS_SINCE) for version in versions))
    return (*named, UNKNOWN_FIELD)
