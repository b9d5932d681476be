"""The feature of each run that starts TiDB servers."""

from typing import Final, override

from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.config.server_settings import GLOBAL, settings_of_role
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.feature import Feature
lazy from quorumquake.cluster.tikv.setup.given_settings import require_possible

# The variables that the clients of a workload set in their own sessions.
_OF_SESSIONS: Final = frozendict({
    **dict.fromkeys(("tidb_enable_async_commit", "tidb_enable_1pc"), "--commit decides it for the workload"),
    **dict.fromkeys(("tidb_txn_mode", "tidb_pessimistic_txn_fair_locking"), "--locks decides it for the workload"),
    "tidb_replica_read": "--read-from decides it for the workload",
    **dict.fromkeys(
        ("transaction_isolation", "innodb_lock_wait_timeout", "tidb_retry_limit"), "the workload has its own value"
    ),
})


class WithTidb(Feature):
    """Refuses the options with which TiDB cannot use the stores, and names variables that the workload ignores."""

    @staticmethod
    @override
    def applies(spec: RunSpec) -> bool:
        return bool(spec.docker and spec.docker.tidb)

    @override
    def notes(self) -> list[str]:
        given = [name for name in settings_of_role(self.spec.set, GLOBAL) if name in _OF_SESSIONS]
        return [
            f"warning: --set {GLOBAL}.{name} counts only for other programs, because {_OF_SESSIONS[name]}"
            for name in given
        ]

    @override
    def refuse(self, workload: Workload) -> None:
        assert self.spec.docker is not None
        require_possible(SERVERS["set"].read(self.spec.docker.set))  # a stored run may come from someone else
        if self.spec.keyspace:
            raise UsageError("TiDB runs outside all keyspaces: omit --keyspace and API version 2, or omit --tidb")
