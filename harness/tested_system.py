"""The system that a run tests. That is TiKV, unless the options name one of ``OTHER_SYSTEMS``.

A run meets another system only through the methods of ``SystemUnderTest``, and imports only the system that it tests.
"""

import pkgutil
from collections.abc import Callable
from typing import Final, Literal

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.feature import CheckCase
from quorumquake.harness.records.results import Results
lazy from quorumquake.cluster.connections.proxy import Proxy

OTHER_SYSTEMS: Final = frozendict({
    "service": "quorumquake.harness.other_systems.service:HttpService",
    "sql": "quorumquake.harness.other_systems.sql:SqlDatabase",
})


def system_of(options: RunOptions) -> SystemUnderTest:
    """Return a new object for the system that a run with these options tests."""
    path = OTHER_SYSTEMS.get(options.system_name)
    return pkgutil.resolve_name(path)() if path else SystemUnderTest()


class SystemUnderTest:
    """TiKV, and the base of other systems. Each subclass overrides the methods in which it differs.

    Attributes:
        overlapping: what the results call the work of clients that must overlap in time.
    """

    overlapping: Literal["operations", "transactions"] = "operations"

    # The plan.

    def refuse_workload(self, options: RunOptions, workload: Workload) -> None:
        """Raise a UsageError if the workload cannot test this system. Must contact no server."""

    def require_tikv(self, option: str) -> None:
        """Raise a UsageError that names ``option`` unless the clients of the run use TiKV themselves."""

    def make_cluster(
        self, options: RunOptions, proxy: Proxy | None, make_tikv: Callable[[Proxy | None], Cluster]
    ) -> Cluster:
        """Return the cluster that stores the data. ``proxy`` is for the clients, and None if no fault needs one."""
        return make_tikv(proxy)

    def wrap_cluster(self, options: RunOptions, proxy: Proxy | None, cluster: Cluster) -> Cluster:
        """Return the cluster as the clients see it, with any layer that stands between them and the data."""
        return cluster

    def identify(self, spec: RunSpec, workload: Workload) -> RunSpec:
        """Ask the cluster of ``make_cluster`` what the plan must know; return the spec with the answers."""
        return spec

    def start_traces(self, options: RunOptions, workload: Workload, run_id: str) -> str:
        """Give the workload the seed of its trace ids, and return the seed; empty if the workload sends no traces."""
        return ""

    def describe(self, spec: RunSpec) -> str:
        """Return a phrase on the server that ``identify`` has found, with a blank before it; or empty."""
        return ""

    # The check.

    def claim(self, spec: RunSpec, workload: Workload) -> str:
        """Return the consistency model that a run must satisfy."""
        return workload.claim

    def why_reads_may_lag(self, spec: RunSpec) -> str:
        """Return why this system need not return the newest committed value to a read; empty if it must."""
        return ""

    def checkers(self, spec: RunSpec, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        """Return the list of checkers for a history, as ``Feature.checkers``."""
        return checkers

    def amend(self, spec: RunSpec, results: Results, case: CheckCase) -> Results:
        """Return the results of a check, as ``Feature.amend``."""
        return results
