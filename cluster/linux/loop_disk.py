"""A file system of our own: ext4 in a sparse image, on a loop device. All functions block, and need root.

The calls that freeze a file system or shut it down act on whichever one holds the descriptor. After a failed mount that
is the machine's own. So every change goes through ``LoopDisk.require_ours``, on the very descriptor that it then uses.
"""

import contextlib
import errno
import fcntl
import os
import secrets
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorumquake.cluster.linux.process import CAP_SYS_ADMIN, has_capabilities
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.system_files import system_text

PROGRAMS: Final = ("mkfs.ext4", "mount", "umount", "dd")
BLOCK: Final = 4096
PROBE_BLOCKS: Final = 100  # of the file for trial writes

_FREEZE: Final = 0xC0045877  # FIFREEZE
_THAW: Final = 0xC0045878  # FITHAW
_SHUT_DOWN: Final = 0x8004587D  # EXT4_IOC_SHUTDOWN
_WITHOUT_FLUSH: Final = struct.pack("I", 2)  # neither the data nor the journal

# Nothing is reserved for root, which the servers are. A sparse image reads as zeros, so nothing needs to be cleared.
_FORMAT: Final = ("-qF", "-m0", f"-b{BLOCK}", "-N65536", "-Jsize=32", "-Elazy_itable_init=1,lazy_journal_init=1")
_MOUNT_OPTIONS: Final = "loop,noatime,noinit_itable,nodev,nosuid"
_COMMAND_S: Final = 60.0
_RELEASE_S: Final = 30.0  # for the last user of a file system to let go of it
_DATA, _PROBE, _FILLER = "data", "probe", "filler"  # in the file system


class NotOurDisk(EnvironmentFailure):
    """A descriptor belongs to another file system than that of the image."""


