"""Appends entries to ``feed.jsonl`` or ``backups.jsonl``, from the harness and from each client process."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import msgspec

from quorumquake.harness.core.feed import END, Line, Read, brief, key_text
from quorumquake.harness.history.run_folder import open_regular

Pairs = Iterable[tuple[bytes, bytes | None]]


class SharedFile:
    """A file to which several processes append. Each line is one write, so lines do not mix."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._fd: int | None = None

    def append(self, line: bytes) -> None:
        """Append a line, or raise OSError. The first call opens the file."""
        if self._fd is None:
            self._fd = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
        if os.write(self._fd, line) < len(line):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def close(self) -> None:
        """Close the file if it is open."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None


def read_lines(path: Path) -> Iterator[bytes]:
    """Yield the lines of a stored record. Raises OSError."""
    with open_regular(path) as file:
        yield from file


class FeedRecord:
    """The record of the keys ``prefix <= key < end``. The prefix ends with a slash."""

    def __init__(self, prefix: bytes, append: Callable[[bytes], None]) -> None:
        self.prefix = prefix
        self.end = prefix[:-1] + b"0"  # "0" follows "/"
        self._append = append

    def add(self, entry: Line) -> None:
        """Append an entry. Raises OSError."""
        self._append(msgspec.json.encode(entry) + b"\n")

    def text(self, key: bytes) -> str:
        """Return a key as the entries have it."""
        return key_text(self.prefix, key)

    def values(self, pairs: Pairs) -> dict[str, str]:
        """Return the pairs below the prefix as the entries have them."""
        return {self.text(key): brief(value) for key, value in pairs if key.startswith(self.prefix)}

    def add_keys(self, ts: int, pairs: Pairs) -> None:
        """Append a read of single keys, unless none is below the prefix. Raises OSError."""
        if values := self.values(pairs):
            self.add(Read(ts, values))

    def add_range(self, ts: int, pairs: Pairs, start: bytes, end: bytes) -> None:
        """Append a read of a whole range, as far as it is below the prefix. An empty ``end`` follows all keys."""
        read = Read(ts, self.values(pairs), self.text(start), self.text(end) if end else END)
        if read.start < read.end:
            self.add(read)
