"""The faults of ``fuzz --nemesis``: one at a time, and only while new programs run. Shrinking has none."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import either
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.registry import FAULTS, select
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology
from quorumquake.reports.fuzz_result import FuzzResult

# They need no workload, and give a server no reason to end itself.
FOR_PROGRAMS: Final = ("partition", "kill", "pause", "slow-threads", "settings")
FAULT_LOG: Final = "faults.jsonl"
_LASTS_S: Final = (2, 6)  # a program has a minute
_RECOVERY_S: Final = 8


def require_fitting(spec: RunSpec) -> None:
    """Raise a UsageError unless programs can have the nemeses of this spec."""
    if others := [name for name in spec.nemesis if name not in FOR_PROGRAMS]:
        raise UsageError(f"programs cannot have the nemesis {others[0]}: choose {either(list(FOR_PROGRAMS))}")
    if spec.nemesis and spec.docker is None:
        raise UsageError("--nemesis needs --cluster docker, which creates the servers for these programs")


class ProgramFaults:
    """Injects faults, and counts the verified ones in ``result``. ``keys`` begin the regions of the programs.

    Raises:
        EnvironmentFailure: the cluster lacks a nemesis.
    """

    def __init__(self, spec: RunSpec, cluster: Cluster, keys: Sequence[bytes], result: FuzzResult) -> None:
        self._kinds = select(spec.nemesis, cluster.capabilities(), cluster.nodes).kinds
        self._topology = Topology.of(cluster.nodes, keys, keys)
        self._nemesis = NemesisClient(cluster, Schedule(()), keys, keys)
        self._streams = Streams(spec.seed)
        self._result = result
        result.faults = dict.fromkeys(self._kinds, 0) | result.faults
        self._number = sum(result.faults.values())

    @contextlib.asynccontextmanager
    async def in_force(self, folder: Path) -> AsyncIterator[None]:
        """Inject faults while the block runs, record them in ``folder``, and undo them at its end."""
        ended = asyncio.Event()
        injecting = asyncio.create_task(self._inject(folder, ended))
        try:
            yield
        finally:
            ended.set()
            await injecting
            if failures := (await self._nemesis.heal_all()).failures:
                self._result.failure = self._result.failure or f"a fault could not be undone: {failures[0]}"

    async def _inject(self, folder: Path, ended: asyncio.Event) -> None:
        while not await _is_set_within(ended, 1):
            fault = FAULTS[self._kinds[self._number % len(self._kinds)]]
            self._number += 1
            stream = self._streams("fault", self._number)
            seconds = stream.between(*_LASTS_S)
            planned = PlannedFault(self._number, fault.kind, 0, seconds * SECOND, fault.draw(stream, self._topology))
            if await self._carry_out(planned.start_op(), folder):
                self._result.faults[fault.kind] += 1
                await _is_set_within(ended, seconds)
            if not await self._carry_out(planned.stop_op(), folder):
                await self._nemesis.heal_all()
            await _is_set_within(ended, _RECOVERY_S if fault.recovery_ms else 0)

    async def _carry_out(self, op: Op, folder: Path) -> bool:
        """Start or stop a fault, and return whether that is verified."""
        done = await self._nemesis.invoke(op)
        try:
            with (folder / FAULT_LOG).open("ab") as file:
                file.write(msgspec.json.encode({"f": op.f, "epoch_ns": time.time_ns(), **done.value}) + b"\n")
        except OSError as error:
            self._result.failure = f"cannot record the faults: {error.strerror}"
        return done.value["evidence"]["verified"]


async def _is_set_within(event: asyncio.Event, seconds: float) -> bool:
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(event.wait(), seconds)
    return event.is_set()
