"""Says why a cluster has no spare store, to which a fault or a workload could move replicas.

Each function returns an empty text if the cluster has one.
"""

from typing import Final

from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.tikv.pd.placement import ZONES
from quorumquake.cluster.tikv.setup.layout import ClusterLayout, replicas_of
from quorumquake.cluster.tikv.setup.store_labels import why_not_replaced
from quorumquake.harness.config.docker_options import DockerOptions

LEAST_VOTERS: Final = 3  # with fewer, a region does not survive the loss of a store
PINNED: Final = "the placement rules say where the replicas are"


def why_irreplaceable(options: DockerOptions) -> str:
    """Return why a cluster with these options cannot replace a store with damaged files; empty if it can."""
    if options.has_rules:
        return f"no store can be replaced, because {PINNED}"
    replicas = replicas_of(options)
    if replicas < LEAST_VOTERS:
        return f"damaged files need at least {LEAST_VOTERS} replicas and a spare store"
    if options.kv <= replicas:
        return f"damaged files need a spare store: give --kv {replicas + 1}"
    return why_not_replaced(options.labels, replicas)


def why_no_placement(layout: ClusterLayout, zones: Zones | None, *, exists: bool) -> str:
    """Return why the workload ``placement`` cannot put its rules on a new cluster, or on one that ``exists``."""
    if layout.options.has_rules:
        return "placement would replace the placement rules of the cluster"
    if zones and len(zones.names) != ZONES:
        return f"placement needs {ZONES} zones"
    if sum(node.role == "tikv" for node in layout.nodes) <= ZONES:
        create = "use `quorumquake cluster up` with" if exists else "add"
        return f"placement needs more than {ZONES} stores; {create} --kv {ZONES + 1}"
    has_own = layout.options.labels and layout.options.labels.keys and not zones
    return "placement would replace the labels of the stores, and PD's rule for them" if has_own else ""
