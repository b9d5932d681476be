"""Merges the MVCC records of a key from all replicas into one table, and marks the story's versions."""

from collections.abc import Iterator
from typing import Final

from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.core.text import count, instant, listed
from quorumquake.harness.history.mvcc_records import Capture, KeyRecords, ReplicaRecords, WriteRecord
from quorumquake.reports.story.clues import Clue
from quorumquake.reports.story.focus import Focus
from quorumquake.reports.story.model import StoryTxn, VersionRow, VersionTable
from quorumquake.reports.story.names import stored_key_name

_ROWS: Final = 6  # unless more are marked
_MOST_ROWS: Final = 12
_DUE: Final = "was due"
_KINDS: Final = frozendict({"Put": "put", "Del": "delete", "Lock": "lock record", "Rollback": "rollback"})


class KeyVersions:
    """The records of one key in one capture, as seen from a story."""

    def __init__(self, capture: Capture, records: KeyRecords, focus: Focus) -> None:
        self._capture = capture
        self._records = records
        self._focus = focus
        self._name = stored_key_name(records.key)
        self._replicas = sorted(
            (replica for replica in records.replicas if not replica.missing), key=lambda replica: replica.node
        )
        self._due_ts = self._find_due_ts() if self._replicas and self._name == focus.key else 0

    def table(self) -> VersionTable:
        """Return a table of the locks, the marked records, and the records nearest to the marked ones."""
        holders: dict[tuple[int, int, str], list[ReplicaRecords]] = {}
        for replica in self._replicas:
            for write in replica.writes:
                holders.setdefault((write.commit_ts, write.start_ts, write.type), []).append(replica)
        rows = [self._row(WriteRecord(kind, start, commit), held) for (commit, start, kind), held in holders.items()]
        due = self._focus.writer
        if due and self._due_ts and not any(row.mark == _DUE for row in rows):
            rows.append(VersionRow("no saved version", due.start_ts or 0, due.commit_ts, due.label, [], _DUE))
        rows.sort(key=lambda row: -(row.commit_ts or self._due_ts))
        own = [at for at, row in enumerate(rows) if row.writer] or [0]
        nearest = sorted(range(len(rows)), key=lambda at: min(abs(at - other) for other in own))
        chosen = [at for rank, at in enumerate(nearest) if rank < _ROWS or rows[at].differs][:_MOST_ROWS]
        notes = list(self._notes(len(rows) - len(chosen)))
        return VersionTable(self._name, [*self._locks(), *(rows[at] for at in sorted(chosen))], notes)

    def clues(self) -> Iterator[Clue]:
        """Yield which replicas hold the version that was due."""
        due, ts = self._focus.writer, self._due_ts
        if due is None or not ts:
            return
        held, lacking = self._holders()
        places = [f"on {listed(held)}"] if held else []
        places += [f"not on {listed([replica.node for replica in lacking], 'or')}"] if lacking else []
        if not places:
            return
        observed = f"At {instant(self._capture.time)}, the version of {due.label} was {', but '.join(places)}."
        inferred = ""
        if lacking and ts <= (self._capture.safe_point or 0):
            observed += " It is below the safe point, so garbage collection may have removed it."
            if older := [replica.node for replica in lacking if _only_older_put(replica, ts)]:
                observed += f" But an older put is the newest version on {listed(older)}."
                kinds = {write.type for replica in self._replicas for write in replica.writes if write.commit_ts == ts}
                what = "a put" if "Put" in kinds else "a delete mark"
                inferred = (
                    f"Garbage collection may drop {what} only together with all older versions. It seems to "
                    "have dropped the newer record alone, unless the replica never had it."
                )
        yield Clue(observed, inferred)

    def locked(self) -> dict[str, int]:
        """Return the start_ts of the lock that each store held, if these are the records of the story's key."""
        replicas = self._replicas if self._name == self._focus.key else []
        return {
            replica.node: replica.lock.start_ts
            for replica in replicas
            if replica.lock and replica.lock.type != "PessimisticLock"
        }

    def lacking(self) -> list[str]:
        """Return the stores that lack the version that was due, although garbage collection cannot have removed it."""
        safe_point = self._capture.safe_point
        is_kept = safe_point is not None and self._due_ts > safe_point
        return [replica.node for replica in self._holders()[1] if is_kept and not replica.lock]

    def _holders(self) -> tuple[list[str], list[ReplicaRecords]]:
        """Return the stores that hold the version that was due, and the replicas that certainly do not."""
        ts = self._due_ts
        held = [
            replica.node for replica in self._replicas if any(_is_version_at(write, ts) for write in replica.writes)
        ]
        return held, [replica for replica in self._replicas if replica.node not in held and _covers(replica, ts)]

    def _find_due_ts(self) -> int:
        """Return the commit_ts of the missed write, or a timestamp just before it; 0 if neither is known."""
        writer, after = self._focus.writer, self._focus.written_after
        if writer is None:
            return 0
        versions = [write for replica in self._replicas for write in replica.writes if write.type in ("Put", "Del")]
        if after and self._focus.reader:  # it was the last write before the read
            read_ts = self._focus.reader.start_ts or 0
            return min(
                (version.commit_ts for version in versions if after < version.start_ts < read_ts), default=after + 1
            )
        return writer.commit_ts or next(
            (version.commit_ts for version in versions if version.start_ts == writer.start_ts), 0
        )

    def _owner(self, start_ts: int, commit_ts: int = -1) -> StoryTxn | None:
        focus = self._focus
        if focus.written_after and commit_ts == self._due_ts:
            return focus.writer
        known = filter(None, (focus.source, focus.writer, *focus.transactions))
        return next((txn for txn in known if txn.start_ts == start_ts), None)

    def _row(self, write: WriteRecord, holders: list[ReplicaRecords]) -> VersionRow:
        txn = self._owner(write.start_ts, write.commit_ts)
        safe_point = self._capture.safe_point
        differs = []
        if safe_point is not None and write.commit_ts > safe_point:
            differs = [replica.node for replica in self._equally_applied(holders) if _covers(replica, write.commit_ts)]
        label, mark = (txn.label, self._mark(write, txn)) if txn else ("", "")
        kind, nodes = _KINDS.get(write.type, write.type), [replica.node for replica in holders]
        return VersionRow(kind, write.start_ts, write.commit_ts, label, nodes, mark, differs)

    def _mark(self, write: WriteRecord, txn: StoryTxn) -> str:
        focus = self._focus
        if write.type == "Rollback":
            return f"should not exist: {txn.label} committed" if txn.outcome == OK and txn.commit_ts else ""
        if txn.outcome == FAIL:
            return f"should not exist: {txn.label} was reported as failed"
        if focus.reader is None or self._name != focus.key:
            return ""
        marks = {focus.source: f"read by {focus.reader.label}", focus.writer: _DUE}
        return marks.get(txn, "built on the version that was read")

    def _locks(self) -> Iterator[VersionRow]:
        for lock in dict.fromkeys(replica.lock for replica in self._replicas if replica.lock):
            holders = [replica for replica in self._replicas if replica.lock == lock]
            txn = self._owner(lock.start_ts)
            nodes, differs = (
                [replica.node for replica in holders],
                [replica.node for replica in self._equally_applied(holders)],
            )
            yield VersionRow(f"lock ({lock.type})", lock.start_ts, None, txn.label if txn else "", nodes, "", differs)

    def _equally_applied(self, holders: list[ReplicaRecords]) -> list[ReplicaRecords]:
        """Return the other replicas that had applied exactly as much as one of ``holders``."""
        positions = {_position(replica) for replica in holders} - {None}
        return [replica for replica in self._replicas if replica not in holders and _position(replica) in positions]

    def _notes(self, left_out: int) -> Iterator[str]:
        capture, region = self._capture, self._records.region
        safe_point = "unknown" if capture.safe_point is None else capture.safe_point
        yield f"Saved at {instant(capture.time)}; the safe point was {safe_point}."
        if left_out:
            yield f"records.json has {count(left_out, 'more record')}."
        if self._records.missing:
            yield f"No replica was read: {self._records.missing.rstrip('.')}."
        if region:
            yield f"Region {region.id}, version {region.version}, conf_ver {region.conf_ver}."
        for replica in sorted(self._records.replicas, key=lambda replica: replica.node):
            role = " (leader)" if region and region.leader_store == replica.store else ""
            numbers = {"applied index": replica.applied_index, "safe_ts": replica.safe_ts}
            facts = [f"{name} {number}" for name, number in numbers.items() if number is not None]
            facts += [why.rstrip(".") for why in (replica.missing, replica.cut, replica.position_missing) if why]
            if facts:
                yield f"{replica.node}{role}: {', '.join(facts)}."


def _position(replica: ReplicaRecords) -> tuple[int, int] | None:
    """Return the region and the applied index to which a replica's records belong; None if that is not certain."""
    index = replica.applied_index
    if replica.region is None or index is None or index != replica.applied_index_after or replica.state != "Normal":
        return None
    return replica.region.id, index


def _covers(replica: ReplicaRecords, commit_ts: int) -> bool:
    """Whether a record with this commit_ts would have been saved, if the replica had one."""
    newer = [write for write in replica.writes if write.commit_ts > commit_ts]
    return not replica.cut and not (newer and newer[-1].omitted_before)


def _is_version_at(write: WriteRecord, commit_ts: int) -> bool:
    return write.commit_ts == commit_ts and write.type in ("Put", "Del")


def _only_older_put(replica: ReplicaRecords, commit_ts: int) -> bool:
    newest = next((write for write in replica.writes if write.type in ("Put", "Del")), None)
    return newest is not None and newest.type == "Put" and newest.commit_ts < commit_ts
