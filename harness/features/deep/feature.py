"""What ``--deep`` and ``--value-size`` change in the plan of a run, and where they do not work."""

from __future__ import annotations

from typing import Any, Final

from quorumquake.cluster.api import COLLECT_GARBAGE
from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.features.deep.safe_point import SafePoint
from quorumquake.nemesis.schedule_builder import Elections
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.registry import workload_class

STORES: Final = 4  # one more than a region has replicas, so that replicas can move
_MODES: Final = ("locks", "commit", "read-from")
# How long a leader must be away to lose its office for certain. An election ends after 4 s with the deep settings, and
# after 20 s without them; PD's leader has a lease of 5 s.
_QUICK: Final = Elections(region_ms=8_000, pd_ms=10_000)
_USUAL: Final = Elections(region_ms=25_000, pd_ms=10_000)


def deep_defaults(workload: str, *, new_servers: bool) -> dict[str, Any]:
    """Return the options that a deep run has unless the user gives others."""
    has_transactions = getattr(workload_class(workload), "has_transactions", False)
    options = dict.fromkeys(("value-size", *_MODES) if has_transactions else (), MIXED)
    return options | ({"kv": STORES} if new_servers else {})


def require_depth(spec: RunSpec) -> None:
    """Raise a UsageError if the run cannot be deep, or cannot pad its values. This asks no server."""
    option = "--deep" if spec.deep else "--value-size" if spec.padded_to else ""
    if option and spec.target:
        raise UsageError(f"{option} does not work with --target: the service has transactions of its own")
    if option and spec.uses_sql:
        raise UsageError(f"{option} is for TiKV, not for an SQL database: omit it")
    if spec.deep and not spec.cluster_choice.owned:
        others = " ".join(f"--{name} {MIXED}" for name in ("value-size", *_MODES))
        raise UsageError(
            f"--deep changes servers and collects garbage, so it needs --cluster sim or docker; on your own cluster, "
            f"use {others}"
        )
    if spec.deep and spec.uses_library and spec.client != CLIENT_GO:
        raise UsageError(f"--deep does not work with {spec.client}, which collects no garbage; add --client client-go")


def keeps_settings(spec: RunSpec) -> bool:
    """Return whether the run is deep, but its servers were started before and without the deep settings."""
    return spec.deep and not spec.simulated and spec.docker is None


def elections_of(spec: RunSpec) -> Elections | None:
    """Return how long faults must last that aim at a leader; None if they need not depose it."""
    if not spec.deep:
        return None
    return _USUAL if keeps_settings(spec) else _QUICK


def others_may_collect(spec: RunSpec, workload: Workload) -> bool:
    """Return whether the cluster was there before the run, and the run leaves garbage collection to others."""
    choice, collects = spec.cluster_choice, spec.deep or COLLECT_GARBAGE in getattr(workload, "needs", ())
    return choice.real_tikv and not choice.new_servers and not collects


def follow_safe_point(spec: RunSpec, workload: Workload) -> SafePoint | None:
    """Make the safe point of a deep run, and let the workload know its bounds."""
    if not spec.deep:
        return None
    written = [op.modes.get("staleness_ms", 0) for op in spec.operations or ()]
    safe_point = SafePoint(max(round(spec.staleness_s * 1000), getattr(workload, "reach_ms", 0), *written))
    if isinstance(workload, TxnWorkload):
        workload.oldest_ts = lambda: safe_point.bounds.oldest_ts
    return safe_point
