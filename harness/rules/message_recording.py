"""Lets the relay record the messages between the stores, and looks after the files that it writes."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from typing import Final

from quorumquake.cluster.api import COLLECT_GARBAGE
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import Clock, RealClock
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.rare_hooks import LimitsSafePoint
from quorumquake.harness.history.epoch_folder import EpochFolder, prune_files
from quorumquake.harness.history.message_file import ANY_SAFE_POINT
from quorumquake.harness.history.run_folder import MESSAGES
from quorumquake.harness.history.trace_file import FILE_BYTES
from quorumquake.workloads.parts.registry import traits_of

UPKEEP_S: Final = 2.0


class MessageRecording(Feature, LimitsSafePoint):
    """Records from the relay's start to the last operation, and gives each epoch its own file.

    It ignores errors of the disk, because the reader detects every missing message.
    """

    after = (LimitsSafePoint,)  # it records the safe point that they have left

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.docker is not None

    def join(self) -> bool:
        recorder = facilities_of(self.run.cluster).message_recorder
        if recorder is None or self.run.folder is None:
            return False
        self._recorder = recorder
        self._folder = self.run.folder
        self._epoch = 0  # the newest one
        with contextlib.suppress(OSError):
            self._folder.messages.touch()  # it shows that the run tried to record
        # Such a workload, or a service, collects garbage without asking ``limit_safe_point``.
        others_collect = COLLECT_GARBAGE in traits_of(self.run.workload).needs or self.spec.target
        recorder.record_to(self._folder.messages, ANY_SAFE_POINT if others_collect else 0)
        return True

    def observe(self, op: Op) -> None:
        self._epoch = max(self._epoch, op.epoch)

    def limit_safe_point(self, ts: int) -> int:
        self._recorder.note_safe_point(ts)
        return ts

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        try:
            yield
        finally:  # the stores outlive the check, which must read the same record as a later check
            await self._recorder.end_record()

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        is_exact = isinstance(clock, RealClock)  # as in every run with client processes
        self._recorder.note_origin(-clock.of_monotonic(0) if is_exact else time.monotonic_ns() - clock.now())
        filed = 0  # the epochs before this one have their files
        while True:
            await asyncio.sleep(UPKEEP_S)
            if self._epoch > filed:
                filed = self._epoch
                with contextlib.suppress(OSError):
                    self._folder.messages.rename(EpochFolder(self._folder, filed - 1).messages)
                    await asyncio.to_thread(prune_files, self._folder, MESSAGES, FILE_BYTES)