def find_program(name: str) -> str | None:
    """Return the path of a program, also if it is in a folder for root that the PATH lacks."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")


def why_no_disks() -> str:
    """Return why this process cannot make disks; empty if it can."""
    if sys.platform != "linux" or os.geteuid() != 0 or not has_capabilities(CAP_SYS_ADMIN):
        return "faults of disks need root on Linux"
    if not Path("/dev/loop-control").exists():
        return "faults of disks need loop devices, which this machine lacks"
    absent = [name for name in PROGRAMS if not find_program(name)]
    return f"faults of disks need {absent[0]}: install it (Debian: apt install e2fsprogs mount)" if absent else ""


class LoopDisk:
    """The disk in a folder. The object has no state, so any process can take over.

    Attributes:
        data: the folder for a server. It exists only while the file system is mounted.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder.resolve()
        self.image = self.folder / "image"
        self.mount_point = self.folder / "mount"
        self.data = self.mount_point / _DATA
        self._reserve = self.folder / "reserve"
        self._frozen = self.folder / "frozen"  # a mark, because the kernel answers that only by freezing

    # The guard.

    def require_ours(self, descriptor: int) -> None:
        """Raise NotOurDisk unless the descriptor is on a loop device, and our image is behind that device."""
        if _image_behind(Path("/sys/dev/block") / _number(os.fstat(descriptor).st_dev)) != str(self.image):
            raise NotOurDisk(f"{self.mount_point} is not the file system of {self.image}, so it is left alone")

    @contextlib.contextmanager
    def opened(self, name: str = "", flags: int = os.O_RDONLY) -> Iterator[int]:
        """Open the root of the file system, or a file in it.

        Raises:
            NotOurDisk: it is another file system. Nothing was created in it.
        """
        with contextlib.ExitStack() as stack:
            try:
                descriptor = os.open(self.mount_point, os.O_RDONLY | os.O_DIRECTORY)
            except FileNotFoundError:
                raise NotOurDisk(f"{self.image} is not mounted") from None
            stack.callback(os.close, descriptor)
            self.require_ours(descriptor)
            if name:
                descriptor = os.open(name, flags | os.O_NOFOLLOW, 0o600, dir_fd=descriptor)
                stack.callback(os.close, descriptor)
                self.require_ours(descriptor)
            yield descriptor

    def _control(self, request: int, argument: bytes | int = 0) -> None:
        with self.opened() as root:
            fcntl.ioctl(root, request, argument)

    # Its life.

    def create(self, size: int, reserve: int = 0) -> None:
        """Make an image of so many bytes and mount it. ``reserve`` is the space that its server wants to stay free."""
        self.folder.mkdir(parents=True, mode=0o700)
        self._reserve.write_text(str(reserve))
        with self.image.open("xb") as file:
            file.truncate(size)
        _run("mkfs.ext4", *_FORMAT, str(self.image))
        self._mount()
        with self.opened(_PROBE, os.O_WRONLY | os.O_CREAT) as probe, self.opened() as root:
            os.mkdir(_DATA, dir_fd=root)
            os.write(probe, bytes(PROBE_BLOCKS * BLOCK))  # later writes replace these blocks, so they need no space
            os.fsync(probe)
            os.fsync(root)

    def _mount(self) -> None:
        self.mount_point.mkdir(exist_ok=True)
        _run("mount", "-t", "ext4", "-o", _MOUNT_OPTIONS, str(self.image), str(self.mount_point))

    def _unmount(self) -> None:
        """Unmount, and wait until the kernel has released the loop device, which it does by itself."""
        if self.is_attached() and not self.device() and self.is_frozen():
            self._mount()  # a frozen file system outlives its last mount, and only a mount can thaw it
        self.thaw()
        if self.device():
            _run("umount", "--lazy", str(self.mount_point))
        with contextlib.suppress(FileNotFoundError):
            self.mount_point.rmdir()  # this also ends the copies of the mount in other mount namespaces
        deadline = time.monotonic() + _RELEASE_S
        while self.is_attached():
            if time.monotonic() > deadline:
                raise EnvironmentFailure(f"a process still uses the file system of {self.image}: end it")
            time.sleep(0.02)

    def repair(self) -> None:
        """Mount the file system anew unless it takes a write: a power loss may have been left half done."""
        self.thaw()
        if not self.takes_writes():
            self._unmount()
            self._mount()

    def wipe(self) -> None:
        """Delete the files of the server."""
        with self.opened() as root:
            shutil.rmtree(_DATA, dir_fd=root)
            os.mkdir(_DATA, dir_fd=root)
            os.fsync(root)

    def remove(self) -> None:
        """Remove the mount, the loop device and the folder, as far as they exist."""
        self._unmount()
        for file in (self.image, self._reserve, self._frozen):
            file.unlink(missing_ok=True)
        with contextlib.suppress(FileNotFoundError):
            self.folder.rmdir()

    # Questions.

    def device(self) -> str:
        """Return ``MAJOR:MINOR`` of the loop device; empty if the file system is not mounted."""
        try:
            with self.opened() as root:
                return _number(os.fstat(root).st_dev)
        except NotOurDisk:
            return ""

    def is_attached(self) -> bool:
        """Whether a loop device has the image."""
        return any(_image_behind(device) == str(self.image) for device in Path("/sys/block").glob("loop*"))

    def is_frozen(self) -> bool:
        """Whether ``freeze`` was called, and ``thaw`` has not been since."""
        return self._frozen.exists()

    def is_filled(self) -> bool:
        """Whether ``fill`` was called, and ``free`` has not been since."""
        return os.path.exists(self.mount_point / _FILLER)  # noqa: PTH110 (it never raises)

    def reserve(self) -> int:
        """Return how many bytes the disk's server wants to stay free, as given to ``create``."""
        return int(self._reserve.read_text())

    def space(self) -> tuple[int, int]:
        """Return how many bytes are free, and how many there are."""
        with self.opened() as root:
            found = os.fstatvfs(root)
        return found.f_bavail * found.f_frsize, found.f_blocks * found.f_frsize

    def takes_writes(self) -> bool:
        """Whether a synced write succeeds. Do not ask a frozen file system: it would hold this process for good."""
        try:
            with self.opened_probe() as probe:
                os.write(probe, bytes(BLOCK))
                os.fdatasync(probe)
        except OSError, NotOurDisk:
            return False
        return True

    def opened_probe(self) -> contextlib.AbstractContextManager[int]:
        """Return a context that yields a descriptor of the scratch file with which we test writes to this disk."""
        return self.opened(_PROBE, os.O_RDWR)

    # Faults.

    def lose_power(self) -> bool:
        """Discard all that is not on the disk yet, and mount it again. No process may use it.

        Returns whether a write was lost that was made just before, and not synced.
        """
        self.repair()
        witness = secrets.token_bytes(BLOCK)
        with self.opened_probe() as probe:
            os.write(probe, witness)
        self.shut_down()
        self._unmount()
        self._mount()
        with self.opened_probe() as probe:
            return os.read(probe, BLOCK) != witness

    def sync(self) -> None:
        """Write everything to the disk."""
        self.freeze()
        self.thaw()

    def shut_down(self) -> None:
        """Let the file system write nothing more, until it is mounted again."""
        self._control(_SHUT_DOWN, _WITHOUT_FLUSH)

    def freeze(self) -> None:
        """Let all writes wait. A process that waits so survives even SIGKILL until ``thaw``."""
        self._frozen.touch()
        with _unless(errno.EBUSY):
            self._control(_FREEZE)

    def thaw(self) -> None:
        """Let writes go on. Harmless if they do, or if nothing is mounted."""
        with contextlib.suppress(NotOurDisk):
            with _unless(errno.EINVAL):
                self._control(_THAW)
            self._frozen.unlink(missing_ok=True)

    def fill(self, leave: int) -> None:
        """Take all space but so many bytes. That takes none of the machine's, because nothing is written."""
        with self.opened(_FILLER, os.O_WRONLY | os.O_CREAT) as filler:
            step = self.space()[0] - leave
            while step >= BLOCK:
                try:
                    os.posix_fallocate(filler, os.fstat(filler).st_size, step // BLOCK * BLOCK)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                step = min(step // 2, self.space()[0] - leave)
            os.fsync(filler)  # the disk stays full through a power loss

    def free(self) -> None:
        """Give back what ``fill`` has taken."""
        with self.opened() as root, _unless(errno.ENOENT):
            os.unlink(_FILLER, dir_fd=root)
            os.fsync(root)

    def has_room(self) -> bool:
        """Whether a file can grow by a megabyte."""
        with self.opened_probe() as probe:
            try:
                with _unless(errno.ENOSPC):
                    os.posix_fallocate(probe, PROBE_BLOCKS * BLOCK, 1 << 20)
                    return True
                return False
            finally:
                os.ftruncate(probe, PROBE_BLOCKS * BLOCK)


@contextlib.contextmanager
def _unless(harmless: int) -> Iterator[None]:
    """Suppress the OSError with this number."""
    try:
        yield
    except OSError as error:
        if error.errno != harmless:
            raise


def _number(device: int) -> str:
    return f"{os.major(device)}:{os.minor(device)}"


def _image_behind(device: Path) -> str:
    """The file behind a device in sysfs; empty if it is no loop device, or has none."""
    return system_text(device / "loop" / "backing_file").removesuffix("\n")


def _run(program: str, *arguments: str) -> None:
    command = [find_program(program) or program, *arguments]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=_COMMAND_S, check=False)  # noqa: S603
    except (OSError, subprocess.TimeoutExpired) as error:
        raise EnvironmentFailure(f"{program} fails: {error}") from None
    if done.returncode:
        raise EnvironmentFailure(f"{program} fails for a node's disk: {' '.join(done.stderr.split())}")
