"""Judges whether the servers survived the run: a panic is a failure of the release, whatever the clients saw."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

import msgspec

from quorumquake.checkers.disk_exits import DiskExits
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.verdict import Anomaly, Validity, Verdict
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit

SERVERS: Final = "servers"
CRASH: Final = "server-crash"
UNREADABLE: Final = "unreadable-data"


class ServerExits:
    """The checker of the servers. Unlike others it does not judge the history, but what was recorded beside it."""

    name = SERVERS

    def __init__(self, exits: Sequence[ServerExit]) -> None:
        self._exits = exits

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Judge the exits.

        A crash is no failure if it follows a fault that TiKV does not promise to survive. A server that gives up while
        it starts has not crashed: TiKV does so when PD has no leader, and relies on being started again.
        ``DiskExits`` says what the faults of disks change.
        """
        del context
        faults = faults_of(history)
        beyond = [fault.start_ns for fault in faults if fault.exceeds_assumptions]
        disks = DiskExits(faults, self._exits)
        expected = [each for each in self._exits if disks.excuses(each)]
        unreadable = [each for each in self._exits if disks.cannot_start(each)]
        rest = [each for each in self._exits if each not in expected and each not in unreadable]
        panics = [each for each in rest if each.cause == "crash" and not each.failed_starts and not disks.doubts(each)]
        excused = [each for each in panics if min(beyond, default=each.time) < each.time]
        crashes = [each for each in panics if each not in excused]
        others = [each for each in rest if each not in panics and not each.recovered]
        others += [each for each in expected if each.restarted is None]
        failed_starts = sum(each.failed_starts for each in self._exits if each.recovered)
        valid: Validity = False if crashes or unreadable else "unknown" if others else True
        down = others or any(each.restarted is None for each in crashes)  # it could not crash again
        notes = [_describe(each) for each in (*crashes, *unreadable)]
        notes += [_describe(each, "" if each in expected else _unexpected(each)) for each in others]
        notes += [_describe(each, ", after a fault that TiKV does not promise to survive") for each in excused]
        notes += [_describe(each) for each in expected if each not in others]
        notes += [f"failed starts, after which the servers started: {failed_starts}"] if failed_starts else []
        anomalies = [_anomaly(CRASH, each, each.time) for each in crashes]
        anomalies += [_anomaly(UNREADABLE, each, disks.last_fault_before(each)) for each in unreadable]
        return Verdict(
            self.name,
            valid,
            anomalies=anomalies,
            counts=dict(Counter(each.name for each in anomalies)),
            details={"exits": msgspec.to_builtins(self._exits)},
            note="; ".join(notes),
            rest="unknown" if down else True,
        )


def _anomaly(name: str, ended: ServerExit, start_ns: int) -> Anomaly:
    said = f": {ended.panic if ended.cause == 'crash' else ended.reason}" if ended.lines else ""
    return Anomaly(name, [], f"{name}: the server {_describe(ended)}{said}", start_ns=start_ns, end_ns=ended.time)


def _unexpected(each: ServerExit) -> str:
    is_of_disk = each.cause == "other" and each.disk_error and not each.failed_starts
    return ", although no fault had caused that" if is_of_disk else ""


def _describe(each: ServerExit, circumstances: str = "") -> str:
    return each.describe() + circumstances + each.describe_end()
