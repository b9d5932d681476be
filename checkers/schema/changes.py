"""Judges the changes of an episode: the schema after them, the rows under that schema, their errors and their end.

A cancel may come too late, so only the answer to the change counts:
https://docs.pingcap.com/tidb/stable/sql-statement-admin-cancel-ddl/
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import reduce
from itertools import permutations, product
from typing import Final

from quorumquake.checkers.schema.episodes import Episode, Flaw, Job
from quorumquake.checkers.schema.ledger import Ledger
from quorumquake.checkers.schema.transactions import false_duplicate, row_words
from quorumquake.harness.core.text import duration, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.schema.entries import DUPLICATE, STALL_NS, Read, Row, Show, Statement
from quorumquake.harness.records.schema.shape import Check, Column, Index, Shape, edited, parts

_LEASE_NS: Final = 45 * SECOND
_MOST_AT_ONCE: Final = 3  # changes between two looks at the schema


def change_flaws(episode: Episode, ledger: Ledger, faults: Sequence[InjectedFault]) -> Iterator[Flaw]:
    """Yield the flaws of the changes."""
    for job in episode.jobs:
        needs_unique_u = any(each.is_unique and "u" in each.columns for each in parts(job.change.edits, Index).values())
        if job.statement.code == DUPLICATE and not (
            needs_unique_u and ledger.may_have_twins(job.statement.start, job.end)
        ):
            yield false_duplicate(job.statement, f"the change '{printable(job.change.kind)}'")
        if flaw := _stall(episode, job, faults):
            yield flaw
    yield from _shape_flaws(episode, faults)


def _stall(episode: Episode, job: Job, faults: Sequence[InjectedFault]) -> Flaw | None:
    """Return a flaw if a job was still in the queue long after the last fault and the last statement of the load."""
    if not job.states:
        return None
    last = job.states[-1]
    others = [each for each in episode.statements if each.start <= last.until and each.session != job.statement.session]
    quiet = max([
        job.statement.start,
        *(each.end for each in others if not any(each is other.statement for other in episode.jobs)),
        *(fault.end_ns for fault in faults if fault.start_ns <= last.until),
    ])
    if last.until - quiet <= STALL_NS:
        return None
    what = f"the job of the change '{printable(job.change.kind)}' did not end"
    expected = f"TiDB's leases let it wait {duration(STALL_NS)} at most."
    found = (
        f"It was in the state '{printable(last.state)}' {duration(last.until - quiet)} after the last fault and load."
    )
    return Flaw("stalled-job", job.statement, what, expected, found)


def _shape_flaws(episode: Episode, faults: Sequence[InjectedFault]) -> Iterator[Flaw]:
    shape: Shape = {}
    waiting = [*episode.jobs]
    for statement in episode.statements:
        if statement.error:
            continue
        if isinstance(statement.intent, Read) and statement.intent.is_settled:
            yield from _broken_constraints(statement, shape)
        if not isinstance(statement.intent, Show):
            continue
        jobs = [job for job in waiting if job.statement.start < statement.start]
        del waiting[: len(jobs)]
        since = jobs[0].statement.start if jobs else statement.start
        if any(min(f.end_ns, statement.end) - max(f.start_ns, since) > _LEASE_NS for f in faults):
            return  # a server that has lost its lease may show an old schema
        shown = statement.shape
        if len(jobs) <= _MOST_AT_ONCE and (flaw := _wrong_shape(statement, shape, jobs, shown)):
            yield flaw
        if any(job.has_succeeded is None for job in jobs):
            return  # it may yet happen
        shape = shown


def _wrong_shape(statement: Statement, before: Shape, jobs: Sequence[Job], shown: Shape) -> Flaw | None:
    """Return a flaw unless the successful changes, in some order, and with any of the unknown ones, give this shape."""
    outcomes = product(*((False, True) if job.has_succeeded is None else (job.has_succeeded,) for job in jobs))
    chosen = ([job.change.edits for job, is_in in zip(jobs, each, strict=True) if is_in] for each in outcomes)
    possible = [reduce(edited, order, before) for edits in chosen for order in permutations(edits)]
    kinds = listed([f"'{printable(job.change.kind)}'" for job in jobs]) or "no change"
    has_failed = all(job.has_succeeded is False for job in jobs)
    what = f"the failed change {kinds} left a trace" if jobs and has_failed else f"the schema was wrong after {kinds}"
    if shown not in possible:
        names = sorted(name for name in {*shown, *possible[0]} if shown.get(name) != possible[0].get(name))
        expected, found = (
            printable(listed([shape[name].sql(name) if name in shape else f"no {name}" for name in names]))
            for shape in (possible[0], shown)
        )
    elif has_failed and [*parts(before, Column)] != [*parts(shown, Column)]:
        expected, found = (f"the order {', '.join(parts(shape, Column))}" for shape in (before, shown))
    else:
        return None
    return Flaw("wrong-schema", statement, what, f"The statements give: {expected}.", f"TiDB shows: {found}.")


def _broken_constraints(scan: Statement, shape: Shape) -> Iterator[Flaw]:
    rows = [dict(zip(Row._fields, row, strict=True)) for row in scan.rows]
    for name, part in shape.items():
        match part:
            case Column(is_required=True) if name in Row._fields:
                wrong = [row for row in rows if row[name] is None]
            case Check(column, least):
                wrong = [row for row in rows if isinstance(value := row.get(column), int) and value < least]
            case Index(columns, is_unique=True):
                keys = [tuple(row.get(column) for column in columns) for row in rows]
                times = Counter(keys)
                wrong = [row for row, key in zip(rows, keys, strict=True) if None not in key and times[key] > 1]
            case _:
                wrong = []
        if wrong:
            expected = f"The schema has {printable(part.sql(name))}."
            found = f"The table has {row_words(tuple(row.values()) for row in wrong)}."
            yield Flaw("broken-constraint", scan, f"rows break the constraint of {printable(name)}", expected, found)
