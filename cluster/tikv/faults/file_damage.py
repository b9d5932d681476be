"""Damages the files on the disk of a store that does not run. All functions block."""

import os
import random
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.api.inside_stores import Damage, FileSort
from quorumquake.cluster.linux.loop_disk import LoopDisk

# The files of snapshots have longer names.
_NAMES: Final[Mapping[FileSort, re.Pattern[str]]] = frozendict({
    "table": re.compile(r"\d+\.(?:sst|blob)"),
    "log": re.compile(r"\d+\.(?:raftlog|log)"),
    "manifest": re.compile(r"MANIFEST-\d+|CURRENT"),
})
# The property rocksdb.data.size, a varint. A table omits the prefix that a name shares with the one before it.
_DATA_SIZE: Final = re.compile(rb"data\.size([\x80-\xff]{0,9}[\x00-\x7f])")
# Values of rocksdb.column.family.name. At its start, a store reads "raft", and the beginning of "default".
_FAMILIES: Final = (b"write", b"write", b"write", b"default")


class DamagedFile(msgspec.Struct, frozen=True):
    """A file whose damage was read back.

    Attributes:
        path: below the folder of the store's data.
        size: in bytes, before the damage.
        at: the first byte that is wrong or missing.
    """

    path: str
    size: int
    at: int


def find_files(disk: LoopDisk, sort: FileSort) -> list[Path]:
    """Return the files of one kind that are not empty. In each folder, the oldest comes first."""
    paths = (Path(folder, name) for folder, _, names in os.walk(disk.data) for name in names)
    named = (path for path in paths if _NAMES[sort].fullmatch(path.name))
    return sorted(path for path in named if not path.is_symlink() and path.is_file() and path.stat().st_size)


def apply_damage(disk: LoopDisk, damage: Damage) -> list[DamagedFile]:
    """Damage some files, and return them; none if the store has no such file."""
    draw = random.Random(damage.seed)
    paths = find_files(disk, damage.files)
    if damage.how == "tear":
        return _tear(disk, paths, draw)
    if damage.files == "log":  # the older files may have nothing that the store still needs
        paths = list({path.parent: path for path in paths}.values())
    if damage.how == "flip-data":
        family = b"name" + draw.choice(_FAMILIES)
        paths = [path for path in paths if family in _read(disk, path)] or paths
    found = []
    for path in draw.sample(paths, min(damage.count, len(paths))):
        content = _read(disk, path)
        used = len(content.rstrip(b"\0")) or 1  # a log has room for later entries
        at = draw.randrange(_data_size(content) or used if damage.how == "flip-data" else used)
        if damage.how == "remove":
            path.unlink()
            found.append(DamagedFile(str(path.relative_to(disk.data)), len(content), 0))
            continue
        rest = bytes([content[at] ^ 1 << draw.randrange(8)]) + content[at + 1 :] if damage.how != "truncate" else b""
        if _replace(disk, path, content[:at] + rest):
            found.append(DamagedFile(str(path.relative_to(disk.data)), len(content), at))
    disk.sync()
    return found


def _data_size(content: bytes) -> int:
    """Return how many bytes at the beginning of a RocksDB table hold keys and values; 0 if the file does not say."""
    numbers = _DATA_SIZE.findall(content)
    size = sum((byte & 0x7F) << 7 * place for place, byte in enumerate(numbers[-1])) if numbers else 0
    return size if size < len(content) else 0


def _tear(disk: LoopDisk, paths: list[Path], draw: random.Random) -> list[DamagedFile]:
    """Simulate torn writes: cut the power, then write a part of the unsynced data back to each log."""
    written = {path: _read(disk, path) for path in paths}
    disk.lose_power()
    found = []
    ended: set[Path] = set()  # the folders whose log ends in an earlier file
    for path, content in written.items():
        kept = _read(disk, path) if path.exists() else None
        if kept == content or path.parent in ended:
            continue
        ended.add(path.parent)
        if kept is None:
            continue
        first = _common_length(kept, content)
        end = len(content) - _common_length(kept.ljust(len(content), b"\0")[: len(content)][::-1], content[::-1])
        if end - first > 1:
            at = draw.randrange(first + 1, end)
            if _replace(disk, path, content[:at] + kept[at:]):
                found.append(DamagedFile(str(path.relative_to(disk.data)), len(content), at))
    disk.sync()
    return found


def _common_length(one: bytes, other: bytes) -> int:
    differences = (at for at, (ours, theirs) in enumerate(zip(one, other, strict=False)) if ours != theirs)
    return next(differences, min(len(one), len(other)))


def _read(disk: LoopDisk, path: Path) -> bytes:
    with disk.opened(str(path)) as descriptor, open(descriptor, "rb", closefd=False) as file:
        return file.read()


def _replace(disk: LoopDisk, path: Path, content: bytes) -> bool:
    """Overwrite a file in place, and return whether it then has this content."""
    with disk.opened(str(path), os.O_WRONLY) as descriptor, open(descriptor, "wb", closefd=False) as file:
        file.write(content)
        file.truncate()
    return _read(disk, path) == content
