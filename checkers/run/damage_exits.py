"""Relates the exits of stores to the faults that had damaged their files."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.history.damaged_files import NOTICED, line_on_damage
from quorumquake.harness.history.fault_table import kinds_where
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.server_exits import ServerExit

_KINDS: Final = kinds_where(lambda row: row.disk == "damages")


class DamageExits:
    """A damaged store may end, if it says why."""

    def __init__(self, faults: Sequence[InjectedFault]) -> None:
        self._faults = [fault for fault in faults if fault.kind in _KINDS and fault.verified]

    def excuses(self, ended: ServerExit) -> bool:
        """Return whether a store has ended while it was damaged, and its last words name the damage."""
        fault = self._fault_of(ended)
        return bool(fault and not ended.out_of_memory and line_on_damage(ended.last_words, fault.measured))

    def doubts(self, ended: ServerExit) -> bool:
        """Return whether the damage may be the cause of an exit that does not name it.

        An earlier line on the damage excuses nothing, but then a panic does not prove a defect either.
        """
        fault = self._fault_of(ended)
        if fault is None or self.excuses(ended):
            return False
        if ended.failed_starts:  # the start of its replacement does not show that it could have started
            is_own_start = ended.restarted is not None and ended.restarted < (fault.removal_ns or fault.end_ns)
            return not is_own_start and not ended.has_outside_cause
        return _noticed(fault) is not False

    def note(self) -> str:
        """Return half a sentence on how many stores have noticed their damage; empty without such faults."""
        answers = [bool(noticed) for noticed in map(_noticed, self._faults) if noticed is not None]
        return f"damaged stores whose log names the damage: {sum(answers)} of {len(answers)}" if answers else ""

    def _fault_of(self, ended: ServerExit) -> InjectedFault | None:
        on_node = (fault for fault in self._faults if ended.node in fault.targets)
        return next((fault for fault in on_node if fault.start_ns <= ended.time <= fault.end_ns), None)


def _noticed(fault: InjectedFault) -> object:
    """Return the measurement ``NOTICED``; None without one. The evidence nests it if more was undone at once."""
    tables = [fault.removal]
    while tables:
        table = tables.pop()
        if NOTICED in table:
            return table[NOTICED]
        tables += [entry for entry in table.values() if isinstance(entry, dict)]
    return None
