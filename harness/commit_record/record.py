"""Appends entries to ``feed.jsonl`` or ``backups.jsonl``, from the harness and from each client process."""

from collections.abc import Callable, Iterable
from typing import Any

from quorumquake.harness.records.commits import END, Read, brief, key_text

Pairs = Iterable[tuple[bytes, bytes | None]]


class CommitRecord:
    """The record of the keys ``prefix <= key < end``. The prefix ends with a slash.

    ``add`` appends an entry, or raises OSError.
    """

    def __init__(self, prefix: bytes, add: Callable[[Any], None]) -> None:
        self.prefix = prefix
        self.end = prefix[:-1] + b"0"  # "0" follows "/"
        self.add = add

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
