"""The files through which other terminals find a running lab. They have its token, so only their user can read them.

A lab holds a lock on its file. A file without a lock is stale, and its port may belong to another program by now.
"""

import contextlib
import fcntl
import os
import secrets
import socket
import stat
from collections.abc import Iterator
from pathlib import Path

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.records.orders import Address
from quorumquake.harness.system.go_program import cache_folder


class RunningLab(msgspec.Struct, frozen=True):
    """A lab of this user on this machine. ``title`` helps to choose among several."""

    address: Address
    title: str
    folder: str = msgspec.field(default_factory=lambda: ascii(Path.cwd()))  # a path need not be valid Unicode

    def is_meant(self, port: int | None) -> bool:
        """Whether it has this port, or without one, whether it was started in the current folder."""
        return port == self.address.port if port else self.folder == ascii(Path.cwd())


@contextlib.contextmanager
def published(lab: RunningLab) -> Iterator[None]:
    """Let other terminals find a lab during the block. Raises EnvironmentFailure."""
    folder = _folders()[0]
    folder.mkdir(0o700, parents=True, exist_ok=True)
    if not _is_private(folder):
        raise EnvironmentFailure(f"{folder} would hold the lab's token, but is not a folder that only you can open")
    draft = folder / secrets.token_hex(8)
    path = draft.with_suffix(".json")
    with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb", buffering=0) as file:  # noqa: PTH123
        try:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.write(msgspec.json.encode(lab))
            draft.rename(path)
            yield
        finally:
            draft.unlink(missing_ok=True)
            path.unlink(missing_ok=True)


def running_labs() -> list[RunningLab]:
    """Return the labs of this user, and remove the files of those that were killed."""
    paths = [path for folder in _folders() if _is_private(folder) for path in folder.glob("*.json")]
    return sorted(filter(None, map(_read, paths)), key=lambda lab: lab.address.port)


def find_lab(port: int | None) -> Address:
    """Return the address of the lab on this port, or of the only one in this folder, or else of the only one.

    Raises:
        EnvironmentFailure: no lab is running.
        UsageError: the port does not choose one.
    """
    labs = running_labs()
    if not labs:
        raise EnvironmentFailure("no lab is running: start one with `quorumquake lab`, as this user on this machine")
    chosen = [lab for lab in labs if lab.is_meant(port)] or ([] if port else labs)
    if len(chosen) == 1:
        return chosen[0].address
    problem = f"no lab has the port {port}" if port else f"{len(labs)} labs are running"
    raise UsageError(f"{problem}: give {' or '.join(f'--port {lab.address.port} ({lab.title})' for lab in labs)}")


def _read(path: Path) -> RunningLab | None:
    with contextlib.suppress(OSError, msgspec.MsgspecError), path.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return msgspec.json.decode(file.read(), type=RunningLab)
        path.unlink()
    return None


def _folders() -> list[Path]:
    """Return the folder for a new lab, and then the other one. Machines and, with sudo, users may share a cache."""
    in_cache = cache_folder(f"labs-{os.geteuid()}-{socket.gethostname()}")
    runtime = Path(os.environ.get("XDG_RUNTIME_DIR", ""))
    return [runtime / "quorumquake-labs", in_cache] if runtime.is_absolute() and _is_private(runtime) else [in_cache]


def _is_private(folder: Path) -> bool:
    try:
        found = folder.lstat()
    except OSError:
        return False
    return stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid() and not found.st_mode & 0o077
