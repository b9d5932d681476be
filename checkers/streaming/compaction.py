"""Fold the history of a bank while it is recorded: which transactions a streaming checker may forget, and why.

Of the folded transactions the checker keeps the newest version of each account, its floor, which becomes the initial
state of the window. It also keeps for each account the largest timestamp of a folded commit and of a folded read at an
old timestamp, and compares later reads and commits with them.

Let L be the smallest invocation among the open operations, or the present if there is none. Some c <= L is chosen such
that an ``ok`` operation has read or written every account, was invoked at c or later, and completed before L; it stays
in the window. The folded transactions F are the largest set such that

- an ``ok`` or failed transaction in F completed before c; one of unknown outcome was seen, and has an edge to an ``ok``
  one in F;
- no edge, of dependency or of real time, leads into F from outside.

A later verdict needs nothing of F except the floors:

- A cycle through F needs an edge into F. Only an operation that is not known yet can have one, since the known ones
  were checked. Such an operation was invoked at L or later, or has been open since. So all ``ok`` transactions of F
  precede it in real time, and so do those of unknown outcome, each of which precedes an ``ok`` one.
- Such an edge is an rw edge, from a read of a version that F replaced. (F's own records name the writers of the
  versions that F read or replaced, so ww and wr edges into F would be known.) So a read below a floor closes a cycle,
  and a write at or below a floor is the second writer of a version; both are violations. An operation that reads or
  writes above a floor has only edges out of F. They close no cycle, so the window may take the floor for its initial
  state.
- An operation of unknown outcome that no other one has seen is kept apart. It may have been invoked before L. Suppose
  it shows up later, by a version of account y. If it recorded a read below a floor, it precedes some V in F, which
  completed before c. Some Q, invoked at c or later, accessed y. Q did not meet the late operation or its successors, or
  else the late one had been seen. So Q precedes the late one, the late one precedes V, and V precedes Q in real time: a
  violation. If it recorded a write at or below a floor, that is a second writer. So both are forgotten, and an
  operation that sees them later reads garbage. In the same way a transaction of F that shows up later on an account
  that its records do not name comes after such a Q, and before an ``ok`` transaction of F, which precedes Q in real
  time.

Reads at an old timestamp may return the past, so this does not hold for them. If they read below a floor, the check
after the run must decide.
"""

from array import array
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec import UNSET, UnsetType

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.arrays import running_total
from quorumquake.checkers.bank.columns import OLD_SNAPSHOT, PESSIMISTIC, READ, WRITE
from quorumquake.checkers.bank.strict_serializability import old_snapshots
from quorumquake.checkers.bank.transactions import INITIAL_ID, SENTINELS
from quorumquake.checkers.bank.versions import BankFacts
from quorumquake.checkers.graph.dsg import NEVER, Dependencies, Intervals, joined
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import ABSENT
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, INVOKE_CODE, OK_CODE, TYPES

_FEW: Final = 4096


