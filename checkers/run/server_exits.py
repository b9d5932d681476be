"""Judges whether the servers survived the run: a panic is a failure of the release, whatever the clients saw."""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from quorumquake.checkers.run.upgrade import UPGRADE
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Doubt, Validity, Verdict
from quorumquake.harness.history.damaged_files import NOTICED, line_on_damage
from quorumquake.harness.history.fault_table import kind_row, kinds_where
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit

SERVERS: Final = "servers"
CRASH: Final = "server-crash"
UNREADABLE: Final = "unreadable-data"
_OF_DISKS: Final = kinds_where(lambda row: row.disk)
_BAD_DISK: Final = kinds_where(lambda row: row.disk in ("hangs", "fills"))  # writes hang or fail
_FAILED_WRITE: Final = re.compile(r"Input/output error|Read-?only ?file ?system", re.IGNORECASE)
_LATE_NS: Final = 10 * SECOND  # a process ends only after its disk has let it go
_DAMAGING_KINDS: Final = kinds_where(lambda row: row.disk == "damages")


class ServerExits:
    """The checker of the servers. Unlike others it does not judge the history, but what was recorded beside it."""

    name = SERVERS

    def __init__(self, exits: Sequence[ServerExit]) -> None:
        self._exits = exits

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Judge the exits under the faults of a history."""
        del context
        return self.judge(faults_of(history))

    def judge(self, faults: Sequence[InjectedFault]) -> Verdict:
        """Return invalid if a server crashed or lost its data, and unknown if one ended for another unexpected reason.

        A crash is no failure if it follows a fault that TiKV does not promise to survive. A server that gives up while
        it starts has not crashed: TiKV does so when PD has no leader, and relies on being started again.
        The row of a fault says which exits it excuses; ``DiskExits`` and ``DamageExits`` say what else faults of disks
        and files change. A panic at a failpoint that this run has set is a fault.
        """
        beyond = [fault.start_ns for fault in faults if fault.exceeds_assumptions]
        damage = DamageExits(faults)
        exits = [_gravest(end.judged_again(), damage) for end in self._exits]
        ordered = _at_our_failpoints(exits, faults)
        exits = [end for end in exits if end not in ordered or end.restarted is None]
        disks = DiskExits(faults, exits)
        expected = [end for end in exits if end in ordered or is_excused(end, faults) or damage.excuses(end)]
        doubted = [end for end in exits if end not in expected and damage.doubts(end)]
        unreadable = [end for end in exits if disks.cannot_start(end) and not damage.excuses(end)]
        rest = [end for end in exits if end not in (*expected, *doubted, *unreadable)]
        panics = [end for end in rest if end.cause == "crash" and not end.failed_starts and not disks.doubts(end)]
        excused = [panic for panic in panics if min(beyond, default=panic.time) < panic.time]
        crashes = [panic for panic in panics if panic not in excused]
        others = [end for end in rest if end not in panics and not end.recovered]
        others += [end for end in expected if end.restarted is None]
        failed_starts = sum(end.failed_starts for end in exits if end.recovered and end in rest)
        valid: Validity = False if crashes or unreadable else "unknown" if others or doubted else True
        down = others or doubted or any(crash.restarted is None for crash in crashes)  # it could not crash again
        notes = [_describe(end) for end in (*crashes, *unreadable)]
        notes += [_describe(end, "" if end in expected else _unexpected(end)) for end in others]
        notes += [_describe(panic, ", after a fault that TiKV need not survive") for panic in excused]
        notes += [f"{end.describe()}, without naming the damage of its files" for end in doubted]
        notes += [_describe(end) for end in expected if end not in others and not damage.excuses(end)]
        notes += [f"{end.describe()} because of its damaged files" for end in exits if damage.excuses(end)]
        notes += filter(None, [damage.note()])
        if failed_starts:
            notes.append(f"failed starts, after which the servers started: {failed_starts}")
        if ordered:
            notes.append(f"panics at the failpoints of this run: {len(ordered)}")
        anomalies = [_anomaly(CRASH, crash, crash.time) for crash in crashes]
        anomalies += [_anomaly(UNREADABLE, end, disks.last_fault_before(end)) for end in unreadable]
        return Verdict(
            self.name,
            valid,
            anomalies=anomalies,
            counts=dict(Counter(anomaly.name for anomaly in anomalies)),
            details={"exits": msgspec.to_builtins(exits)},
            note="; ".join(notes),
            rest="unknown" if down else True,
            shortfall=bool(down) and not (others or doubted),  # a crashed server stayed down
            doubts=[Doubt.SERVER_ENDED] if valid == "unknown" or down else [],
        )


def _gravest(ended: ServerExit, damage: DamageExits) -> ServerExit:
    """Return the first panic of a process that has no excuse of its own; without one, the exit as it is."""
    panics = () if ended.failed_starts else (ended, *ended.further_panics())
    return next(
        (panic for panic in panics if panic.cause == "crash" and not (panic.failpoint or damage.excuses(panic))), ended
    )


def is_excused(ended: ServerExit, faults: Sequence[InjectedFault]) -> bool:
    """Return whether a server has ended during a fault on its node, in a way that the fault's row excuses.

    TiKV often ends before its log has the last line. So some rows also excuse an exit that names no cause.
    """
    is_silent = ended.cause == "other" and not ended.out_of_memory and not ended.has_panicked
    rows = (
        kind_row(fault.kind)
        for fault in faults
        if ended.node in fault.targets and fault.start_ns <= ended.time <= fault.end_ns + _LATE_NS
    )
    return not ended.failed_starts and any(
        (row.excuses_silence and is_silent)
        or any(words.search(line) for words in row.excuses for line in ended.last_words)
        for row in rows
    )


def _at_our_failpoints(exits: Sequence[ServerExit], faults: Sequence[InjectedFault]) -> list[ServerExit]:
    """Return the panics whose messages name their store, and a point that a fault of this run has set to panic.

    The message proves on which store the point was set. The targets of a fault are only those of its last attempt.
    """
    plans = [fault.plan.get("points") for fault in faults if kind_row(fault.kind).excuses_points]
    points = [name for names in plans if isinstance(names, list) for name in names]
    return [end for end in exits if end.failpoint and end.failpoint in points and not end.failed_starts]


def _anomaly(name: str, ended: ServerExit, start_ns: int) -> Anomaly:
    facts = Facts.of_crash(ended.node, ended.panic if ended.cause == "crash" else ended.reason)
    text = f"{name}: the server {_describe(ended)}" + (f": {facts.message}" if ended.lines else "")
    return Anomaly(name, [], text, start_ns=start_ns, end_ns=ended.time, facts=facts)


def _unexpected(each: ServerExit) -> str:
    is_of_disk = each.cause == "other" and each.disk_error and not each.failed_starts
    return ", although no fault had caused that" if is_of_disk else ""


def _describe(each: ServerExit, circumstances: str = "") -> str:
    return each.describe() + circumstances + each.describe_end()


class DiskExits:
    """Relates the exits of a run to the faults of disks: which exits are in doubt, and which become an anomaly."""

    def __init__(self, faults: Sequence[InjectedFault], exits: Sequence[ServerExit]) -> None:
        self._faults = faults
        self._full = {end.node: end for end in exits if end.cause == "full"}

    def doubts(self, ended: ServerExit) -> bool:
        """Whether the server may not be to blame for a crash, because its disk had filled without a fault.

        If the machine's disk is full, the image on it fails and loses writes, which no server has to survive.
        """
        full = self._full.get(ended.node)
        if full is None or full.time > ended.time + _LATE_NS:
            return False
        return full.machine_is_full or any(map(_FAILED_WRITE.search, ended.last_words))

    def cannot_start(self, ended: ServerExit) -> bool:
        """Whether a server has lost its data: it served before a fault of its disk, and fails every start since.

        No list of texts could name all kinds of damage. So the log need not name the damage, but it must not name
        another cause, and the last start must have failed on a sound disk.
        """
        faults = self._on(ended.node, _OF_DISKS)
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
        suspects = self._on(ended.node, _BAD_DISK) if ended.cause_line else self._faults
        return not any(fault.start_ns <= last_attempt <= _last_in_force(fault) for fault in suspects)

    def last_fault_before(self, ended: ServerExit) -> int:
        """Return when the last fault of the server's disk before this exit began; without one, the exit's time."""
        starts = [fault.start_ns for fault in self._on(ended.node, _OF_DISKS) if fault.start_ns <= ended.time]
        return max(starts, default=ended.time)

    def _on(self, node: str, kinds: Collection[str]) -> list[InjectedFault]:
        return [fault for fault in self._faults if fault.kind in kinds and node in fault.targets]


def _last_in_force(fault: InjectedFault) -> int:
    """Return the time in ns when the removal of a fault began; without a removal, when the fault ended.

    The removal waits for the server, so a start during the removal already meets a sound machine.
    """
    return fault.end_ns if fault.removal_ns is None else fault.removal_ns


class DamageExits:
    """Relates exits to the faults that had damaged a store's files. Such a store may end, if it says why."""

    def __init__(self, faults: Sequence[InjectedFault]) -> None:
        self._faults = [fault for fault in faults if fault.kind in _DAMAGING_KINDS and fault.verified]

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
