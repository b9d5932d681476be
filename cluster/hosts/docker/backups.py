"""One folder of this machine that all stores of a cluster share for their backups, and its faults.

A task has one path for all stores. So each store reaches the folder through its own link, which a fault redirects.
"""

import asyncio
import errno
import os
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from docker.types import Mount

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.api.backups import DISTURB_STORAGE, BackupFolder, NoSharedFolder
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.linux.slow_opens import SlowOpens
from quorumquake.harness.core.errors import EnvironmentFailure

_MOUNT_POINT: Final = "/backups"  # in a store's container
_LINK: Final = f"{_MOUNT_POINT}/own/storage"
# Where the link leads, and the error that a new file then gets. Unlike permissions, these stop root too.
_TARGETS: Final = frozendict({
    "": ("../files", 0),
    "unwritable": ("plain-file", errno.ENOTDIR),
    "full": ("../full", errno.ENOSPC),
})
_FULL: Final = frozendict({
    f"{_MOUNT_POINT}/full": "size=4k,nr_inodes=1,mode=777"
})  # a tmpfs whose only inode is its root


class SharedBackupFolder:
    """Implements ``cluster.api.backups.BackupStorage``, once it is enabled.

    Args:
        state_of: returns the state of a store.
        find_folder: returns the path of the shared folder on this machine. It may block.
    """

    def __init__(self, state_of: Callable[[str], Awaitable[ServerState]], find_folder: Callable[[], Path]) -> None:
        self._state_of = state_of
        self._find_folder = find_folder
        self._folder = Path()
        self._is_enabled = False
        self._delays: dict[str, SlowOpens] = {}

    def enable(self, *, shares_machine: bool) -> None:
        """Give the folder to all stores that are created from now on. Raises EnvironmentFailure."""
        if not shares_machine or os.geteuid() != 0:
            raise NoSharedFolder("--backups needs root, and a Docker engine that shares this machine")
        self._is_enabled = True

    @property
    def paths(self) -> BackupFolder:
        """The paths of the folder on this machine and in the stores. It exists only once a store has been created."""
        return BackupFolder(self._folder / "files", _LINK)

    def offered(self) -> dict[str, Capability]:
        """Return the capability that the faults need."""
        return {DISTURB_STORAGE: Capability.unless("" if self._is_enabled else "it needs --backups")}

    def mounts_for(self, node: str) -> tuple[list[Mount], dict[str, str]]:
        """Create what a new store needs, and return its binds and its tmpfs. Blocks."""
        if not self._is_enabled:
            return [], {}
        self._folder = self._find_folder()
        own = self._folder / node
        with EnvironmentFailure.wrapping(OSError, f"cannot make the folder of the backups in {own}"):
            own.mkdir(parents=True, exist_ok=True)
            (own / "plain-file").touch()
            self.paths.here.mkdir(exist_ok=True)
            self.paths.here.chmod(0o777)  # an image may run TiKV as any user
            if not (own / "storage").is_symlink():  # an upgraded store keeps its fault
                self._redirect(node, "")
        return [
            Mount(f"{_MOUNT_POINT}/own", str(own), "bind"),
            Mount(f"{_MOUNT_POINT}/files", str(self.paths.here), "bind"),
        ], dict(_FULL)

    def _redirect(self, node: str, how: str) -> None:
        link = self._folder / node / "next"
        link.unlink(missing_ok=True)
        link.symlink_to(_TARGETS[how][0])
        link.replace(link.with_name("storage"))

    async def _link_in_container(self, node: str) -> Path | None:
        """Return the link within the store's container; None if the store does not run."""
        pid = (await self._state_of(node)).pid
        return Path(f"/proc/{pid}/root{_LINK}") if pid else None

    async def block_storage(self, node: str, how: str) -> Evidence:
        """Redirect a store's link to the folder, and verify the fault by a test write.

        A dead store needs no test write: it follows the new link when it starts again.
        """
        self._redirect(node, how)
        link = await self._link_in_container(node)
        number = await asyncio.to_thread(_try_write, link) if link else errno.ENOENT
        if number in (errno.ENOENT, errno.ESRCH):  # its process is gone
            return Evidence(verified=True, measured={"link": _TARGETS[how][0]})
        return Evidence(number == _TARGETS[how][1], {"test_write": os.strerror(number)})

    async def slow_storage(self, node: str, delay_ms: int) -> Evidence:
        """Delay the store's mount of the folder; verified by the time of a test write."""
        if old := self._delays.pop(node, None):
            old.close()
        if not delay_ms or (link := await self._link_in_container(node)) is None:
            return Evidence(verified=not delay_ms, measured={})
        files = link.parent.with_name("files")
        try:
            self._delays[node] = SlowOpens(files, delay_ms / 1000)
        except OSError as error:
            return Evidence(verified=False, measured={"error": f"fanotify: {error.strerror}"})
        began = time.monotonic()
        await asyncio.to_thread(_try_write, files)
        took_ms = round(1000 * (time.monotonic() - began))
        return Evidence(took_ms >= delay_ms, {"test_write_ms": took_ms})

    def close(self) -> None:
        """End all delays."""
        while self._delays:
            self._delays.popitem()[1].close()


def _try_write(folder: Path) -> int:
    """Create a file and remove it; return the errno, or 0."""
    try:
        (folder / "test-write").open("wb").close()
        (folder / "test-write").unlink(missing_ok=True)
    except OSError as error:
        return error.errno or errno.EIO
    return 0
