"""Where the disks of nodes are: in ``ROOT/ENGINE/CLUSTER/NODE``. They are found there after a crash of the harness.

They are outside Docker's own folders, so that the engine never waits for a frozen one when it removes a container.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.linux.loop_disk import LoopDisk, why_no_disks
from quorumquake.harness.core.errors import EnvironmentFailure

ROOT: Final = Path("/var/lib/quorumquake/disks")


@functools.lru_cache(maxsize=8)
def folder_of(engine: Engine) -> Path:
    """The folder for an engine's clusters. Another engine of this machine may have clusters of the same names."""
    about = engine.call_blocking(engine.api.info)
    return ROOT / hashlib.sha256(f"{about.get('ID')} {about.get('DockerRootDir')}".encode()).hexdigest()[:12]


def clusters_with_disks(engine: Engine) -> list[str]:
    """The names of the clusters that have disks, whether or not their containers exist. Blocks."""
    return sorted(each.name for each in folder_of(engine).glob("*")) if any(ROOT.glob("*/*")) else []


@contextlib.contextmanager
def removing_disks(engine: Engine, cluster: str) -> Iterator[list[str]]:
    """Thaw the disks of a cluster, let the block remove its containers, then remove the disks. Blocks.

    Yields the folders of the disks.

    Raises:
        EnvironmentFailure: a disk cannot be removed.
    """
    if not any(ROOT.glob(f"*/{cluster}")) or not (folder := folder_of(engine) / cluster).exists():
        yield []
        return
    if os.geteuid() != 0:
        raise EnvironmentFailure(f"the cluster {cluster!r} has disks, and {why_no_disks()}: remove it as root")
    disks = [LoopDisk(each) for each in sorted(folder.glob("*"))]
    try:
        for disk in disks:
            disk.thaw()
        yield [str(disk.folder) for disk in disks]
        for disk in disks:
            disk.remove()
        with contextlib.suppress(FileNotFoundError):
            folder.rmdir()
    except OSError as error:
        raise EnvironmentFailure(f"cannot remove the disks in {folder}: {error.strerror}") from None
