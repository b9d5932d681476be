"""What the builds of the drivers share: the lock on the cache, and the handling of a user's checkout."""

import contextlib
import fcntl
import functools
import hashlib
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from quorumquake.cluster.tikv.clients.checkout import Checkout
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.go_program import cache_folder

Say = Callable[[str], object]  # receives a sentence before a step that takes long
_SHOWN_LINES: Final = 60


@contextlib.contextmanager
def build_lock(path: Path, library: str, say: Say) -> Iterator[None]:
    """Hold a lock file, so that only one process builds at a time."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say(f"waiting for another process that builds {library}")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def workspace_of(checkout: Checkout) -> Path:
    """Return the folder of the cache in which the driver is built against a checkout."""
    return cache_folder(checkout.library) / "checkouts" / hashlib.sha256(os.fsencode(checkout.folder)).hexdigest()[:16]


def install_binary(binary: Path, target: Path) -> Path:
    """Copy a binary to ``target``, unless that exists. No other process sees a partial file."""
    if not target.exists():
        partial = target.with_suffix(f".{os.getpid()}")
        shutil.copy(binary, partial)
        partial.replace(target)
    return target


def keep_binary(binary: Path, checkout: Checkout) -> Path:
    """Return a copy that is named after its content, so that a later build does not change a running test's driver.

    It also removes the checkout's older copies that no running process uses. The caller must hold the build lock.
    """
    with binary.open("rb") as file:
        name = hashlib.file_digest(file, "sha256").hexdigest()[:16]
    folder = workspace_of(checkout).with_suffix(".binaries")
    folder.mkdir(exist_ok=True)
    kept = install_binary(binary, folder / name)
    _mark_as_used(kept)
    for other in set(folder.iterdir()) - {kept}:
        with contextlib.suppress(OSError), other.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            other.unlink()
    return kept


@functools.cache
def _mark_as_used(binary: Path) -> None:
    """Hold a shared lock on a binary until this process ends, because a run may start its driver again at any time."""
    fcntl.flock(os.open(binary, os.O_RDONLY), fcntl.LOCK_SH)


def build_failure(subject: str, errors: str) -> EnvironmentFailure:
    """Return the error for a driver that does not compile against ``subject``, with the compiler's first lines."""
    lines = errors.strip().splitlines() or ["the compiler ended without a message"]
    if len(lines) > _SHOWN_LINES:
        lines[_SHOWN_LINES:] = [f"... and {len(lines) - _SHOWN_LINES} more lines"]
    return EnvironmentFailure("\n".join([f"the driver cannot be built against {subject}:", *lines]))
