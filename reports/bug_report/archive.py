"""Packs as many files of a run as GitHub accepts in one attachment."""

import io
import zipfile
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

ARCHIVE: Final = "bug-report.zip"
ARCHIVE_BYTES: Final = 25_000_000
_ENTRY_BYTES: Final = 1_024  # at most, for the two headers of a file
_CHUNK: Final = 1 << 20


class PackedRun(NamedTuple):
    """A ZIP file, the unpacked size of each file in it, and the files for which it had no room."""

    content: bytes
    sizes: dict[str, int]
    too_large: list[str]


def pack_run(folder: Path, names: Sequence[str], limit: int = ARCHIVE_BYTES) -> PackedRun:
    """Pack these files of a folder into at most ``limit`` bytes. Earlier names have priority."""
    content = io.BytesIO()
    sizes = {}
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        for name in names:
            if _deflates_into(folder / name, limit - content.tell() - _ENTRY_BYTES * len(names)):
                archive.write(folder / name, f"run/{name}")
                sizes[name] = (folder / name).stat().st_size
    return PackedRun(content.getvalue(), sizes, [name for name in names if name not in sizes])


def _deflates_into(path: Path, room: int) -> bool:
    """Return whether a file takes at most ``room`` bytes after compression."""
    if path.stat().st_size < room // 2:
        return True
    deflater = zlib.compressobj()
    with path.open("rb") as file:
        while room >= 0 and (chunk := file.read(_CHUNK)):
            room -= len(deflater.compress(chunk))
    return room >= len(deflater.flush())
