"""Proves from the record that a flaw is one of our findings in TiDB. Each has a page in docs/findings/.

A proof needs the bug's whole trigger and its symptom. It covers only a wrong answer while the trigger lasts, so damage
that stays is reported when a later transaction reads it.
"""

from collections.abc import Callable
from typing import Final

from quorumquake.checkers.schema.episodes import Episode, Flaw, Job
from quorumquake.harness.records.schema.entries import QUEUED, Commit, Read, Row, Show, Write, index_way
from quorumquake.harness.records.schema.shape import (
    BY_ID,
    HOME,
    PARTITIONS,
    PRIMARY,
    Index,
    Partitions,
    Shape,
    edited,
    parts,
)

LIST_PANIC: Final = "list-partition-panic"
REPLACE_DUPLICATE: Final = "replace-false-duplicate"
_EARLY: Final = (QUEUED, "delete only", "write only", "write reorganization")
_LATE: Final = ("delete reorganization", "public", "done")  # the backfill is complete, and readers use its result
_NO_ROW_FOR_ENTRY: Final = 8133  # a statement that reads through an index
_OF_ROWS: Final = ("rows-differ", "ways-differ", "wrong-count")


class _Case:
    """A flaw in its transaction.

    Attributes:
        first: its first statement that reached the table. Until then, a transaction follows the newest schema.
        jobs: the changes that ran at some moment of it.
        shapes: the shapes that the table had before, between and after these.
    """

    def __init__(self, episode: Episode, flaw: Flaw) -> None:
        self.episode = episode
        self.flaw = flaw
        self.statement = statement = flaw.statement
        txn = episode.txn_of(statement)
        self.begin = txn.begin if txn else statement
        self.statements = txn.statements if txn else [statement]
        self.first = next((each for each in self.statements if not each.error), statement)
        self.jobs = episode.jobs_between(self.begin.start, statement.end)
        since = min([self.begin.start, *(job.statement.start for job in self.jobs)])
        shows = [each for each in episode.statements if isinstance(each.intent, Show) and each.rows]
        last = max((each.start for each in shows if each.start < since), default=0)
        self.shapes: list[Shape] = [show.shape for show in shows if last <= show.start <= statement.end]
        for job in episode.jobs_between(last, statement.end) if self.shapes else ():
            self.shapes += [edited(shape, job.change.edits) for shape in self.shapes[-2:]]
        intent = statement.intent
        self.where = intent.where if isinstance(intent, Read | Write) else {}
        self.way = intent.way if isinstance(intent, Read) else ""
        self.reads_snapshot = not (isinstance(intent, Read) and intent.is_locking)

    @property
    def repartitions(self) -> list[Job]:
        return [job for job in self.jobs if PARTITIONS in job.change.edits]

    @property
    def only_misses(self) -> bool:
        return self.flaw.name in _OF_ROWS and bool(self.flaw.missing) and not self.flaw.has_surplus

    def may_use(self, name: str, index: Index) -> bool:
        """Return whether the statement names an index, or has a condition on one of its columns."""
        return self.way == index_way(name) or not self.where.keys().isdisjoint(index.columns)

    def may_use_global_index(self) -> bool:
        indexes = (each for shape in self.shapes for each in parts(shape, Index).items())
        return any(index.is_global and self.may_use(name, index) for name, index in indexes)

    def has_passed_backfill(self, job: Job) -> bool:
        """Return whether the transaction may have got the schema in which the result of a job is public."""
        early = [state.until for state in job.states if state.state in _EARLY and state.since < _late_by(job)]
        return job.has_succeeded is not False and self.first.end >= max([job.statement.start, *early])

    def spans_backfill(self, job: Job) -> bool:
        """Return whether it may also have taken its snapshot before the backfill was complete."""
        return self.reads_snapshot and self.begin.start <= _late_by(job) and self.has_passed_backfill(job)


def _late_by(job: Job) -> int:
    return min((state.since for state in job.states if state.state in _LATE), default=job.end)


def _read_new_partitions_at_old_snapshot(case: _Case) -> bool:
    return case.only_misses and any(map(case.spans_backfill, case.repartitions))


