"""The logs of a cluster's containers, including containers that are gone."""

import asyncio
import shutil
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.hosts.docker.ownership import temporary_folder
from quorumquake.cluster.hosts.docker.remote import RemoteAccess


class ContainerLogs:
    """Reads and saves logs. All times are those of this machine, even if the engine is remote.

    Args:
        hosts: the cluster's own mapping, which changes when stores join or leave.
        remote: knows the clock of a remote engine.
    """

    def __init__(self, hosts: Mapping[str, DockerHost], remote: RemoteAccess | None) -> None:
        self._hosts = hosts
        self._remote = remote
        self._began = time.time()
        self._kept: tempfile.TemporaryDirectory[str] | None = None

    @property
    def _ahead_ns(self) -> int:
        return self._remote.ahead_ns if self._remote else 0

    def begin(self) -> None:
        """Note that a run begins now."""
        self._began = time.time()

    async def read(self, node: str, since_ns: int) -> bytes:
        """Return what the node's present container has logged since then."""
        return await self._hosts[node].read_log(since_ns + self._ahead_ns)

    async def keep(self, node: str) -> None:
        """Keep the log of a container that is about to be removed."""
        self._kept = self._kept or temporary_folder()
        await self._hosts[node].save_log(Path(self._kept.name) / f"{node}.log", 0)

    async def save(self, folder: Path, *, whole: bool) -> None:
        """Write ``NODE.log``: first the kept logs, then the present one, whole or since ``begin``."""
        await asyncio.to_thread(self._copy_kept, folder)
        since = 0 if whole else self._began + self._ahead_ns / 1e9
        jobs = (host.save_log(folder / f"{host.name}.log", since) for host in self._hosts.values())
        await asyncio.gather(*jobs, return_exceptions=True)

    def _copy_kept(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        for node in list(self._hosts):
            (folder / f"{node}.log").unlink(missing_ok=True)
        if self._kept is not None:
            shutil.copytree(self._kept.name, folder, dirs_exist_ok=True)
