"""Decides which kinds of single requests the builds get: only the kinds that every build certainly has."""

from collections.abc import Collection, Sequence

from quorumquake.checkers.shipped.feed_panics import FEED_PANICS
from quorumquake.cluster.tikv.releases import FIELDS_SINCE, REQUESTS_SINCE, SCANS_MEMORY_LOCKS_SINCE, has_call, is_older
from quorumquake.harness.fuzz.calls import too_new
from quorumquake.harness.records.fuzz.request_steps import FLASHBACK_IN_MEMORY
from quorumquake.harness.records.fuzz.requests import UNKNOWN_FIELD
from quorumquake.harness.records.shipped import shipped_findings


def left_out(versions: Sequence[str], vouched: Collection[str], *, replicas: int, has_ttl: bool) -> dict[str, str]:
    """Return the kinds of steps that no program may have, each with the reason. Raises like ``too_new``."""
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
