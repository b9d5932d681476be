"""A run that tests an SQL database."""

import dataclasses
from collections.abc import Callable
from typing import Any

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.sql.claims import READ_UNCOMMITTED, REPEATABLE_READ, WITH_LOCKS, level_claim, with_lag
from quorumquake.cluster.sql.cluster import SqlCluster, identify
from quorumquake.cluster.sql.store import NO_TIMESTAMPS, Session
from quorumquake.harness.config.database_url import DatabaseUrl
from quorumquake.harness.config.options import RUN, RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.feature import CheckCase
from quorumquake.harness.other_systems.sql_checks import (
    amend_results,
    has_tikv_transactions,
    level_checkers,
    tests_the_level,
)
from quorumquake.harness.records.results import Results
from quorumquake.harness.tested_system import SystemUnderTest
from quorumquake.workloads.parts.registry import is_built_in, judges_only_timestamps, traits_of


class SqlDatabase(SystemUnderTest):
    """A database that is already running. What it promises depends on its product and its isolation level."""

    overlapping = "transactions"
    _cluster: SqlCluster  # it knows only the URL until ``identify`` gives it a session

    def require_tikv(self, option: str) -> None:
        raise UsageError(f"{option} is for TiKV, not for an SQL database: omit it")

    def make_cluster(
        self, options: RunOptions, proxy: Proxy | None, make_tikv: Callable[[Proxy | None], Cluster]
    ) -> Cluster:
        self._cluster = SqlCluster(Session(options.cluster, server="", level=""), proxy)
        return self._cluster

    def identify(self, spec: RunSpec, workload: Workload) -> RunSpec:
        session = self._cluster.session = _choose_session(spec, workload)
        changes: dict[str, Any] = {"server": session.server, "isolation": session.level}
        if session.compensates and not spec.locks:
            changes.update(locks="pessimistic", added_locks=True)
        return dataclasses.replace(spec, **changes)

    def describe(self, spec: RunSpec) -> str:
        locks = f", {spec.locks} locks" if spec.locks else ""
        return f" ({spec.server}, {spec.isolation}{locks})" if spec.server else ""

    def claim(self, spec: RunSpec, workload: Workload) -> str:
        if not tests_the_level(workload):
            return workload.claim
        model = WITH_LOCKS if spec.locks == "pessimistic" else level_claim(spec.server, spec.isolation).model
        return with_lag(model, spec.server) if spec.reader else model

    def why_reads_may_lag(self, spec: RunSpec) -> str:
        if level_claim(spec.server, spec.isolation).assumed or spec.isolation == READ_UNCOMMITTED:
            return f"no source says that reads of {spec.server} at {spec.isolation} return what was committed last"
        return ""

    def checkers(self, spec: RunSpec, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        return level_checkers(spec, checkers, case)

    def amend(self, spec: RunSpec, results: Results, case: CheckCase) -> Results:
        return amend_results(spec, results, case)


def _choose_session(options: RunOptions, workload: Workload) -> Session:
    """Query the SQL database for its product and default isolation level; return how the clients must use it.

    If the level permits lost updates, our own workloads compensate with locks, unless ``--locks`` asks for another
    mode. A user's workload gets only the locks that it asks for, because others could hide its race.

    Raises:
        EnvironmentFailure: the database does not answer.
        UsageError: it cannot do what the run asks for.
    """
    if judges_only_timestamps(workload):
        raise UsageError(f"the workload {options.workload} has neither `kind` nor `checkers`, so {NO_TIMESTAMPS}")
    if options.reader and not tests_the_level(workload):
        raise UsageError(f"--reader is for append and rw-register: {options.workload} must read its own writes")
    if options.reader and DatabaseUrl.parse(options.reader).protocol != DatabaseUrl.parse(options.cluster).protocol:
        raise UsageError("--reader must be the same kind of database as --cluster")
    server, default_level = identify(options.cluster)
    claim = level_claim(server, options.isolation or default_level)
    if not has_tikv_transactions(server, claim.level, options.reader):
        for option in (RUN["commit"], RUN["read-from"], RUN["staleness"]):
            if getattr(options, option.field) != option.off:
                raise UsageError(
                    f"--{option.name} needs TiKV, or TiDB at {REPEATABLE_READ}; this is {server} at {claim.level}"
                )
    traits = traits_of(workload)
    locks_by_default = traits.has_transactions and (is_built_in(workload) or traits.usual_locks == "pessimistic")
    may_lock = options.locks == "pessimistic" if options.locks else locks_by_default
    return Session(
        options.cluster, server, claim.level, compensates=claim.needs_locks and may_lock, reader=options.reader
    )
