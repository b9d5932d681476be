"""Differential testing: two clusters of different builds get the same programs."""

import asyncio
import dataclasses
import ipaddress
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.fuzz.requests.judge import OF_OTHER
from quorumquake.cluster.api import OnStep, ignore_step
from quorumquake.cluster.tikv.access import Access
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.given_options import RESERVED_ADDRESSES
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.fuzz.watched import Breakdown, WatchedCluster
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.fuzz.steps import Program, Trace

AGAINST: Final = "against"  # the folder of the other build's logs


def servers_of(tested: DockerOptions, against: str) -> tuple[DockerOptions, DockerOptions]:
    """Return the servers of the tested build and of the other one. Each gets half of the subnet.

    A tag names a release, which gets the PD of that tag. IMAGE:TAG names only TiKV, which gets the tested build's PD.

    Raises:
        UsageError: the subnet is too small.
    """
    whole = ipaddress.IPv4Network(tested.subnet)
    if whole.num_addresses < 2 * (tested.pd + tested.kv + RESERVED_ADDRESSES):
        raise UsageError(f"subnet {whole} is too small for the two clusters of --against")
    first, second = (dataclasses.replace(tested, subnet=str(half)) for half in whole.subnets())
    if ":" in against:
        return first, dataclasses.replace(second, kv_image=against)
    return first, dataclasses.replace(second, version=against)


class Lockstep(WatchedCluster):
    """Runs each program on the tested cluster and on ``other``, the cluster with the build of ``--against``.

    Each cluster has its own clients, which derive their requests from that cluster's answers.

    Attributes:
        lacking: the fields of answers that one of the builds may lack.
    """

    def __init__(self, tested: WatchedCluster, other: WatchedCluster) -> None:
        super().__init__(tested.cluster, tested.interpreters)
        self._tested = tested
        self.other = other
        self.lacking: tuple[str, ...] = ()

    @property
    def sides(self) -> tuple[WatchedCluster, ...]:
        """Both clusters: the tested one, and then the cluster of ``--against``."""
        return self._tested, self.other

    @property
    def breakdowns(self) -> list[Breakdown]:
        """The crashes and hangs of both clusters. Those of the ``--against`` cluster come last, with ``of_other``."""
        theirs = (Breakdown(crash and _of_other(crash), trace, True) for crash, trace, _ in self.other.breakdowns)
        return [*self._tested.breakdowns, *theirs]

    async def start(self, on_step: OnStep = ignore_step) -> None:
        """Start both clusters. If one fails, wait for the other before raising, so that ``stop`` removes both."""
        starts = (self._tested.start(on_step), self.other.start())
        _raise_first(await asyncio.gather(*starts, return_exceptions=True))

    def connect(self, access: Access, log: Path) -> None:
        """Give the lanes of both clusters their addresses."""
        for side in self.sides:
            side.connect(access, log)

    async def run(self, programs: Sequence[Program], must_stop: Callable[[], bool]) -> list[Trace | None]:
        """Run the programs on both clusters; a program that ended on both gets a trace with both outcomes."""

        def is_over() -> bool:
            return must_stop() or any(side.breakdowns or side.failure for side in self.sides)

        ours, theirs = await asyncio.gather(*(side.run(programs, is_over) for side in self.sides))
        self._merge_sides()
        return [
            replace(one, against=other.outcomes, lacking=self.lacking) if one and other else None
            for one, other in zip(ours, theirs, strict=True)
        ]

    async def poll_exits(self) -> None:
        """Ask which servers of either cluster have exited unexpectedly."""
        await asyncio.gather(*(side.poll_exits() for side in self.sides))
        self._merge_sides()

    def _merge_sides(self) -> None:
        tested, other = self.sides
        self.crashes = [*tested.crashes, *map(_of_other, other.crashes)]
        self.suspects = tested.suspects or other.suspects
        self.failure = tested.failure or (other.failure and f"with --against: {other.failure}")
        self.interpreters.errors += other.interpreters.errors
        other.interpreters.errors.clear()

    async def end_programs(self) -> None:
        """End the processes that run the programs."""
        for side in self.sides:
            await side.end_programs()

    async def save_logs(self, folder: Path) -> None:
        """Save the tested cluster's logs in ``folder``, and those of the ``--against`` cluster in a subfolder."""
        await self._tested.save_logs(folder)
        await self.other.save_logs(folder / AGAINST)

    async def stop(self) -> None:
        """Remove both clusters."""
        _raise_first(await asyncio.gather(*(side.stop() for side in self.sides), return_exceptions=True))


def _of_other(crash: ServerExit) -> ServerExit:
    return replace(crash, node=crash.node + OF_OTHER)


def _raise_first(results: Sequence[BaseException | None]) -> None:
    if error := next(filter(None, results), None):
        raise error
