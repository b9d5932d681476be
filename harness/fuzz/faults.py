"""Lets the nemesis inject the faults of ``fuzz --nemesis`` while a batch of programs runs.

The search shrinks failed programs between the batches, so shrinking meets no fault.
"""

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NoReturn

import msgspec

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import either
from quorumquake.harness.history.fault_table import nemeses_where
from quorumquake.harness.history.run_folder import JOURNAL, Journal
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.registry import select
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.turns import TurnGenerator, draw_turns

FAULT_LOG: Final = "faults.jsonl"


def require_fitting(spec: RunSpec) -> None:
    """Raise a UsageError unless ``fuzz`` can inject the nemeses of this spec into its cluster."""
    fitting = nemeses_where(lambda row: row.fits_programs)
    if others := [name for name in spec.nemesis if name not in fitting]:
        raise UsageError(f"programs cannot have the nemesis {others[0]}: choose {either(list(fitting))}")
    if spec.nemesis and spec.docker is None:
        raise UsageError("--nemesis needs --cluster docker, which creates the servers for these programs")


@dataclass
class InjectedFaults:
    """What the nemesis did during one batch of programs.

    Attributes:
        verified: the number of verified faults of each kind.
        failure: why the search must end, such as a fault that could not be undone; empty if the search can go on.
    """

    verified: Counter[str] = field(default_factory=Counter)
    failure: str = ""


class ProgramFaults:
    """The nemesis of a search. Each batch continues with the next kind of fault, so short batches cover all kinds.

    Args:
        spec: has the nemeses and the seed.
        cluster: the cluster on which the programs run.
        keys: the keys at which the regions of the programs begin.
        turns_taken: how many faults a continued search has had before.

    Attributes:
        kinds: the kinds of faults that take turns.

    Raises:
        EnvironmentFailure: the cluster lacks a nemesis.
    """

    def __init__(self, spec: RunSpec, cluster: Cluster, keys: Sequence[bytes], turns_taken: int = 0) -> None:
        self.kinds = select(spec.nemesis, cluster.capabilities(), cluster.nodes).kinds
        self._cluster = cluster
        self._keys = keys
        self._topology = Topology.of(cluster.nodes, keys, keys)
        self._streams = Streams(spec.seed)
        self._turns_taken = turns_taken

    async def during[T](self, batch: Callable[[], Awaitable[T]], folder: Path) -> tuple[T, InjectedFaults]:
        """Run ``batch`` under faults, then undo them. Return the result of ``batch``, and what the nemesis did.

        The journal and ``faults.jsonl`` in ``folder`` record each fault.
        """
        try:
            journal = Journal(folder / JOURNAL)
        except (EnvironmentFailure, UsageError) as error:  # a search that fails still writes its result
            return await batch(), InjectedFaults(failure=str(error))
        with contextlib.closing(journal):
            nemesis = NemesisClient(self._cluster, Schedule(()), self._keys, self._keys, journal)
            schedules = draw_turns(self.kinds, self._topology, self._streams, taken=self._turns_taken)
            turns = TurnGenerator(nemesis, schedules)
            injecting = asyncio.create_task(self._inject(nemesis, turns, folder / FAULT_LOG))
            try:
                result = await batch()
            finally:
                turns.end()
                injected = await injecting
        self._turns_taken += turns.begun
        return result, injected

    async def _inject(self, nemesis: NemesisClient, turns: TurnGenerator, log: Path) -> InjectedFaults:
        """Carry out the turns until they end, and heal all faults."""
        injected = InjectedFaults()

        def record(op: Op) -> Op:
            if op.f != HEAL_ALL and "evidence" in op.value:  # only the completion of a start or a stop
                if op.f.startswith("start-") and op.value["evidence"]["verified"]:
                    injected.verified[op.f.removeprefix("start-")] += 1
                try:
                    _append(log, op)
                except OSError as error:
                    injected.failure = f"cannot record the faults: {error.strerror}"
                    turns.end()
            return op

        try:
            await interpret(
                clock=self._cluster.clock,
                generator=turns,
                open_client=_no_client,
                nemesis=nemesis,
                concurrency=0,
                record=record,
                streams=self._streams,
                deadline_ns=0,  # only operations of clients have a deadline
            )
        finally:
            healing = await nemesis.heal_all()
        if healing.failures:
            injected.failure = f"a fault could not be undone: {healing.failures[0]}"
        return injected


def _append(log: Path, completion: Op) -> None:
    with log.open("ab") as file:
        file.write(msgspec.json.encode({"f": completion.f, "epoch_ns": time.time_ns(), **completion.value}) + b"\n")


async def _no_client(process: int) -> NoReturn:
    raise AssertionError(f"the programs run outside the interpreter, so it has no client process {process}")
