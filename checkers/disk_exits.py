"""What the faults of disks mean for the exits of servers: which they excuse, and which become an anomaly."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from quorumquake.checkers.upgrade_steps import UPGRADE
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import BAD_DISK, FULL_DISK, OF_DISKS, InjectedFault
from quorumquake.harness.history.server_exits import DISK_FULL, DISK_HANGS, ServerExit

# For each cause that a log can name, the faults that bring it about. TiKV takes failed writes for a hanging disk, too.
_EXCUSES: Final = ((DISK_FULL, FULL_DISK), (DISK_HANGS, BAD_DISK))
_LATE_NS: Final = 10 * SECOND  # a process ends only after its disk has let it go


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
        """Whether a server has lost its data: it served before a fault of its disk, and fails every start since.

        No list of texts could name all kinds of damage. So the log need not name the damage, but it must not name
        another cause, and the last start must have failed on a sound disk.
        """
        faults = self._on(ended.node, OF_DISKS)
        if not ended.is_hopeless or ended.node in self._full:
            return False
        if not any(fault.verified for fault in faults) or not all(fault.healed or fault.error for fault in faults):
            return False
        if ended.names_damage:
            return True
        before = [fault.start_ns for fault in faults if fault.verified and fault.start_ns < ended.time]
        last_attempt = ended.time if ended.last_attempt is None else ended.last_attempt
        if not before or any(before[-1] < step.start_ns <= last_attempt for step in self._on(ended.node, [UPGRADE])):
            return False  # a new release may refuse sound data
        # TiKV can end without a word on a full disk. So if the log is silent, any fault in force may be the cause.
        suspects = self._on(ended.node, BAD_DISK) if ended.cause_line else self._faults
        return not any(fault.start_ns <= last_attempt <= _last_in_force(fault) for fault in suspects)

    def last_fault_before(self, ended: ServerExit) -> int:
        """Return when the last fault of the server's disk before this exit began; without one, the exit's time."""
        starts = [fault.start_ns for fault in self._on(ended.node, OF_DISKS) if fault.start_ns <= ended.time]
        return max(starts, default=ended.time)

    def _on(self, node: str, kinds: Collection[str]) -> list[InjectedFault]:
        return [fault for fault in self._faults if fault.kind in kinds and node in fault.targets]


def _last_in_force(fault: InjectedFault) -> int:
    """The removal of a fault waits for the server, so a start after its beginning already meets a sound machine."""
    return fault.end_ns if fault.removal_ns is None else fault.removal_ns
