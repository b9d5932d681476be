"""Decide strict serializability of the bank while the history is recorded.

The checker keeps a window: the operations that later ones may still contradict. After every ``block`` operations it
checks the window like a whole history, and then folds what no later verdict can need
(``checkers.streaming.compaction``).

If a read at an old timestamp returns a folded version, only the check after the run can judge it. ``finish`` then
answers "unknown" unless there is a violation, and the figure ``undecided`` counts these reads. They are rare, since the
window always has the last ``keep`` entries. The checker ignores readbacks (``checkers.bank.readback``).
"""

from array import array
from typing import Final

import numpy as np

from quorumquake.checkers.bank.columns import BankEncoder
from quorumquake.checkers.bank.strict_serializability import StrictSerializability, intervals_of
from quorumquake.checkers.bank.timestamps import contradictions
from quorumquake.checkers.bank.versions import BankFacts, bank_facts
from quorumquake.checkers.evidence import streaming_verdict
from quorumquake.checkers.graph.dsg import Dependencies, Intervals, dependencies
from quorumquake.checkers.graph.levels import HIGHEST, REALTIME, is_cyclic, ordered
from quorumquake.checkers.streaming.compaction import (
    COMPLETED,
    ID,
    INVOKED,
    OWNER,
    PROCESS,
    ROW_WIDTH,
    STATUS,
    VERSION,
    WIDTH,
    WRITER,
    FailedIds,
    Floors,
    HistoryWindow,
    Past,
    anomaly_of,
    foldable,
    latest_cut,
    owned_by,
    who,
)
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import ABSENT, CheckContext
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, Op
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.columns import INFO_CODE, TYPE_CODES

BLOCK: Final = 8192


