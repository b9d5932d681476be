"""The faults that a deep run in Docker has beyond ``all``, unless its options name faults."""

from __future__ import annotations

import dataclasses
from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.nemesis.registry import NEMESES, expand, why_unavailable

ADDED: Final = ("requests", "aimed", "store-power-loss")


def with_added_faults(spec: RunSpec) -> RunSpec:
    """Add those that cluster, client and machine allow. A short run may leave out the disruptive ones."""
    if not spec.may_add_faults:
        return spec
    cluster = make_cluster(dataclasses.replace(spec, nemesis=ADDED))
    possible = [name for name in ADDED if not why_unavailable(name, cluster.capabilities(), cluster.nodes)]
    disruptive = [name for name in possible if any(fault.recovery_ms for fault in NEMESES[name].faults)]
    nemesis = expand([*spec.nemesis, *possible], {})
    return dataclasses.replace(spec, nemesis=nemesis, unnamed=(*spec.unnamed, *disruptive), added=ADDED)


def not_added(spec: RunSpec, cluster: Cluster) -> dict[str, str]:
    """Return the reason for each of them that the run cannot have."""
    missing = [name for name in spec.added if name not in (*spec.nemesis, *spec.left_out)]
    return {name: why_unavailable(name, cluster.capabilities(), cluster.nodes) for name in missing}
