"""Limits how often the processes of a control group may write to a device. The limit ends with the group."""

import contextlib
import re
import subprocess
import sys
import time
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final

from quorumquake.cluster.linux.loop_disk import BLOCK
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.system_files import cgroups_of, system_text

_CGROUPS: Final = Path("/sys/fs/cgroup")
_VERSION_1: Final = "blkio.throttle.write_iops_device"
_VERSION_2: Final = "io.max"
_TRIAL_S: Final = 3.0
# Only direct writes wait for the limit, and they need an aligned buffer. The dd of uutils lacks one, and then writes
# through the page cache without a word.
_WRITE: Final = f"""
import fcntl, mmap, os, sys
group, file, count = sys.argv[1], *map(int, sys.argv[2:])
block = mmap.mmap(-1, {BLOCK})
fcntl.fcntl(file, fcntl.F_SETFL, os.O_DIRECT)
os.write(os.open(group, os.O_WRONLY), b"0")
os.write(1, b".")
for _ in range(count):
    os.write(file, block)
os._exit(0)
"""


def why_no_write_limit() -> str:
    """Return why the kernel cannot limit writes; empty if it can."""
    if (_CGROUPS / "blkio" / _VERSION_1).exists() or "io" in system_text(_CGROUPS / "cgroup.controllers").split():
        return ""
    return "a slow disk needs control groups with the controller blkio or io"


class WriteLimit:
    """The limit for the control group of a process, on the device ``MAJOR:MINOR``.

    Raises:
        EnvironmentFailure: the process has ended, or has no group of its own that can be limited.
    """

    def __init__(self, pid: int, device: str) -> None:
        self._device = device
        self._file = _file_of(pid)

    def set(self, iops: int) -> None:
        """Allow so many writes a second; 0 removes the limit. Harmless if the group is gone."""
        limit = str(iops) if self._file.name == _VERSION_1 else f"wiops={iops or 'max'}"
        try:
            with self._file.open("r+") as file:
                file.write(f"{self._device} {limit}")
        except OSError as error:
            if self._file.exists():
                raise EnvironmentFailure(f"cannot change {self._file}: {error.strerror}") from None

    def get(self) -> int:
        """Return the limit as the kernel reports it; 0 if there is none."""
        with contextlib.suppress(OSError):
            if found := re.search(rf"^{self._device} (?:.*wiops=)?(\d+)$", self._file.read_text(), re.MULTILINE):
                return int(found[1])
        return 0

    def time_writes(self, descriptor: int, count: int) -> float:
        """Let a new process of the group write so many blocks to a file, one by one. Blocks for a few seconds at most.

        Returns the seconds that this took, or after which it was given up; 0 if it failed.
        """
        command = [
            sys.executable,
            "-I",
            "-S",
            "-c",
            _WRITE,
            self._file.with_name("cgroup.procs"),
            str(descriptor),
            str(count),
        ]
        with subprocess.Popen(command, stdout=PIPE, stderr=DEVNULL, pass_fds=[descriptor]) as writer:  # noqa: S603
            assert writer.stdout is not None
            writer.stdout.read(1)  # a slow start of Python must not pass for a slow disk
            began = time.monotonic()
            try:
                if writer.wait(_TRIAL_S):
                    return 0.0
            except subprocess.TimeoutExpired:
                writer.kill()
            return time.monotonic() - began


def _file_of(pid: int) -> Path:
    for controllers, group in cgroups_of(pid):
        root, name = (_CGROUPS / controllers, _VERSION_1) if controllers else (_CGROUPS, _VERSION_2)
        if group != "/" and (file := root / group.lstrip("/") / name).exists():
            return file
    raise EnvironmentFailure(f"process {pid} has no control group in which its writes can be limited")
