"""Writes ``probes.jsonl``."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable

import msgspec

from quorumquake.harness.core.probes import Begin, Entry


class ProbeRecord:
    """Passes each entry to ``append`` as a line. ``fd`` is the file's, on a real cluster. All methods raise OSError."""

    def __init__(self, begin: Begin, append: Callable[[bytes], object], fd: int | None = None) -> None:
        self.begin = begin
        self._append = append
        self._fd = fd
        self.add(begin)

    def add(self, entry: Entry) -> None:
        """Append an entry."""
        self._append(msgspec.json.encode(entry) + b"\n")

    async def sync(self) -> None:
        """Wait for the disk. If this machine's disk hangs, the stores answer pings but cannot commit."""
        if self._fd is not None:
            await asyncio.to_thread(os.fsync, self._fd)
