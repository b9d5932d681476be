"""What the faults of disks mean for the exits of servers: which they excuse, and which become an anomaly."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Final

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import BAD_DISK, FULL_DISK, OF_DISKS, InjectedFault
from quorumquake.harness.history.server_exits import DISK_FULL, DISK_HANGS, ServerExit

# For each cause that a log can name, the faults that bring it about. TiKV takes failed writes for a hanging disk, too.
_EXCUSES: Final = ((DISK_FULL, FULL_DISK), (DISK_HANGS, BAD_DISK))
_LATE_NS: Final = 10 * SECOND  # a process ends only after its disk has let it go
# A panic with such words may be the fault of other servers or of the network.
_OF_OTHERS: Final = re.compile(
    r"(?<![a-z])pd(?![a-z])|timestamp|deadline|timed? ?out|connect|leader|quorum|unavailable|rpc|address", re.IGNORECASE
)


class DiskExits:
    """Relates the exits of one run to its faults."""

    def __init__(self, faults: Sequence[InjectedFault], exits: Sequence[ServerExit]) -> None:
        self._faults = faults
        self._full = {each.node: each.time for each in exits if each.cause == "full"}

    def excuses(self, ended: ServerExit) -> bool:
        """Whether a server has ended during a fault of its own disk, and its log names that as the cause."""
        return not ended.failed_starts and any(
            fault.start_ns <= ended.time <= fault.end_ns + _LATE_NS
            for cause, kinds in _EXCUSES
            if any(map(cause.search, ended.lines))
            for fault in self._on(ended.node, kinds)
        )

    def doubts(self, ended: ServerExit) -> bool:
        """Whether the disk had filled by itself by then, so that the server may not be to blame."""
        return ended.node in self._full and self._full[ended.node] <= ended.time + _LATE_NS

    def cannot_start(self, ended: ServerExit) -> bool:
        """Whether a server keeps giving up because of its own files, although the faults of its disk are healed.

        Its log must name damage, or show a panic that points neither to other servers nor to a lack of space.
        """
        faults = self._on(ended.node, OF_DISKS)
        if not ended.failing or ended.failed_starts < 2 or ended.node in self._full:
            return False
        if not any(fault.verified for fault in faults) or not all(fault.healed or fault.error for fault in faults):
            return False
        panics = ended.cause == "crash" and not ended.disk_error and not _OF_OTHERS.search(ended.reason)
        return ended.names_damage or (panics and faults[0].start_ns < ended.time)

    def last_fault_before(self, ended: ServerExit) -> int:
        """Return when the last fault of the server's disk before this exit began; without one, the exit's time."""
        starts = [fault.start_ns for fault in self._on(ended.node, OF_DISKS) if fault.start_ns <= ended.time]
        return max(starts, default=ended.time)

    def _on(self, node: str, kinds: Collection[str]) -> list[InjectedFault]:
        return [fault for fault in self._faults if fault.kind in kinds and node in fault.targets]
