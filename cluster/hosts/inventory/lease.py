"""The lease of a fault. One job on the node applies the fault, waits while the harness renews it, and undoes it.

A renewal is the signal USR1. The job counts seconds by sleeping, so it needs neither a clock nor a connection.
"""

import asyncio
import contextlib
import re
import shlex
import time
from abc import ABC, abstractmethod
from typing import Final, Literal

import msgspec

from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until

LEASE_S: Final = 15
RENEW_S: Final = 3.0
APPLY_S: Final = 50.0  # a server may take 40 s to stop, and the nemesis waits for 60

_APPLIED: Final = "quorumquake applied it:"
_OVER: Final = "quorumquake: the lease is over"


class LeasedJob(msgspec.Struct, frozen=True):
    """What a job does, in commands for ``sh``.

    Attributes:
        name: a node has at most one job with this name.
        undo: is harmless if the fault is not in force.
        controls: what the commands change.
    """

    name: str
    apply: str = ":"
    undo: str = ":"
    controls: Literal["nothing", "network", "server", "commands"] = "nothing"

    def script(self) -> str:
        """Return a shell script that starts the fault's ``apply`` command in the background, and then waits.

        The wait ends at SIGTERM, or if no SIGUSR1 renews it for ``LEASE_S`` seconds. The script leaves the command's
        process id in ``$applying``.
        """
        return f"""
left={LEASE_S + 1} over=
trap 'left={LEASE_S + 1}' USR1
trap 'over=1' TERM
{{ sh -c {shlex.quote(self.apply)} </dev/null 2>&1; printf '\\n{_APPLIED} %s\\n' "$?"; }} &
applying=$!
while [ -z "$over" ] && [ "$left" -gt 0 ]; do sleep 1 & wait "$!"; left=$((left - 1)); done
echo '{_OVER}'
"""


class JobExists(EnvironmentFailure):
    """The node has a job with this name already."""


class RunsJobs(ABC):
    """A node that keeps jobs running without the harness. Each method raises an EnvironmentFailure if it fails."""

    name: str

    @abstractmethod
    async def start_job(self, job: LeasedJob) -> None:
        """Start ``job.script``, so that ``job.undo`` follows however it ends. Raises ``JobExists``, too."""

    @abstractmethod
    async def job_output(self, name: str) -> str:
        """Return what a job has printed."""

    @abstractmethod
    async def renew_job(self, name: str) -> bool:
        """Send the signal USR1 to a job; return False if it does not run."""

    @abstractmethod
    async def end_job(self, name: str) -> None:
        """Undo the fault of a job and remove it, if it exists."""


class Lease:
    """Keeps a job running."""

    def __init__(self, node: RunsJobs, job: LeasedJob) -> None:
        self.node = node
        self.job = job
        self._began = self._renewed = time.monotonic()  # when the last renewal was sent that arrived in time
        self._lost = False
        self._renewing: asyncio.Task[None] | None = None

    async def begin(self) -> None:
        """Start the job, and wait until it has applied the fault. Call ``end`` even if this fails.

        Raises:
            EnvironmentFailure: the job does not start, or its command fails.
        """
        await self.node.start_job(self.job)
        self._began = self._renewed = time.monotonic()
        self._renewing = asyncio.create_task(self._keep(), name=f"lease on {self.node.name}")
        if self.job.controls == "nothing":
            return

        async def applied() -> CommandResult | None:
            output = await self.node.job_output(self.job.name)
            found = re.search(rf"^{_APPLIED} (\d+)$", output, re.MULTILINE)
            return CommandResult(int(found[1]), output[: found.start()], "") if found else None

        result = await until(applied, lambda found: found is not None or self.lapse, APPLY_S, 0.1)
        if result is None:
            raise EnvironmentFailure(f"{self.job.name} has not taken effect on {self.node.name}")
        if result.status:
            raise EnvironmentFailure(f"{self.job.name} fails on {self.node.name}: {result.complaint}")

    @property
    def lapse(self) -> str:
        """A warning if the lease may have expired, so that the node undid the fault early; else an empty string."""
        if not self._lost and time.monotonic() - self._renewed < LEASE_S:
            return ""
        return (
            f"the lease on {self.node.name} has ended, so the fault is unverified from its last renewal, "
            f"{self._renewed - self._began:.1f} s after its start"
        )

    async def _keep(self) -> None:
        while not self.lapse:
            await asyncio.sleep(RENEW_S)
            with contextlib.suppress(EnvironmentFailure):  # the next attempt may be in time
                await self._renew()

    async def _renew(self) -> None:
        sent = time.monotonic()
        if self.lapse or not await self.node.renew_job(self.job.name) or self.lapse:
            self._lost = True
        else:
            self._renewed = sent

    def abandon(self) -> None:
        """Stop renewing the lease, so that the job undoes its fault and ends by itself."""
        if self._renewing is not None:
            self._renewing.cancel()

    async def end(self) -> str:
        """Undo the fault; return a warning if its lease may have expired before, else an empty string.

        If this fails, the lease expires and the node undoes the fault by itself.

        Raises:
            EnvironmentFailure: the node cannot be reached, or the command fails.
        """
        self.abandon()
        if self.job.controls != "nothing":
            is_over = _OVER in await self.node.job_output(self.job.name)  # it may still be undoing the fault
            self._lost = self._lost or is_over
            await self._renew()  # shows that the job has run until now
        lapse = self.lapse
        if not lapse or self.job.controls != "nothing":  # else it may be the job of another run by now
            await self.node.end_job(self.job.name)
        return lapse
