"""Joins the coordinator, the clients' record, the checker and the report of ``--backups`` to a run."""

import contextlib
from collections.abc import AsyncIterator
from typing import Final

from quorumquake.checkers.backups.checker import BackupChecker
from quorumquake.checkers.kinds import BANK
from quorumquake.checkers.shipped.backup_bugs import backup_bug_notes
from quorumquake.cluster.api.backups import FLUSH_MS, RESOLVE_MS
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.backups.connection import BackupRecord, Connection
from quorumquake.harness.backups.coordinator import Coordinator
from quorumquake.harness.backups.open_commits import OpenCommits
from quorumquake.harness.commit_record.feature import RecordsCommits
from quorumquake.harness.commit_record.store import Recording
from quorumquake.harness.config.capabilities.backups import BackupOptions
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import AddedFaults, BackgroundTask, CheckCase, ServerNeeds
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.records.backups import BACKUPS
from quorumquake.harness.records.stalls.bound import MARGIN
from quorumquake.nemesis.storage_faults import StorageFault
from quorumquake.workloads.parts.registry import prefix_of, traits_of
lazy from quorumquake.cluster.tikv import releases
lazy from quorumquake.harness.workers.own_client import own_backups

_TASK: Final = "quorumquake"  # the name of the log backup, and of its service safe point
_SETTINGS: Final = frozendict({
    "log-backup.enable": True,
    "log-backup.max-flush-interval": f"{FLUSH_MS}ms",
    "log-backup.min-ts-interval": f"{RESOLVE_MS}ms",
})


class Backups(RecordsCommits):
    """Lets TiKV back up and restore the keys of the run. That adds no operation to the history."""

    record = BACKUPS
    switch = "backups"
    record_class = BackupRecord
    _coordinator: Coordinator | None = None  # only in the harness

    # The plan.

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        options = BackupOptions.read(spec)
        return options.backups or options.no_log_backup

    @staticmethod
    def added_faults(options: RunOptions) -> AddedFaults:
        return AddedFaults((StorageFault.kind,) if BackupOptions.read(options).backups else ())

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        settings = {"--backups needs these values instead of any others": lambda _: dict(_SETTINGS)}
        return ServerNeeds(settings, (Setup.BACKUP_FOLDER,)) if BackupOptions.read(options).backups else ServerNeeds()

    def notes(self) -> list[str]:
        return backup_bug_notes(self.spec.releases)

    def refuse(self, workload: Workload) -> None:
        if not BackupOptions.read(self.spec).backups:
            raise UsageError("--no-log-backup needs --backups")
        super().refuse(workload)
        if self.spec.docker is None:
            raise UsageError("--backups needs --cluster docker, which creates the stores for this run")
        if self.spec.docker.api_v2 or self.spec.keyspace:
            raise UsageError("--backups does not work with API version 2: use --api-version 1")
        if releases.is_older(version := self.spec.docker.version, releases.OLDEST):
            raise UsageError(f"--backups needs TiKV {releases.release_name(releases.OLDEST)} or later, not {version}")

    # The run.

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        run = self.run
        facilities = facilities_of(run.cluster)
        assert run.folder is not None
        assert facilities.backup_folder is not None
        here, in_stores = facilities.backup_folder
        record = BackupRecord(prefix_of(run.workload), self.open_record(BACKUPS))
        BACKUPS.path(run.folder).touch()
        with BACKUPS.path(run.folder).open("rb", buffering=0) as written:
            async with own_backups(run) as process:
                process.send(task=_TASK, start=record.prefix, end=record.end, storage=in_stores, folder=str(here))
                self._connection = Connection(process.ask, record, facilities.name_at)
                commits = OpenCommits(self._connection, written.readall)
                streams = Streams(self.spec.seed).below("backups")
                self._coordinator = Coordinator(
                    self._connection, commits, streams, run.cluster.faults, upgrades=facilities.upgrades is not None
                )
                try:
                    await self._coordinator.begin(has_log=not BackupOptions.read(self.spec).no_log_backup)
                    yield
                finally:
                    self._coordinator.close()

    def recording(self) -> Recording | None:
        return self._coordinator.recording() if self._coordinator else None

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask:
        assert self._coordinator is not None
        self._connection.now = clock.now
        bound_ms = facilities_of(self.run.cluster).timers().bound_ms + MARGIN * (FLUSH_MS + RESOLVE_MS)
        # Only under churn do the probes excuse a region that a change holds up. Other runs keep an undisturbed lag.
        return self._coordinator.run(bound_ms, has_churn=needs_setup(self.spec.nemesis, Setup.CHURN))

    def end_main_phase(self) -> None:
        self._connection.main_is_over.set()

    def finish(self) -> bool:
        assert self._coordinator is not None
        return self._coordinator.finish()

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        is_bank = traits_of(case.workload).kind is BANK
        has_log = not BackupOptions.read(self.spec).no_log_backup
        return [BackupChecker(BACKUPS.read(case.folder), is_bank=is_bank, has_log=has_log)]
