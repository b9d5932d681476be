"""Writes and reads the archive with the files of one server: a tar file, compressed by gzip.

Compression makes sparse and preallocated files small. An archive may come from someone else, so Docker never gets it as
it is, but only its plain files and folders under new headers.
"""

import contextlib
import gzip
import shutil
import tarfile
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO, Any, Final

from quorumquake.cluster.tikv.setup.layout import CONFIG, FOLDER
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.kept_data import MOST_BYTES
from quorumquake.harness.system.memory import GB, MB, amount

MOST_UNPACKED: Final = 20 * GB  # of all servers together
MOST_FILES: Final = 200_000  # of one server
SPARE_BYTES: Final = 200 * MB  # stay free for the results and the report
_BLOCK: Final = 1 << 18


class ArchiveWriter:
    """Writes the archives of a cluster into a folder, within limits for all of them together.

    Attributes:
        size: the bytes of the finished archives.
        is_cancelled: another thread sets it to end ``write``.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._free = shutil.disk_usage(folder).free
        self._unpacked = 0
        self.size = 0
        self.is_cancelled = False

    def write(self, name: str, chunks: Iterable[bytes]) -> None:
        """Compress a tar stream into a new file. Raise an EnvironmentFailure as soon as it exceeds a limit."""
        with (self._folder / name).open("xb") as file:
            with gzip.GzipFile(fileobj=file, mode="wb", compresslevel=1) as packed:
                for chunk in chunks:
                    self._unpacked += packed.write(chunk)
                    self._require_room(self.size + file.tell())
            self.size += file.tell()
        self._require_room(self.size)

    def _require_room(self, size: int) -> None:
        if self.is_cancelled:
            raise EnvironmentFailure("the copy was cancelled")
        if size > MOST_BYTES:
            raise EnvironmentFailure(f"it takes more than {amount(MOST_BYTES)}, even compressed")
        if self._unpacked > MOST_UNPACKED:
            raise EnvironmentFailure(f"it takes more than {amount(MOST_UNPACKED)} before compression")
        if size > self._free - SPARE_BYTES:
            raise EnvironmentFailure(f"the disk of the run folder had only {amount(self._free)} free")


def verify_archives(paths: Iterable[Path]) -> list[dict[str, Any]]:
    """Read the archives of a cluster to their ends, and return the settings of each server.

    Raises:
        UsageError: one is missing or damaged or has a forbidden entry, or they are too large together.
    """
    settings = []
    unpacked = 0
    for path in paths:
        config = None
        with _opened(path) as archive:
            for entry, content in _safe_entries(archive):
                unpacked += entry.size
                if unpacked > MOST_UNPACKED:
                    raise tarfile.TarError(f"the data expands to more than {amount(MOST_UNPACKED)}")
                if content and f"/{entry.name}" == CONFIG:
                    config = content.read(_BLOCK)
            if config is None or len(config) == _BLOCK:
                raise tarfile.TarError("its configuration is missing or too long")
        settings.append(parse_toml(config, f"the configuration in {path}"))
    return settings


def data_stream(path: Path) -> Iterator[bytes]:
    """Yield a tar stream with the files of an archive, except for the configuration. Raises UsageError."""
    with _opened(path) as archive:
        for entry, content in _safe_entries(archive):
            if f"/{entry.name}" == CONFIG:
                continue
            yield entry.tobuf()
            while content and (block := content.read(_BLOCK)):
                yield block
            if padding := -entry.size % tarfile.BLOCKSIZE:
                yield bytes(padding)
    yield bytes(2 * tarfile.BLOCKSIZE)


class _ShortReads(gzip.GzipFile):
    """Refuses long reads, because ``tarfile`` loads an extended header of any size into memory."""

    def read(self, size: int | None = -1) -> bytes:
        if size is None or not 0 <= size <= _BLOCK:
            raise tarfile.TarError("a header is too long")
        return super().read(size)

    def require_end(self) -> None:
        """Read to the end of the file, where gzip compares the checksum."""
        if len(self.read(_BLOCK)) == _BLOCK:
            raise tarfile.TarError("it goes on after its last entry")


@contextlib.contextmanager
def _opened(path: Path) -> Iterator[tarfile.TarFile]:
    """Open an archive for a block that reads all entries, and then verify its checksum. Raises UsageError."""
    try:
        with open_regular(path) as file, _ShortReads(fileobj=file) as plain, tarfile.TarFile(fileobj=plain) as archive:
            yield archive
            plain.require_end()
    except (OSError, EOFError, ValueError, RecursionError, zlib.error, tarfile.TarError) as error:
        raise UsageError(f"cannot use {path}: {getattr(error, 'strerror', None) or error}") from None


def _safe_entries(archive: tarfile.TarFile) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
    """Yield a new header for each entry, with the content if it is a file. Raise a TarError for a forbidden entry."""
    files: set[str] = set()
    for number, found in enumerate(archive):
        if number >= MOST_FILES:
            raise tarfile.TarError(f"it has more than {MOST_FILES:,} files")
        path = PurePosixPath(found.name)
        if ".." in path.parts or not path.is_relative_to(FOLDER.lstrip("/")):
            raise tarfile.TarError(f"{printable(found.name)} is outside the folder of the server")
        entry = tarfile.TarInfo(str(path))
        if found.isdir():
            entry.type = tarfile.DIRTYPE
            entry.mode = 0o755
        elif found.islnk() and found.linkname in files:  # RocksDB links the files that it ingests
            entry.type = tarfile.LNKTYPE
            entry.linkname = found.linkname
        elif found.isreg() and found.size >= 0:
            entry.size = found.size
            files.add(entry.name)
        else:
            raise tarfile.TarError(f"{printable(found.name)} is neither a plain file nor a folder")
        yield entry, archive.extractfile(found) if found.isreg() else None
