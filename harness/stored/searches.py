"""Recognises the folder of a search, and which command has made it."""

import os
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.history.run_folder import FUZZ_RESULT, LATEST, read_if_sound

TALLY: Final = "tally.json"
ROUNDS: Final = "rounds"
RUNS_IN_MEMORY: Final = "simulated"
PROGRAMS: Final = "programs"


class _Kind(msgspec.Struct):
    seed: int  # required, so that the tally of ``soak``, which has no seed, does not match
    search: str = ROUNDS


def kind_of_search(folder: Path) -> str:
    """Return ``ROUNDS``, ``RUNS_IN_MEMORY`` or ``PROGRAMS``; empty if the folder has no sound tally."""
    found = read_if_sound(folder / TALLY, _Kind)
    return found.search if found else ""


def search_folder_at(path: Path) -> Path | None:
    """Return the folder of a search, given its path or that of a ``fuzz`` finding in it; None for any other path."""
    folder = path.parent if path.name in (TALLY, FUZZ_RESULT, "program.json") and path.is_file() else path
    if folder.is_dir() and folder.resolve().name.startswith("finding-"):
        folder = Path(os.path.normpath(folder / ".."))
    folder = followed(folder)
    is_search = (folder / FUZZ_RESULT).is_file() or kind_of_search(folder) or "Z-seed" in folder.name
    return folder if is_search and any((folder / name).is_file() for name in (TALLY, FUZZ_RESULT)) else None


def followed(path: Path | str) -> Path:
    """Return the target of the link ``latest``, which will lead elsewhere later. Return any other path as it is."""
    path = Path(path)
    return path.parent / path.readlink() if path.name == LATEST and path.is_symlink() else path
