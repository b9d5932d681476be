"""Records: the files of JSON lines that a run keeps beside its history, such as that of the change feed.

A run without a folder keeps the lines in memory, as its attachments.
"""

import errno
import os
from codecs import BOM_UTF8
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property, partial
from pathlib import Path
from typing import Any, NamedTuple, Protocol, Self

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import RECORD_SIZE, open_regular
from quorumquake.harness.core.text import printable

_UNDECODABLE = (ValueError, msgspec.MsgspecError, RecursionError)


def convert_or[T, D](value: Any, type_: type[T], default: D) -> T | D:
    """Return a part of a stored file as this type, or ``default`` if it is damaged or has another shape."""
    try:
        return msgspec.convert(value, type_)
    except msgspec.ValidationError:
        return default


class Folder(Protocol):
    """A run folder."""

    @property
    def path(self) -> Path:
        """Where it is."""
        ...


class UnusableRecord(UsageError):
    """A record is missing, unreadable or damaged. The text names the file, and has no full stop."""


class Record[E]:
    """The declaration of a record, as in ``FEED: Final = Record[Entry]("feed.jsonl", Entry)``.

    Args:
        file_name: its name in the run folder.
        entry_type: the type of a line, which is a struct or a union of tagged structs.
    """

    def __init__(self, file_name: str, entry_type: Any) -> None:
        self.name = file_name
        self._entry_type = entry_type

    def path(self, folder: Folder) -> Path:
        """Return the path of the file, which need not exist."""
        return folder.path / self.name

    def exists(self, folder: Folder | None, attachments: Mapping[str, list[bytes]]) -> bool:
        """Return whether a run has the record: in its folder, or without one in ``History.attachments``."""
        return self.name in attachments if folder is None else os.path.lexists(self.path(folder))

    def writer(self, folder: Folder) -> Writer[E]:
        """Return a writer for the file. A run without a folder needs ``Run.writer``."""
        return Writer(self.path(folder))

    def append(self, folder: Folder, entries: Iterable[E]) -> None:
        """Open the file, append the entries, and close it. Raises OSError."""
        with self.writer(folder) as writer:
            for entry in entries:
                writer.add(entry)

    def read(self, folder: Folder | None, attachments: Mapping[str, list[bytes]] | None = None) -> Entries[E]:
        """Return the entries in a folder, or without one those in ``History.attachments``. Nothing is read yet."""
        if folder is not None:
            return Entries(self.name, self._decode, partial(self._lines_in, folder))
        return Entries(self.name, self._decode, partial(self._attached, attachments or {}))

    def parse(self, lines: Iterable[bytes]) -> Entries[E]:
        """Return the entries of these lines, which keep their line feeds."""
        return Entries(self.name, self._decode, lambda: lines)

    @cached_property
    def _decode(self) -> Callable[[bytes], E]:
        return msgspec.json.Decoder(self._entry_type).decode

    def _lines_in(self, folder: Folder) -> Iterator[bytes]:
        most = RECORD_SIZE.most
        with open_regular(self.path(folder)) as file:
            while line := file.readline(most + 1):
                if len(line) > most:
                    raise UnusableRecord(f"{self.name} has a line that is longer than {RECORD_SIZE}")
                yield line

    def _attached(self, attachments: Mapping[str, list[bytes]]) -> list[bytes]:
        if self.name not in attachments:
            raise UnusableRecord(f"the history was given without its {self.name}")
        return attachments[self.name]


class BinaryRecord(NamedTuple):
    """The declaration of a record that has a format and a reader of its own. In a long run, each epoch has a part."""

    name: str

    def paths(self, folder: Folder) -> list[Path]:
        """Return the parts that exist."""
        return [*folder.path.glob(self.name), *sorted(folder.path.glob(f"epochs/*/{self.name}"))]

    def exists(self, folder: Folder | None, attachments: Mapping[str, list[bytes]]) -> bool:
        """Return whether a run has any part. Such a record is never an attachment."""
        del attachments
        return folder is not None and bool(self.paths(folder))


class Entries[E]:
    """The entries of a record. Each iteration reads it from the start, and holds one line at a time.

    It passes over byte order marks, blank lines, and a last line that a kill has cut short. So a record whose end
    matters needs an entry that marks the end. All other damage raises ``UnusableRecord`` after the earlier entries.

    Attributes:
        line: the number of the line that was read last.
    """

    def __init__(self, name: str, decode: Callable[[bytes], E], lines: Callable[[], Iterable[bytes]]) -> None:
        self._name = name
        self._decode = decode
        self._lines = lines
        self.line = 0

    def __iter__(self) -> Iterator[E]:
        return self._read(skips_damage=False)

    def sound(self) -> Iterator[E]:
        """Yield the entries, and skip damaged lines. No verdict may depend on them. Raises UnusableRecord."""
        return self._read(skips_damage=True)

    def damage(self, why: object) -> UnusableRecord:
        """Return the error for the line that was read last. A checker raises it at an entry that cannot be true."""
        return UnusableRecord(f"{self._name} is damaged in line {self.line:,}: {printable(str(why), 300)}")

    def _read(self, *, skips_damage: bool) -> Iterator[E]:
        decode = self._decode
        cut: UnusableRecord | None = None
        try:
            for self.line, line in enumerate(self._lines(), start=1):  # noqa: B020 (callers need it)
                if cut:
                    raise cut
                try:
                    entry = decode(line.removeprefix(BOM_UTF8))
                except _UNDECODABLE as error:
                    if skips_damage or not line.removeprefix(BOM_UTF8).strip():
                        continue
                    cut = self.damage(error)
                    if line.endswith(b"\n") or b"\r" in line:  # no kill leaves a carriage return
                        raise cut from None
                else:
                    yield entry
        except OSError as error:
            raise UnusableRecord(f"{self._name} cannot be read: {error.strerror or error}") from None


class Writer[E]:
    """Appends entries to a file, or to the attachment of a run without a folder. All methods raise OSError.

    Each line is one write, so several processes can append to one file. The first entry creates the file, and so does
    a ``with`` statement.
    """

    def __init__(self, target: Path | list[bytes]) -> None:
        self._target = target
        self._fd: int | None = None

    def __enter__(self) -> Self:
        if isinstance(self._target, Path):
            self._open(self._target)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def add(self, entry: E) -> None:
        """Append an entry."""
        line = msgspec.json.encode(entry) + b"\n"
        if isinstance(self._target, list):
            self._target.append(line)
        elif os.write(self._open(self._target), line) < len(line):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def sync(self) -> None:
        """Wait until the disk has the entries."""
        if self._fd is not None:
            os.fsync(self._fd)

    def close(self) -> None:
        """Close the file if it is open."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None

    def _open(self, path: Path) -> int:
        if self._fd is None:
            self._fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
        return self._fd