class StreamingBank:
    """Checks the bank for strict serializability during the run. ``observe`` takes the entries in their order.

    Attributes:
        violation: the first violation, or None.
    """

    name = "strict-serializability"

    def __init__(self, block: int = BLOCK, keep: int = 2 * BLOCK) -> None:
        """Check the window after every ``block`` completions, and keep at least the last ``keep`` entries."""
        self.violation: Anomaly | None = None
        self._encoder = BankEncoder()
        self._block = block
        self._keep = keep
        self._entries = 0
        self._open: dict[int | str, tuple[int, int, int]] = {}  # by process: position, code of f, id
        self._fresh = array("q")
        self._fresh_rows = array("q")
        self._row_counts = array("q")
        self._table = np.zeros((0, WIDTH), np.int64)
        self._rows = np.zeros((0, ROW_WIDTH), np.int64)
        self._past = Past()
        self._accounts: set[int] = set()  # all accounts that transfers named
        self._unseen: dict[int, tuple[list[int], list[list[int]]]] = {}  # by id
        self._purged_at = 1024
        self._failed = FailedIds()
        self._undecided = self._operations = self._folded = self._largest = 0

    @property
    def figures(self) -> dict[str, int]:
        """Figures on the checker's memory, and on what it has observed."""
        return {
            "operations": self._operations,
            "accounts": len(self._past.floors),
            "kept": len(self._table) + len(self._fresh) // WIDTH,
            "largest_kept": self._largest,
            "folded": self._folded,
            "open": len(self._open),
            "unseen_info": len(self._unseen),
            "failed_ids": len(self._failed),
            "undecided": self._undecided,
        }

    def observe(self, op: Op) -> None:
        """Take the next entry of the history.

        Raises:
            ValueError: it is malformed.
        """
        at = self._entries
        self._entries += 1
        if op.process.__class__ is not int or self.violation is not None or op.f == "readback":
            return
        if op.type == INVOKE:
            self._open[op.process] = (at, int(op.f == "read"), op.value["id"])
            if op.f == "transfer":
                self._accounts.update((op.value["from"], op.value["to"]))
            return
        invoked, f, number = self._open.pop(op.process)
        self._operations += 1
        if op.type == INFO and f:
            return  # a read of unknown outcome proves nothing
        (_, ts, commit_ts, flags, *_), rows = self._encoder.encode(op)
        if op.type == FAIL:
            self._failed.add(number)
            rows = rows[: len(op.value.get("read", ())) * (ROW_WIDTH - 1)]
            if not rows:
                return
        self._fresh.extend((invoked, at, TYPE_CODES[op.type], f, number, ts, commit_ts, flags, int(op.process)))
        self._fresh_rows.extend(rows)
        self._row_counts.append(len(rows) // (ROW_WIDTH - 1))
        if len(self._row_counts) >= max(self._block, len(self._table) // 8):
            self.settle()

    def finish(self) -> Verdict:
        """Return the verdict on the whole history; open operations have an unknown outcome."""
        self.settle()
        old = self._undecided
        left_open = (
            f"{old} reads at old timestamps returned what was folded: the check afterwards decides" if old else ""
        )
        return streaming_verdict(self.name, "strict-serializable", self.violation, left_open, self.figures)

    def settle(self) -> None:
        """Check the kept and new operations. Set ``violation``, or else discard those that no later check needs."""
        if self.violation is not None:
            return
        table, rows, undecided, self.violation = self._past.admit(*self._taken(), self._failed, self._rows[:, WRITER:])
        if self.violation is not None:
            return
        self._undecided += undecided
        opened = [
            (invoked, ABSENT, INFO_CODE, f, number, ABSENT, ABSENT, 0, int(process))
            for process, (invoked, f, number) in self._open.items()
            if not f
        ]
        table = np.concatenate((self._table, table, np.array(opened, np.int64).reshape(-1, WIDTH)))
        rows = np.concatenate((self._rows, rows))
        self._largest = max(self._largest, len(table))
        window = HistoryWindow(table, rows, self._past.floors)
        facts = bank_facts(window)
        graph = dependencies(facts.versions, facts.read_txn, facts.read_version)
        intervals = intervals_of(window, facts)
        self.violation = self._violation(window, facts, graph, intervals)
        if self.violation is None:
            self._fold(window, facts, graph, intervals)

    def _taken(self) -> tuple[Longs, Longs]:
        """Empty the buffer of new operations; return a table of them and a table of their account records.

        The result includes earlier operations of unknown outcome that these records give as writers.
        """
        table = np.array(self._fresh, np.int64).reshape(-1, WIDTH)
        content = np.array(self._fresh_rows, np.int64).reshape(-1, ROW_WIDTH - 1)
        owner = np.repeat(table[:, INVOKED], np.array(self._row_counts, np.int64))
        rows = np.concatenate((owner[:, None], content), axis=1)
        self._fresh = array("q")
        self._fresh_rows = array("q")
        self._row_counts = array("q")
        late, late_rows = [], []
        named = set(np.unique(rows[:, WRITER:]).tolist()) if self._unseen else set()
        while named:
            number = named.pop()
            if number in self._unseen:
                one, own = self._unseen.pop(number)
                if self._past.may_show_up(own):
                    late.append(one)
                    late_rows += own
                    named |= {id_ for row in own for id_ in row[WRITER:]}
        if late:
            table = np.concatenate((table, np.array(late, np.int64)))
            rows = np.concatenate((rows, np.array(late_rows, np.int64).reshape(-1, ROW_WIDTH)))
        return table, rows

    def _violation(
        self, window: HistoryWindow, facts: BankFacts, graph: Dependencies, intervals: Intervals
    ) -> Anomaly | None:
        odd = facts.contradictions
        table = window.table
        for row in np.concatenate((odd.garbage, odd.aborted))[:, 0].tolist():
            named = [int(writer) for writer in window.raw[row, WRITER:] if int(writer) in self._failed]
            if named:
                reader = table[facts.row_txn[row]]
                return anomaly_of("G1a", reader, f"T{reader[ID]} saw what T{named[0]} wrote, which had failed.")
        misread = self._past.contradicted(window, facts)
        if misread is not None:
            return misread
        wrong = len(odd.garbage) or len(odd.future) or len(odd.aborted) or odd.twice_written
        wrong = wrong or is_cyclic(ordered(graph, intervals, table[:, PROCESS], REALTIME), HIGHEST)
        if not wrong and not contradictions(window, facts):
            return None
        found = StrictSerializability().check(window, CheckContext()).anomalies[0]
        at = [int(window.position[index]) for index in found.ops]
        members = "; ".join(who(table[np.searchsorted(table[:, INVOKED], invoked)]) for invoked in at)
        text = f"{found.name} among {members}: the check of the recorded history explains it."
        return Anomaly(found.name, at, text, rules_out=found.rules_out)

    def _fold(self, window: HistoryWindow, facts: BankFacts, graph: Dependencies, intervals: Intervals) -> None:
        low = min((invoked for invoked, _, _ in self._open.values()), default=self._entries)
        cut = min(latest_cut(window, self._accounts.union(self._past.floors), low), self._entries - self._keep)
        folded = foldable(window, facts, graph, intervals, cut)
        self._past.take(window, facts, folded)
        table = window.table
        is_open = table[:, COMPLETED] < 0
        unseen = ~facts.committed & ~is_open & (table[:, STATUS] == INFO_CODE)
        own: dict[int, list[list[int]]] = {int(at): [] for at in table[unseen, INVOKED]}
        if own:
            for row in window.raw[owned_by(window.raw, list(own))].tolist():
                own[row[OWNER]].append(row)
        for one in table[unseen].tolist():
            if self._past.may_show_up(own[one[INVOKED]]):
                self._unseen[one[ID]] = (one, own[one[INVOKED]])
        if len(self._unseen) > self._purged_at:
            self._unseen = {id_: entry for id_, entry in self._unseen.items() if self._past.may_show_up(entry[1])}
            self._purged_at = max(1024, 2 * len(self._unseen))
        stays = ~folded & ~unseen & ~is_open
        self._folded += int(folded.sum())
        self._table = table[stays]
        rows = window.raw[stays[np.searchsorted(table[:, INVOKED], window.raw[:, OWNER])]]
        # No edge keeps the versions that a failed pessimistic transfer read. They were committed, which is enough.
        floors = Floors.of(rows, self._past.floors)
        self._rows = rows[~floors.known | (rows[:, VERSION] >= floors.version)]
