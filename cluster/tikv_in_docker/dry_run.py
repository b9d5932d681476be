"""A new cluster in Docker that can only be planned, for ``--dry-run`` on a machine without an engine."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.hosts.host import MachineLimits
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv.setup.versions import check_tags
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.library_facts import Library

ASSUMED: Final = (
    "no Docker engine answers, so this plan assumes one on this machine, with working helper containers and enough "
    "open files and space; on another machine, the same seed may get other faults"
)


class AssumedDockerCluster(DockerCluster):
    """Has the nodes and the capabilities that ``ASSUMED`` describes. Disks depend on the user's rights.

    The arguments are those of ``DockerCluster.new``.
    """

    def __init__(self, options: DockerOptions, client: Library, later_releases: Sequence[str]) -> None:
        for tag in later_releases:
            check_tags(options.version, tag)
        no_engine: Any = None
        super().__init__(no_engine, ClusterLayout.of("assumed", options), "for a run", client, *later_releases)

    def _find_limits(self) -> MachineLimits:
        return MachineLimits()

    def _disk_folder(self) -> Path:
        return Path(self.layout.name)
