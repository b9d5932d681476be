"""What a deep run in Docker has unless its options name faults: more of them than ``all``, and a wider bank."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.nemesis.registry import NEMESES, expand, why_unavailable

ADDED: Final = ("requests", "aimed", "store-power-loss")
# With 8 accounts, the clients mostly wait for each other's locks, and one delayed request stops them all.
WORKLOAD_OPTIONS: Final = {"bank": {"accounts": 40, "total": 4000}}


def with_added_faults(spec: RunSpec, given: Collection[str]) -> RunSpec:
    """Add those that cluster, client and machine allow. A short run may leave out the disruptive ones.

    ``given`` has the names of the workload's options that the user has set.
    """
    if not spec.may_add_faults:
        return spec
    wider = WORKLOAD_OPTIONS.get(spec.workload, {})
    if wider.keys().isdisjoint(given):
        spec = dataclasses.replace(spec, workload_options={**spec.workload_options, **wider})
    cluster = make_cluster(dataclasses.replace(spec, nemesis=ADDED))
    possible = [name for name in ADDED if not why_unavailable(name, cluster.capabilities(), cluster.nodes)]
    disruptive = [name for name in possible if any(fault.recovery_ms for fault in NEMESES[name].faults)]
    nemesis = expand([*spec.nemesis, *possible], {})
    return dataclasses.replace(spec, nemesis=nemesis, unnamed=(*spec.unnamed, *disruptive), added=ADDED)


def not_added(spec: RunSpec, cluster: Cluster) -> dict[str, str]:
    """Return the reason for each of them that the run cannot have."""
    missing = [name for name in spec.added if name not in (*spec.nemesis, *spec.left_out)]
    return {name: why_unavailable(name, cluster.capabilities(), cluster.nodes) for name in missing}
