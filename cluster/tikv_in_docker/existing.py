"""Interprets a cluster that was found in a Docker engine."""

import contextlib

import msgspec

from quorumquake.cluster.hosts.docker.objects import FoundCluster
from quorumquake.cluster.tikv.setup.layout import ClusterLayout, NodeSpec
from quorumquake.harness.config.docker_options import DockerOptions


def layout_of(found: FoundCluster) -> ClusterLayout | None:
    """The layout of a cluster that exists; None if its network is missing or has no valid options."""
    with contextlib.suppress(msgspec.MsgspecError):
        options = msgspec.json.decode(found.options, type=DockerOptions)
        nodes = (NodeSpec(*node) for node in found.nodes)
        return ClusterLayout(found.name, options, tuple(sorted(nodes, key=lambda node: node.role == "tidb")))
    return None


def is_orphaned(found: FoundCluster) -> bool:
    """Whether the creator of a cluster has ended, and it was created for one run or never completed."""
    layout = layout_of(found)
    completed = layout is not None and found.started >= sum(layout.options.counts.values())
    return not found.creator_runs and not (found.stays and completed)