def _read_new_index_at_old_snapshot(case: _Case) -> bool:
    """TiDB hides the new index only from a transaction that began before the job."""
    lacks_row = case.statement.code == _NO_ROW_FOR_ENTRY and isinstance(case.statement.intent, Read | Write)
    return (case.flaw.name in _OF_ROWS or lacks_row) and any(
        case.begin.end >= job.statement.start and case.spans_backfill(job) and case.may_use(name, index)
        for job in case.jobs
        for name, index in parts(job.change.edits, Index).items()
        if PARTITIONS not in job.change.edits
    )


def _read_global_index_of_new_table(case: _Case) -> bool:
    """Only the changes that give the table a new ID have the bug."""
    jobs = [job for job in case.repartitions if job.change.kind in ("partition by", "remove partitioning")]
    is_in_state = any(case.has_passed_backfill(job) and case.first.start <= job.end for job in jobs)
    return case.only_misses and is_in_state and case.may_use_global_index()


def _used_plan_of_other_partition(case: _Case) -> bool:
    """An earlier execution on the same session must have asked for none of the missing rows' values."""
    statement = case.statement
    if not (case.only_misses and statement.is_prepared and case.may_use_global_index()):
        return False
    columns = {scheme.column for shape in case.shapes for scheme in parts(shape, Partitions).values()}
    earlier = [
        each.intent.where
        for each in case.episode.statements
        if (each.session, each.sql) == (statement.session, statement.sql) and each.start < statement.start
        if isinstance(each.intent, Read | Write)
    ]

    def missed_by(column: str, values: list[int]) -> int:
        return sum(row[Row._fields.index(column)] not in values for row in case.flaw.missing)

    fewest = len(case.flaw.missing) if isinstance(statement.intent, Read) else 1  # a count does not say which rows
    return any(missed_by(name, where[name]) >= fewest for where in earlier for name in columns & where.keys())


def _kept_copy_in_new_partition(case: _Case) -> bool:
    """A REPLACE must come while the job writes to both partitions. An optimistic one may fail only at COMMIT."""
    is_commit = isinstance(case.statement.intent, Commit)
    replaces = any(each.sql.startswith("REPLACE") for each in (case.statements if is_commit else [case.statement]))
    is_during = any(case.first.start <= job.end for job in case.repartitions)
    return case.flaw.name == "false-duplicate" and replaces and is_during


def _located_list_partition(case: _Case) -> bool:
    has_list = any(scheme.method == "LIST" for shape in case.shapes for scheme in parts(shape, Partitions).values())
    is_write = isinstance(case.statement.intent, Write)
    return "index out of range" in case.statement.error and is_write and has_list and bool(case.repartitions)


def _generated_id_after_rename(case: _Case) -> bool:
    """The table must take its IDs from the one allocator of the cluster, which knows it by its database."""
    statement, (creation, *changes) = case.statement, case.episode.jobs
    generates = isinstance(statement.intent, Write) and any(not row.id for row in statement.intent.new)
    hit_key = statement.error.endswith((f".{PRIMARY}'", f".{BY_ID}'")) and case.flaw.name == "false-duplicate"
    renames = (job for job in changes if HOME in job.change.edits and job.has_succeeded is not False)
    return (
        generates
        and (hit_key or case.flaw.name == "repeated-id")
        and "AUTO_ID_CACHE 1 " in f"{creation.statement.sql} "
        and any(job.statement.start < statement.end for job in renames)
    )


_CAUSES: Final[frozendict[str, Callable[[_Case], bool]]] = frozendict({
    "old-snapshot-new-partitions": _read_new_partitions_at_old_snapshot,
    "old-snapshot-new-index": _read_new_index_at_old_snapshot,
    "empty-global-index": _read_global_index_of_new_table,
    "cached-partition": _used_plan_of_other_partition,
    LIST_PANIC: _located_list_partition,
    "id-after-rename": _generated_id_after_rename,
    REPLACE_DUPLICATE: _kept_copy_in_new_partition,
})
PROVABLE: Final = tuple(_CAUSES)


def cause_of(episode: Episode, flaw: Flaw) -> str:
    """Return the id of the finding that the record proves as the cause of a flaw; empty if it proves none."""
    if not episode.jobs:
        return ""
    case = _Case(episode, flaw)
    return next((name for name, holds in _CAUSES.items() if holds(case)), "")
