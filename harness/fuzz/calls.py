"""Decides which kinds of steps a cluster gets. It never tries a call, because an unknown one can crash TiKV."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from quorumquake.cluster.tikv.releases import CALLS_SINCE, Release, has_call, is_older, release_name
from quorumquake.harness.core.errors import UsageError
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
