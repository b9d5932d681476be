"""Judges the log backup: up to an announced checkpoint, its files must have exactly the commits."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain
from operator import attrgetter
from typing import Final

from quorumquake.checkers.backups.versions import Versions
from quorumquake.checkers.commits import COMMIT_TS, Write, shown
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.mentions import of_write
from quorumquake.harness.core.facts import NO_FACTS, Facts
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.records.backups import POLL_MS, Announced, Entry, Flushed, Span, StoredRow, Waited
from quorumquake.harness.records.commits import ABSENT, END, Tick

MISSING: Final = "log-backup-missing-write"
# The kinds of this anomaly. ``ANNOUNCED`` has two timestamps: the checkpoint, and the commit_ts of the first missing
# write.
ANNOUNCED: Final = "announced"
OVERWRITTEN: Final = "overwritten"

_TS: Final = attrgetter("ts")


def keys_text(start: str, end: str) -> str:
    """Describe a key range of the record in words."""
    bounds = [f"from {printable(start)}"] if start else []
    if end != END:
        bounds.append(f"below {printable(end)}")
    return f"the keys {' and '.join(bounds)}" if bounds else "all keys"


class LogCheck:
    """Reads the entries of the log backup in their order.

    Attributes:
        checkpoint: the last checkpoint that covered all keys.
        judged: how many writes an announced checkpoint has covered.
        missing: the judged writes that the files lacked at that moment.
        lags: at each tick, its time and how long ago PD gave out the oldest timestamp above the checkpoint.
    """

    def __init__(self, versions: Versions, entries: Sequence[Entry], found: FoundAnomalies) -> None:
        self._versions = versions
        self._found = found
        self.checkpoint = versions.began.ts
        self.judged = 0
        self.missing: list[Write] = []
        self.lags: list[tuple[int, int]] = []
        self._stored: set[tuple[str, int]] = set()  # the key and start_ts of each commit record with its value
        self._lacks_value: set[tuple[str, int]] = set()
        self._long_values: set[tuple[str, int]] = set()
        self._files: dict[str, Sequence[StoredRow]] = {}
        self._overwritten: dict[tuple[str, int], str] = {}  # the file with which each write has vanished
        self._refuted: set[int] = set()  # the start_ts of each transaction with a reported row
        self._due: list[Write] = []  # unjudged, although the checkpoint of some range has passed them
        self._taken = 0  # how many of ``versions.writes`` the checkpoint of some range has passed
        self._slowest: Span | None = None
        self._calm: list[Waited] = []
        self._ticks: list[Tick] = []
        handlers = {Flushed: self._store, Announced: self._announce, Waited: self._wait, Tick: self._tick}
        for entry in entries:
            if handle := handlers.get(type(entry)):
                handle(entry)

    def _report(self, name: str, text: str, flush: Flushed, facts: Facts = NO_FACTS) -> None:
        self._found.add_timed(name, text, flush.time_ns, flush.time_ns, facts=facts | Facts(file=flush.file))

    # The files must have nothing but the commits.

    def _store(self, flush: Flushed) -> None:
        if flush.damage:
            text = (
                "a file of the log backup does not fit its metadata, so a restore would refuse it. "
                f"The file {printable(flush.damage, 300)}. The metadata is {printable(flush.file)}."
            )
            self._report("log-backup-damaged-file", text, flush)
        if flush.file in self._files:
            self._overwrite(flush)
        else:
            self._files[flush.file] = flush.rows
            self._add(flush.rows)
        for row in flush.rows:
            if (flaw := self._flaw_of(row)) and row.start_ts not in self._refuted:
                self._refuted.add(row.start_ts)
                committed = f", committed at {row.commit_ts}" if row.commit_ts else ""
                text = f"the log backup has a {row.kind} of key {row.key} (start_ts {row.start_ts}{committed})"
                text += f", but {flaw[1]}. The file is {printable(flush.file)}."
                self._report(flaw[0], text, flush, of_write(row.key, row.start_ts, row.commit_ts))

    def _add(self, rows: Iterable[StoredRow]) -> None:
        for row in rows:
            write = row.key, row.start_ts
            if row.kind == "value":
                self._long_values.add(write)
            elif row.kind == "put" and row.value == ABSENT:
                self._lacks_value.add(write)
            else:
                self._stored.add(write)

    def _has(self, write: tuple[str, int]) -> bool:
        return write in self._stored or (write in self._lacks_value and write in self._long_values)

    def _overwrite(self, flush: Flushed) -> None:
        """Forget the writes that only the overwritten file had. The next checkpoint judges them again."""
        earlier = {(row.key, row.start_ts) for row in self._files[flush.file]}
        self._files[flush.file] = flush.rows
        self._stored, self._lacks_value, self._long_values = set(), set(), set()
        self._add(chain.from_iterable(self._files.values()))
        lost = {write for write in earlier if not self._has(write)}
        self._overwritten |= dict.fromkeys(lost, flush.file)
        unjudged_or_missing = {*self._due, *self.missing}
        passed = (write for write in self._versions.writes[: self._taken] if (write.key, write.start_ts) in lost)
        again = [write for write in passed if write not in unjudged_or_missing]
        self._due += again
        self.judged -= len(again)

    def _flaw_of(self, row: StoredRow) -> tuple[str, str] | None:
        """Return the anomaly name and the reason if a row is wrong. Long values of aborted transactions are allowed."""
        txn = self._versions.txns.get(row.start_ts)
        written = txn.value_of(row.key) if txn else None
        if row.kind == "value":
            is_wrong = bool(txn and txn.commit_ts) and written not in (None, row.value)
        elif row.commit_ts <= self._versions.began.ts or (txn and row.kind == "delete" and row.key in txn.optional):
            return None
        elif txn is None or written is None:
            return "log-backup-phantom-write", "no client wrote that"
        elif not txn.commit_ts:
            return "log-backup-phantom-write", "that transaction did not commit then"
        elif txn.commit_ts != row.commit_ts:
            return "log-backup-wrong-write", f"that transaction committed at {txn.commit_ts}"
        else:
            is_wrong = (row.kind == "delete") != (written == ABSENT) or row.value not in (ABSENT, written)
        objection = f"with {shown(row.value)}, and the transaction wrote {shown(written or ABSENT)}"
        return ("log-backup-wrong-write", objection) if is_wrong else None

    # The files must have all commits.

    def _announce(self, announced: Announced) -> None:
        spans = announced.spans
        committed = self._versions.writes
        taken = max(self._taken, bisect_right(committed, max(span.ts for span in spans), key=COMMIT_TS))
        waiting, self._due, self._taken = self._due + committed[self._taken : taken], [], taken
        lacking: defaultdict[Span, list[Write]] = defaultdict(list)
        lost: defaultdict[str, list[Write]] = defaultdict(list)
        for version in waiting:
            span = spans[bisect_right(spans, version.key, key=attrgetter("start")) - 1]
            if version.commit_ts > span.ts or not span.start <= version.key < span.end:
                self._due.append(version)
                continue
            self.judged += 1
            write = version.key, version.start_ts
            if not self._has(write):
                (lost[self._overwritten[write]] if write in self._overwritten else lacking[span]).append(version)
        for file, writes in lost.items():
            self._report_lost(file, writes, announced.time_ns)
        for span, writes in lacking.items():
            self._report_missing(span, writes, announced.time_ns)
        self._slowest = min(spans, key=_TS)
        if self._slowest.ts > self.checkpoint:
            self.checkpoint = self._slowest.ts
            self._calm.clear()

    def _report_missing(self, span: Span, writes: Sequence[Write], time_ns: int) -> None:
        self.missing += writes
        first = writes[0]
        facts = Facts(kind=ANNOUNCED, nodes=(span.store,), timestamps=(span.ts,))
        facts |= first.facts
        lacks_value = (first.key, first.start_ts) in self._lacks_value
        lack = "has its commit record there, but not its value" if lacks_value else "is in no file"
        text = (
            f"the store {printable(span.store)} announced a checkpoint of the log backup before it had stored "
            f"{count(len(writes), 'write')}. It announced {span.ts} for {keys_text(span.start, span.end)}. "
            f"The first, {first}, {lack}."
        )
        self._found.add_timed(MISSING, text, self.time_of(first.commit_ts), time_ns, facts=facts)

    def _report_lost(self, file: str, writes: Sequence[Write], time_ns: int) -> None:
        """Report overwritten writes. Name no store, because the record does not say which stores wrote the file."""
        self.missing += writes
        first = writes[0]
        facts = Facts(kind=OVERWRITTEN, file=file) | first.facts
        text = (
            f"the log backup has lost {count(len(writes), 'write')} below its checkpoint. A later flush overwrote the "
            f"metadata {printable(file, 200)}. The first, {first}, is whole in no other file."
        )
        self._found.add_timed(MISSING, text, self.time_of(first.commit_ts), time_ns, facts=facts)

    def stored_later(self) -> int:
        """Return how many of the missing writes a later flush has stored."""
        return sum(self._has((write.key, write.start_ts)) for write in self.missing)

    # The checkpoint must advance.

    def _wait(self, waited: Waited) -> None:
        if waited.obstacle:
            self._calm.clear()
            return
        self._calm.append(waited)
        if self._slowest and len(self._calm) == waited.bound_ms // POLL_MS + 1:
            where = keys_text(self._slowest.start, self._slowest.end)
            text = (
                f"the checkpoint of the log backup stood at {self.checkpoint} for {where}. After the faults it did "
                f"not move for {waited.bound_ms // 1000} s, although the task was not paused, each region answered, "
                "and no lock was left."
            )
            facts = Facts(timestamps=(self.checkpoint,))
            self._found.add_timed("stalled-checkpoint", text, self._calm[0].time_ns, waited.time_ns, facts=facts)

    def _tick(self, tick: Tick) -> None:
        ticks = self._ticks
        ticks.append(tick)
        above = bisect_right(ticks, self.checkpoint, key=_TS)
        self.lags.append((tick.time_ns, tick.time_ns - ticks[above].time_ns if above < len(ticks) else 0))

    def time_of(self, ts: int) -> int:
        """Return about when PD gave out a timestamp, in ns of the history."""
        later = bisect_right(self._ticks, ts, key=_TS)
        return self._ticks[later - 1].time_ns if later else 0