class FailedIds:
    """The ids of failed operations: a growing set of integers with eight bytes for each."""

    def __init__(self) -> None:
        self._sorted: Longs = np.zeros(0, np.int64)
        self._new = array("q")

    def add(self, number: int) -> None:
        """Add an id."""
        self._new.append(number)
        if len(self._new) >= max(_FEW, len(self._sorted) // 4):
            self._merge()

    def _merge(self) -> None:
        self._sorted = np.union1d(self._sorted, np.frombuffer(self._new, np.int64))
        self._new = array("q")

    def __contains__(self, number: int) -> bool:
        """Return whether the id was added."""
        if len(self._new):
            self._merge()
        at = int(np.searchsorted(self._sorted, number))
        return at < len(self._sorted) and int(self._sorted[at]) == number

    def __len__(self) -> int:
        """Return the number of ids; an id that was added twice may still count twice."""
        return len(self._sorted) + len(self._new)


# Columns of a table of operations.
INVOKED, COMPLETED, STATUS, F, ID, TS, COMMIT_TS, FLAGS, PROCESS, WIDTH = range(10)
# Columns of a table of rows: the position of the invocation, then as in ``BankEncoder.row_fields``.
OWNER, KIND, ACCOUNT, BALANCE, VERSION, WRITER, PREVIOUS, ROW_WIDTH = range(8)

F_NAMES: Final = ["transfer", "read"]
NOBODY_ID: Final = -7  # no operation has this id


class Floor(NamedTuple):
    """The newest folded version of an account.

    Attributes:
        has_values: whether ``balance`` and ``previous`` are known.
    """

    version: int
    writer: int
    balance: int = 0
    previous: int = ABSENT
    has_values: bool = False


class Floors(NamedTuple):
    """The floors of the accounts in some rows, in the order of the rows; ``known`` marks the accounts that have one."""

    known: Mask
    version: Longs
    writer: Longs
    balance: Longs
    previous: Longs
    has_values: Mask

    @staticmethod
    def of(rows: Longs, floors: dict[int, Floor]) -> Floors:
        """Return the floor of each account record in ``rows``, as arrays. ``floors`` is keyed by account.

        An account's floor is its newest version among the transactions that the checker has discarded.
        """
        accounts, at = np.unique(rows[:, ACCOUNT], return_inverse=True)
        found = [floors.get(account) for account in accounts.tolist()]
        table = np.array([floor or Floor(0, 0) for floor in found], np.int64).reshape(-1, 5)[at]
        known = np.array([floor is not None for floor in found], bool)[at]
        return Floors(known, table[:, 0], table[:, 1], table[:, 2], table[:, 3], table[:, 4] == 1)


def rebased(rows: Longs, floors: dict[int, Floor]) -> Longs:
    """Return a copy of the account records in which each account's floor is version 0, written by the set-up.

    An account's floor is its newest version among the transactions that the checker has discarded.
    """
    own = Floors.of(rows, floors)
    rows = rows.copy()
    at = own.known & (rows[:, VERSION] == own.version)
    above = own.known & (rows[:, VERSION] > own.version)
    on_top = above & (rows[:, VERSION] == own.version + 1) & (rows[:, PREVIOUS] == own.writer)
    for column in (WRITER, PREVIOUS):
        rows[above & (rows[:, column] == INITIAL_ID), column] = NOBODY_ID
    rows[on_top, PREVIOUS] = INITIAL_ID
    rows[at, WRITER] = INITIAL_ID
    rows[at, PREVIOUS] = ABSENT
    rows[own.known, VERSION] -= own.version[own.known]
    return rows


class HistoryWindow:
    """The kept operations, with the part of ``harness.history.history.History`` that the bank's checkers use.

    Attributes:
        table: the operations in the order of their invocations.
        raw: the recorded rows, in the order of ``rows``.
        position: the position of each entry in the whole history.
    """

    def __init__(self, table: Longs, rows: Longs, floors: dict[int, Floor]) -> None:
        self.table = table = table[np.argsort(table[:, INVOKED])]
        done = np.flatnonzero(table[:, COMPLETED] >= 0)
        count = len(table)
        entries = np.concatenate((table[:, INVOKED], table[done, COMPLETED]))
        order = np.argsort(entries)
        self.position = entries[order]
        self.n = len(order)
        place = np.empty(self.n, np.int64)
        place[order] = np.arange(self.n)
        of = np.concatenate((np.arange(count), done))[order]
        is_invocation = order < count
        self.f_names = F_NAMES
        self.f = table[of, F].astype(np.int32)
        self.type = np.where(is_invocation, INVOKE_CODE, table[of, STATUS]).astype(np.int8)
        self.process = table[of, PROCESS]
        self.time = np.zeros(self.n, np.int64)  # the checkers use only the order of the entries
        self.pair = np.full(self.n, -1, np.int64)
        self.pair[place[done]], self.pair[place[count:]] = place[count:], place[done]
        names = {"id": ID, "ts": TS, "commit_ts": COMMIT_TS, "flags": FLAGS}
        self.fields = {name: table[of, column] for name, column in names.items()}
        self.fields["of"] = np.full(self.n, ABSENT)
        at = self.pair[place[np.searchsorted(table[:, INVOKED], rows[:, OWNER])]]
        row_order = np.argsort(at, kind="stable")
        self.raw = rows[row_order]
        self.row_start = running_total(np.bincount(at, minlength=self.n))
        based = rebased(self.raw, floors)
        names = ("kind", "account", "balance", "version", "writer", "previous")
        self.rows = {name: based[:, column] for column, name in enumerate(names, KIND)}

    def number(self, index: int) -> int:
        """Return the index of an entry in the whole history."""
        return int(self.position[index])

    def malformed(self, index: int, reason: str) -> ValueError:
        """Return the error for a malformed entry."""
        return ValueError(f"index {self.number(index)}: {reason}")

    def op(self, index: int) -> Op:
        """Return what is known of an entry, for explanations."""
        process = int(self.process[index])
        entry_type = TYPES[self.type[index]]
        return Op(int(self.position[index]), 0, process, entry_type, F_NAMES[self.f[index]], {})


def owned_by(rows: Longs, owners: Any) -> Mask:
    """Mark the account records in ``rows`` whose operations were invoked at the positions ``owners``."""
    return np.isin(rows[:, OWNER], owners)


def who(one: Any) -> str:
    """Return ``T17 (index 40, process 3, transfer)`` for an operation that is encoded as a row of integers."""
    return f"T{one[ID]} (index {one[INVOKED]}, process {one[PROCESS]}, {F_NAMES[one[F]]})"


def anomaly_of(name: str, one: Any, text: str, facts: Facts | UnsetType = UNSET) -> Anomaly:
    """Return the anomaly ``name``, explained by ``text``, for the operation encoded in the row of integers ``one``."""
    return Anomaly(name, [int(one[INVOKED])], f"{name}: {text}", rules_out=rules_out(name), facts=facts)


class Admitted(NamedTuple):
    """The new operations and rows that agree with the floors.

    Attributes:
        table: the operations.
        rows: their rows.
        undecided: the number of operations that lost a row which only the check after the run can judge.
        violation: an operation that contradicts a floor, or None.
    """

    table: Longs
    rows: Longs
    undecided: int = 0
    violation: Anomaly | None = None


class Past:
    """What the checker keeps of folded operations.

    Attributes:
        floors: the floors, by account.
    """

    def __init__(self) -> None:
        self.floors: dict[int, Floor] = {}
        self._committed_at: dict[int, int] = {}  # of each account, the largest commit_ts
        self._read_at: dict[int, int] = {}  # the largest timestamp of a read at an old timestamp

    def may_show_up(self, rows: list[list[int]]) -> bool:
        """Return whether an operation of unknown outcome with these account records can still have committed.

        It cannot if a record conflicts with the versions of transactions that the checker has discarded.
        """
        for row in rows:
            floor = self.floors.get(row[ACCOUNT])
            if floor is None or row[VERSION] > floor.version:
                continue
            values = (floor.balance, floor.previous) if floor.has_values else (row[BALANCE], row[PREVIOUS])
            here = (floor.version, floor.writer, *values)
            if row[KIND] == WRITE or (row[VERSION], row[WRITER], row[BALANCE], row[PREVIOUS]) != here:
                return False
        return True

    def admit(self, table: Longs, rows: Longs, failed: FailedIds, seen: Longs) -> Admitted:
        """Check new bank operations against each account's newest version among the transactions already discarded.

        Return the operations and account records to keep, the number of undecided operations, and a violation or None.
        An operation of unknown outcome that contradicts such a version is dropped, so one that sees it reads garbage. A
        read of an older version that may be right loses that record, and is undecided.

        ``table`` has the operations, and ``rows`` the account records that they read or wrote. ``failed`` has the ids
        of failed operations, and ``seen`` the ids that the kept records give as writers.
        """
        own = self._learned(rows)
        order = np.argsort(table[:, INVOKED])
        number = order[np.searchsorted(table[order, INVOKED], rows[:, OWNER])]
        is_ok = table[number, STATUS] != INFO_CODE  # failed operations have only reads
        apart = (table[number, STATUS] == FAIL_CODE) & (table[number, FLAGS] & PESSIMISTIC != 0)
        is_old = apart | (table[number, FLAGS] & OLD_SNAPSHOT != 0)
        below = own.known & (rows[:, VERSION] < own.version)
        at = own.known & (rows[:, VERSION] == own.version)
        is_write = rows[:, KIND] == WRITE
        strange = (rows[:, WRITER] != own.writer) | (
            own.has_values & ((rows[:, BALANCE] != own.balance) | (rows[:, PREVIOUS] != own.previous))
        )
        is_read = is_ok & ~is_write
        for name, wrong in (
            ("lost-update", is_ok & is_write & (below | at)),
            ("G1a", _has_failed(rows, is_read & (below | (at & strange)), failed)),
            ("garbage-read", is_read & at & strange),
            ("G-single-realtime", is_read & below & ~is_old),
        ):
            if wrong.any():
                row = int(wrong.argmax())
                return Admitted(table, rows, 0, _below(name, table[number[row]], rows[row], int(own.version[row])))
        undecided = len(np.unique(rows[is_ok & is_old & below, OWNER]))
        doubtful = ~is_ok & below & ~is_write
        doubtful &= np.isin(table[number, ID], seen)  # seen before its completion recorded what it read
        undecided += len(np.unique(rows[doubtful, OWNER]))
        dead = np.unique(rows[~is_ok & ~doubtful & (below | (at & (is_write | strange))), OWNER])
        rows = rows[~below & ~owned_by(rows, dead)]
        return Admitted(table[~np.isin(table[:, INVOKED], dead)], rows, undecided)

    def _learned(self, rows: Longs) -> Floors:
        """Return for each account record in ``rows`` its account's newest version among the discarded transactions.

        If the balance and previous writer of that version are unknown, first store them from a read of it in ``rows``.
        """
        own = Floors.of(rows, self.floors)
        missing = own.known & ~own.has_values & (rows[:, VERSION] == own.version) & (rows[:, KIND] == READ)
        missing &= rows[:, WRITER] == own.writer
        for row in np.flatnonzero(missing).tolist():
            account = int(rows[row, ACCOUNT])
            floor = self.floors[account]
            if not floor.has_values:
                balance = int(rows[row, BALANCE])
                previous = int(rows[row, PREVIOUS])
                self.floors[account] = Floor(floor.version, floor.writer, balance, previous, has_values=True)
        return Floors.of(rows, self.floors) if missing.any() else own

    def contradicted(self, window: HistoryWindow, facts: BankFacts) -> Anomaly | None:
        """Return an anomaly if a timestamp in the window contradicts a discarded transaction; else None.

        This compares reads at old timestamps with discarded commits, and new commits with discarded reads.
        """
        if not self._committed_at and not self._read_at:
            return None
        table = window.table
        account = _accounts(facts)[facts.version_slot]
        names = [facts.slots.name_of(int(slot)) for slot in facts.slots.initial]
        committed_at = np.array([self._committed_at.get(name, -1) for name in names], np.int64)
        read_at = np.array([self._read_at.get(name, -1) for name in names], np.int64)
        is_old = old_snapshots(window, facts.txns) & (table[:, TS] >= 0)
        ts = table[facts.read_txn, TS]
        early = is_old[facts.read_txn] & (committed_at[account[facts.read_version]] > ts)
        writer = np.flatnonzero(facts.versions.writer >= 0)
        commit_ts = table[facts.versions.writer[writer], COMMIT_TS]
        missed = (commit_ts >= 0) & (commit_ts <= read_at[account[writer]])
        for name, txn in (
            ("future-read", facts.read_txn[early]),
            ("stale-read", facts.versions.writer[writer[missed]]),
        ):
            if len(txn):
                one = table[txn[0]]
                return anomaly_of(name, one, f"{who(one)} contradicts the commit timestamps of what was done before.")
        return None

    def take(self, window: HistoryWindow, facts: BankFacts, folded: Mask) -> None:
        """Remember each account's newest version and timestamps from the transactions that ``folded`` marks.

        The checker is about to discard these transactions.
        """
        slots = facts.slots
        writer = facts.versions.writer
        account = _accounts(facts)
        top = slots.initial.astype(np.int64).copy()
        gone = np.flatnonzero((writer >= 0) & np.append(folded, [False] * SENTINELS)[writer])
        np.maximum.at(top, account[gone], gone)
        commit_ts = np.full(len(top), -1)
        np.maximum.at(commit_ts, account[gone], window.table[writer[gone], COMMIT_TS])
        is_old = folded & old_snapshots(window, facts.txns)
        reads = np.flatnonzero(is_old[facts.read_txn])
        read_ts = np.full(len(top), -1)
        np.maximum.at(read_ts, account[facts.read_version[reads]], window.table[facts.read_txn[reads], TS])
        for code, slot in enumerate(top.tolist()):
            name = slots.name_of(slot)
            row = int(facts.version_row[slot])
            old = self.floors.get(name)
            if slot != slots.initial[code] or (old is None and row >= 0):
                number = slots.version_of(slot) + (old.version if old else 0)
                by = int(facts.txns.id[writer[slot]]) if writer[slot] >= 0 else 0
                values = window.raw[row, [BALANCE, PREVIOUS]].tolist() if row >= 0 else [0, ABSENT]
                self.floors[name] = Floor(number, by, *values, has_values=row >= 0)
            for kept, new in ((self._committed_at, commit_ts), (self._read_at, read_ts)):
                if new[code] >= 0:
                    kept[name] = max(kept.get(name, -1), int(new[code]))


def _has_failed(rows: Longs, where: Mask, failed: FailedIds) -> Mask:
    found = np.zeros(len(rows), bool)
    for row in np.flatnonzero(where).tolist():
        found[row] = int(rows[row, WRITER]) in failed
    return found


def _accounts(facts: BankFacts) -> Longs:
    """Return the account's code for each slot, the number of a pair of account and version."""
    account = np.zeros(facts.slots.count, np.int64)
    account[facts.slots.initial[1:]] = 1
    return np.cumsum(account)


def _below(name: str, one: Any, row: Any, floor: int) -> Anomaly:
    did = "wrote" if row[KIND] == WRITE else "read"
    text = (
        f"{who(one)} {did} version {row[VERSION]} of account {row[ACCOUNT]} (by operation {row[WRITER]}), "
        f"but another operation had brought about version {floor} before it began."
    )
    return anomaly_of(name, one, text, naming(row[ACCOUNT]))


def foldable(window: HistoryWindow, facts: BankFacts, graph: Dependencies, intervals: Intervals, cut: int) -> Mask:
    """Mark the transactions before the position ``cut`` that the checker may forget.

    The proof at the top of this module calls them F, and the cut c.
    """
    table = window.table
    ok = table[:, STATUS] != INFO_CODE  # failed operations have only reads
    fit = ok & (table[:, COMPLETED] < cut)
    info = facts.committed & ~ok & (table[:, COMPLETED] >= 0)
    source, target = joined(list(graph.values()))
    positions = window.position
    invoked = np.where(intervals.invoked == NEVER, -1, positions[intervals.invoked])
    before = -1
    while True:
        certain = np.zeros(len(table), bool)
        certain[source[fit[target] & ok[target]]] = True
        fit &= ok | certain
        if before < 0:
            fit |= info & certain
        outside = (facts.committed | ok) & ~fit
        fit[target[outside[source]]] = False
        done = table[outside & ok, COMPLETED]
        if len(done):
            fit[(invoked > done.min()) & fit] = False
        left = int(fit.sum())
        if left == before:
            return fit
        before = left


def latest_cut(window: HistoryWindow, known: set[int], low: int) -> int:
    """Return the latest position from which on every account still has an operation that succeeded before ``low``.

    The result is below 0 if the window lacks one of the ``known`` accounts. The proof at the top of this module calls
    the result c, and ``low`` L.
    """
    table = window.table
    rows = window.raw
    closed = (table[:, STATUS] == OK_CODE) & (table[:, COMPLETED] < low) & (table[:, FLAGS] & OLD_SNAPSHOT == 0)
    own = np.flatnonzero(closed[np.searchsorted(table[:, INVOKED], rows[:, OWNER])])
    accounts, at = np.unique(rows[:, ACCOUNT], return_inverse=True)
    latest = np.full(len(accounts), -1)
    np.maximum.at(latest, at[own], rows[own, OWNER])
    if not known <= set(accounts.tolist()):
        return -1
    return int(latest.min(initial=low))
