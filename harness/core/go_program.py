"""Finds the Go programs of quorumquake: in the installed wheel, or in the user's cache folder.

``cluster.tikv.clients.client_go.build`` builds them.
"""

from __future__ import annotations

import functools
import hashlib
import os
import platform
import sys
from pathlib import Path
from typing import Final, NamedTuple

_ROOT: Final = Path(__file__).parents[2]
PACKAGED: Final = Path(__file__).parent / "built"  # a folder that only the wheels for a platform have


class GoProgram(NamedTuple):
    """A program, and the folder of its Go module."""

    name: str
    sources: Path


CLIENT: Final = GoProgram("client-go", _ROOT / "cluster" / "tikv" / "clients" / "client_go" / "program")
READER: Final = GoProgram("reader", _ROOT / "harness" / "history" / "go_reader")  # of long histories
PROGRAMS: Final = (CLIENT, READER)


@functools.cache
def built_program(program: GoProgram) -> Path:
    """The path at which the program is or will be."""
    name = program_name(program, sys.platform, platform.machine())
    if (packaged := PACKAGED / name).exists():
        return packaged
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / "quorumquake" / program.name / name


def program_name(program: GoProgram, system: str, machine: str) -> str:
    """The file name of the program for a platform. Other sources have another name, so no outdated program is found.

    Args:
        program: the program.
        system: ``sys.platform`` there.
        machine: ``platform.machine()`` there.
    """
    content = hashlib.sha256(f"{system} {machine}".encode())
    for source in sorted(each for each in program.sources.rglob("*.*") if not each.name.endswith("_test.go")):
        content.update(b"%s\0%s\0" % (source.relative_to(program.sources).as_posix().encode(), source.read_bytes()))
    return content.hexdigest()[:16]
