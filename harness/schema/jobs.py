"""Reads the jobs of an episode from TiDB's own tables, and records their states. See ``pkg/meta/model/job.go``."""

import re
from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.records.schema.entries import QUEUED, Outcome, State
from quorumquake.harness.schema.stage import Stage

_JOB_STATES: Final = frozendict(
    enumerate((
        *(QUEUED, "running", "rolling back", "rolled back", "done", "cancelled"),
        *("synced", "cancelling", QUEUED, "paused", "paused"),
    ))
)
_SCHEMA_STATES: Final = frozendict(
    enumerate(("none", "delete only", "write only", "write reorganization", "delete reorganization", "public"))
)
_BACKFILLS: Final = frozendict({1: "transactions", 2: "ingest", 3: "transactions"})
_QUEUE: Final = (
    "SELECT job_meta, version FROM mysql.tidb_ddl_job LEFT JOIN mysql.tidb_mdl_info USING (job_id) ORDER BY job_id"
)
_HISTORY: Final = "SELECT job_meta FROM mysql.tidb_ddl_history ORDER BY job_id DESC LIMIT 16"


class _Reorg(msgspec.Struct):
    reorg_tp: int = 0
    is_dist_reorg: bool = False


class _Several(msgspec.Struct):
    sub_jobs: list[_Job] | None = None


class _Job(msgspec.Struct):
    id: int = 0
    query: str = ""
    state: int = 0
    schema_state: int = 0
    reorg_meta: _Reorg | None = None
    multi_schema_info: _Several | None = None

    def words(self) -> str:
        """Return the state of its schema while it runs, and otherwise its own. Of several parts, the last counts."""
        state = _JOB_STATES.get(self.state, "unknown")
        begun = [part for part in (self.multi_schema_info or _Several()).sub_jobs or () if part.state == 1]
        schema_state = (begun[-1] if begun else self).schema_state
        return _SCHEMA_STATES.get(schema_state, "unknown") if state == "running" else state


class Jobs:
    """The jobs of an episode. A comment in each statement gives its job the number of its change.

    Attributes:
        ids: the ID of each job that was in the queue at the last look, by its change.
        version: the newest version of the schema that one of them was seen to wait at.
    """

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self.session = stage.session("watcher", 1)
        self._mark = re.compile(rf"/\* {stage.name} change (\d+) \*/")
        self._states: dict[int, State] = {}
        self._versions: object = None
        self.ids: dict[int, int] = {}
        self.version = 0

    def marked(self, sql: str, change: int) -> str:
        """Return the statement of a change with its comment."""
        return f"{sql} /* {self._stage.name} change {change} */"

    async def look(self) -> None:
        """Read the queue, and note a step if a job has a new state or version of the schema. Raises SqlError."""
        clock = self._stage.servers.clock
        began = clock.now()
        found = {change: (job, row[1]) for row in await self.session.look(_QUEUE) for change, job in self._own(row[0])}
        self.ids = {change: job.id for change, (job, _) in found.items()}
        self.version = max([self.version, *(version for _, version in found.values() if isinstance(version, int))])
        states = {change: job.words() for change, (job, _) in found.items()}
        self.flush([change for change, old in self._states.items() if old.state != states.get(change)])
        for change, state in states.items():  # the answer was true at some moment of the query
            old = self._states.get(change)
            self._states[change] = replace(old, until=began) if old else State(change, state, clock.now(), began)
        versions = states, [version for _, version in found.values()]
        if states and versions != self._versions:
            self._stage.note("step")
        self._versions = versions

    def state_of(self, change: int) -> str:
        """Return the state of a change's job at the last look; empty if it was not in the queue."""
        return self._states[change].state if change in self._states else ""

    def flush(self, changes: Collection[int] | None = None) -> None:
        """Record the last states of these changes, or of all."""
        for change in [*self._states] if changes is None else changes:
            self._stage.servers.record(self._states.pop(change))

    async def outcomes(self, changes: Collection[int]) -> list[Outcome]:
        """Record and return what the history of jobs says of changes that have left the queue. Raises SqlError."""
        jobs = {change: job for row in await self.session.look(_HISTORY) for change, job in self._own(row[0])}
        outcomes = [_outcome(change, jobs[change]) if change in jobs else Outcome(change, "") for change in changes]
        for outcome in outcomes:
            self._stage.servers.record(outcome)
        return outcomes

    def _own(self, text: object) -> list[tuple[int, _Job]]:
        try:
            job = msgspec.json.decode(str(text), type=_Job)
        except msgspec.DecodeError as error:
            raise SqlError(f"this TiDB stores its jobs in an unknown format: {error}") from None
        return [(int(change), job) for change in self._mark.findall(job.query)]


def _outcome(change: int, job: _Job) -> Outcome:
    reorg = job.reorg_meta or _Reorg()
    way = _BACKFILLS.get(reorg.reorg_tp, "")
    backfill = "distributed ingest" if way == "ingest" and reorg.is_dist_reorg else way
    return Outcome(change, _JOB_STATES.get(job.state, "unknown"), backfill)
