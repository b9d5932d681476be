"""Backs the accounts up, and restores them into a new cluster after the loss of the old one."""

import asyncio
import contextlib
from functools import partial
from typing import Final, NoReturn

from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.cluster.tikv.pd.recovery import RecoveryApi
from quorumquake.cluster.tikv_in_docker.disasters import RuinedCluster
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.drill.disaster.forced import Process, go_process
from quorumquake.harness.drill.disaster.runbook import Runbook, call
from quorumquake.harness.feature import Run
from quorumquake.harness.system.aio import retry, until_true
from quorumquake.nemesis.situation import NotApplicable
from quorumquake.workloads.parts.registry import prefix_of

_PITR: Final = "https://docs.pingcap.com/tidb/stable/br-pitr-guide"
_CALL_S: Final = 30.0
_RESTORE_S: Final = 600.0
_POLL_S: Final = 1.0
_FLUSHES: Final = 3  # the longest wait for the checkpoint, in flush intervals
_LATE: Final = 0.8  # of the flush interval; a disaster just after a flush would lose almost nothing
_TAG: Final = 8  # a restore replaces so many leading bytes of each key; this one keeps them the same


class Backups:
    """A full backup and a log backup of the accounts.

    Attributes:
        checkpoint: the last checkpoint of the log backup that was announced to PD.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        folder = facilities_of(run.cluster).backup_folder
        assert folder is not None
        self.open_process = partial(go_process, run, str(folder.here), folder.in_stores)
        self._backup_ts = self.checkpoint = 0

    async def begin(self, process: Process) -> None:
        """Start the log backup, and then take the full one. Raises EnvironmentFailure."""
        await call(process, "start", _CALL_S, ts=(await call(process, "timestamp", _CALL_S)).ts)
        self._backup_ts = (await call(process, "timestamp", _CALL_S)).ts
        await call(process, "backup", _CALL_S, ts=self._backup_ts)
        await call(process, "save", _CALL_S)

    async def follow(self, process: Process) -> NoReturn:
        """Advance the checkpoint as TiDB does, until this is cancelled."""
        while True:
            with contextlib.suppress(EnvironmentFailure):
                ts = min((span.ts for span in (await call(process, "advance", _CALL_S)).spans), default=0)
                if ts > max(self.checkpoint, self._backup_ts):
                    await call(process, "announce", _CALL_S, ts=ts)
                    self.checkpoint = ts
                await call(process, "resolve", _CALL_S)
            await asyncio.sleep(_POLL_S)

    async def await_late_moment(self, flush_s: float) -> str:
        """Wait until shortly before a flush, and describe that moment. Raises NotApplicable."""
        before = self.checkpoint
        if not await until_true(lambda: self.checkpoint > before, _FLUSHES * flush_s + _CALL_S, _POLL_S / 4):
            raise NotApplicable("the checkpoint of the log backup does not advance")
        await asyncio.sleep(_LATE * flush_s)
        return f"The checkpoint advanced, and {_LATE * flush_s:g} s passed; the stores flush every {flush_s:g} s."

    async def restore(self, ruins: RuinedCluster, runbook: Runbook, api: RecoveryApi) -> None:
        """Make a new cluster, and restore the accounts up to the checkpoint. Raises Abandoned."""
        workload = self._run.workload
        with runbook.step("Start a new, empty cluster", "tiup cluster deploy ...", _PITR):
            await ruins.start_anew(workload.split_keys())
        command = f"br restore point --full-backup-storage ... --storage ... --restored-ts {self.checkpoint}"
        with runbook.step("Restore the full backup, and the log up to its checkpoint", command, _PITR):
            await retry(partial(api.raise_timestamps, self.checkpoint), PdError, _CALL_S, 0.5)
            async with self.open_process() as process:
                await call(process, "load", _CALL_S)
                tag = prefix_of(workload)[:_TAG]
                await call(process, "restore", _RESTORE_S, tag=tag, since=self._backup_ts, ts=self.checkpoint)
