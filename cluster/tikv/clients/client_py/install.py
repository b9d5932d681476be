"""Finds a CPython 3.11, and installs tikv-client for it in the user's cache."""

import contextlib
import functools
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from quorumquake.cluster.tikv.clients.build_cache import Say, build_lock
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.go_program import cache_folder

VERSION: Final = "0.0.4"  # the meaning of error messages is known for this version only
_FITS: Final = """
import platform, sys
if (sys.implementation.name, platform.machine()) == ("cpython", "x86_64"):
    print(sys.executable)
"""


@functools.cache
def find_python() -> str:
    """Return the path of a Python for which tikv-client has a wheel.

    Raises:
        EnvironmentFailure: the PATH has none.
    """
    for folder in os.get_exec_path():  # a version manager puts a command first that may not run
        if python := shutil.which("python3.11", path=folder):
            with contextlib.suppress(OSError):
                if found := _run(python, "-I", "-S", "-c", _FITS).stdout.strip():
                    return found
    raise EnvironmentFailure(
        f"tikv-client {VERSION} exists only for CPython 3.11 on x86-64: put a python3.11 on the PATH, "
        "or use --client client-go"
    )


def is_available() -> bool:
    """Whether this machine has a Python that can run tikv-client."""
    try:
        return bool(find_python())
    except EnvironmentFailure:
        return False


def library_folder() -> Path:
    """Return the folder of the cache from which that Python imports tikv-client. It may not exist yet."""
    return cache_folder("tikv-client") / VERSION


def install_library(say: Say = lambda _: None) -> Path:
    """Return the folder with tikv-client, after pip has installed it there if necessary.

    Raises:
        EnvironmentFailure: there is no such Python, or pip fails.
    """
    find_python()
    folder = library_folder()
    with build_lock(folder.with_name("lock"), "tikv-client", say):
        if not folder.exists():
            say("downloading tikv-client")
            with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
                install_packages(Path(scratch, VERSION), f"tikv-client=={VERSION}")
                Path(scratch, VERSION).rename(folder)
    return folder


def install_packages(folder: Path, *requirements: str) -> None:
    """Install wheels for CPython 3.11 into a folder with our own pip, because that Python may have no pip."""
    options = ["--quiet", "--disable-pip-version-check", "--python-version=3.11", "--only-binary=:all:"]
    done = _run(sys.executable, "-m", "pip", "install", *options, f"--target={folder}", *requirements)
    if done.returncode:
        reason = done.stderr.strip().rpartition("\n")[2]
        raise EnvironmentFailure(
            f"pip cannot install {requirements[0]} ({reason}): unpack its cp311 wheel into {library_folder()}"
        )


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
