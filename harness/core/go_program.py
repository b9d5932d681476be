"""Finds the Go program of quorumquake: in the installed wheel, or in the user's cache folder.

It runs client-go for a real cluster, and reads long histories. ``cluster.tikv.clients.client_go.build`` builds it.
"""

from __future__ import annotations

import functools
import hashlib
import os
import platform
import sys
from pathlib import Path
from typing import Final

_FOLDER: Final = Path(__file__).parents[2] / "cluster" / "tikv" / "clients" / "client_go"
SOURCES: Final = _FOLDER / "program"
PACKAGED: Final = _FOLDER / "built"  # a folder that only the wheels for a platform have


@functools.cache
def built_program() -> Path:
    """The path at which the program is or will be."""
    name = program_name(sys.platform, platform.machine())
    if (packaged := PACKAGED / name).exists():
        return packaged
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / "quorumquake" / "client-go" / name


def program_name(system: str, machine: str) -> str:
    """The file name of the program for a platform. Other sources have another name, so no outdated program is found.

    Args:
        system: ``sys.platform`` there.
        machine: ``platform.machine()`` there.
    """
    content = hashlib.sha256(f"{system} {machine}".encode())
    for source in sorted(each for each in SOURCES.rglob("*.*") if not each.name.endswith("_test.go")):
        content.update(b"%s\0%s\0" % (source.relative_to(SOURCES).as_posix().encode(), source.read_bytes()))
    return content.hexdigest()[:16]
