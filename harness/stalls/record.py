"""Writes ``probes.jsonl``."""

import asyncio

from quorumquake.harness.core.record import Writer
from quorumquake.harness.records.stalls.probes import Begin, Entry


class ProbeRecord:
    """Appends entries, beginning with ``begin``. ``syncs`` is true on a real cluster. All methods raise OSError."""

    def __init__(self, begin: Begin, writer: Writer[Entry], *, syncs: bool) -> None:
        self.begin = begin
        self.add = writer.add
        self._writer = writer
        self._syncs = syncs
        self.add(begin)

    async def sync(self) -> None:
        """Wait for the disk. If this machine's disk hangs, the stores answer pings but cannot commit."""
        if self._syncs:
            await asyncio.to_thread(self._writer.sync)
