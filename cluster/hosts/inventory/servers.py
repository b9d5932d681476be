"""Kills, stops and pauses of the inventory's servers, and the user's own faults."""

import asyncio
import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.exits import ServerEvent
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.cluster.hosts.inventory.file import HostsFile
from quorumquake.cluster.hosts.inventory.lease import APPLY_S, Lease
from quorumquake.cluster.hosts.inventory.node import InventoryHost
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import ERROR_IN_FORCE
from quorumquake.harness.system.aio import all_of, until

VERIFY_S: Final = 30.0  # for the command ``verify`` to succeed


class InventoryServers(Servers):
    """Implements ``Processes`` and ``OwnFaults``. It starts no server that it has not stopped itself.

    Args:
        hosts: the nodes.
        profile: what is known about their servers.
        file: has the user's own faults.
        folder: where those run that have no node.
    """

    def __init__(
        self, hosts: Mapping[str, InventoryHost], profile: ServerProfile, file: HostsFile, folder: Path
    ) -> None:
        super().__init__(list(hosts.values()), profile, self._new_events)
        self._hosts = hosts
        self._file = file
        self._folder = folder
        self._leases: dict[str, Lease] = {}  # of own faults
        self._lapses: dict[str, str] = {}  # by node: the warning if the lease of its last fault had ended early

    def _new_events(self, _since: int, _until: int) -> list[ServerEvent]:
        found = [host.events.popleft() for host in self._hosts.values() for _ in range(len(host.events))]
        return sorted(found, key=lambda event: event.at)

    async def watch(self) -> None:
        """Poll all servers; record which processes have exited, and which servers accept connections."""
        await all_of(server.state() for server in self)
        await self.exits.look()
        await all_of(self._note_service(server) for server in self)

    async def start(self, node: str) -> Evidence:
        """End the job that holds the server down, and wait until it accepts connections."""
        return await self._released(node, "dead", super().start)

    async def resume(self, node: str) -> Evidence:
        """Resume the server by ending the job that has frozen it; return the evidence."""
        return await self._released(node, "paused", super().resume)

    async def _released(self, node: str, held: str, undo: Callable[[str], Awaitable[Evidence]]) -> Evidence:
        evidence = await undo(node)
        lapse = self._lapses[node] = await self[node].alone(self._hosts[node].release)
        found = evidence.measured["before"]["state"]
        if lapse or found != held:
            evidence.measured[ERROR_IN_FORCE] = lapse or f"{node} was {found} before the fault had ended"
        return evidence

    async def own_fault(self, name: str, on: bool) -> Evidence:
        """Start the user-defined fault ``name``, or stop it if ``on`` is false; return evidence of the effect.

        A start is verified if the user's ``verify`` command succeeds.
        """
        return await (self._start_own(name) if on else self._stop_own(name))

    async def _start_own(self, name: str) -> Evidence:
        fault = self._file.faults[name]
        began = time.monotonic()
        for node in fault.stops:
            self._stops.begin(node)
        if fault.on and fault.stop:
            host = self._hosts[fault.on]
            self._leases[name] = Lease(host, host.own_job(name, fault.start, fault.stop))
            await self._leases[name].begin()
        else:
            await self.run_own(name, "start")
        limit_s = min(VERIFY_S, began + APPLY_S - time.monotonic())
        result = await until(lambda: self._run(fault.on, fault.verify), lambda last: not last.status, limit_s, 0.5)
        return Evidence(not result.status, {"verify_exit_code": result.status})

    async def _stop_own(self, name: str) -> Evidence:
        fault = self._file.faults[name]
        lapse = ""
        if not fault.stop:  # what it has stopped stays down
            return Evidence(verified=True, measured={"stop": "it has none"})
        await all_of(self[node].state() for node in fault.stops)  # so that their exits are found while they are excused
        if name in self._leases:
            lapse = await self._leases[name].end()
        if lapse or name not in self._leases:
            await self.run_own(name, "stop")
        self._leases.pop(name, None)
        await all_of(self[node].state() for node in fault.stops)
        for node in fault.stops:
            self._stops.end(node)
        return Evidence(verified=True, measured={"stop_exit_code": 0} | ({ERROR_IN_FORCE: lapse} if lapse else {}))

    async def run_own(self, name: str, key: str) -> None:
        """Run a command of the user-defined fault ``name`` without a lease; raise an EnvironmentFailure if it fails.

        ``key`` selects the command: ``start`` or ``stop``.
        """
        fault = self._file.faults[name]
        if (result := await self._run(fault.on, getattr(fault, key))).status:
            raise EnvironmentFailure(f"{key} of the fault {name} fails: {result.complaint}")

    async def _run(self, node: str, command: str) -> CommandResult:
        return await (self._hosts[node].run_own(command) if node else _run_here(command, self._folder))

    def abandon(self) -> None:
        """Stop renewing the leases of the remaining user-defined faults, so that the nodes undo them by themselves."""
        for lease in self._leases.values():
            lease.abandon()


async def _run_here(command: str, folder: Path) -> CommandResult:
    """Run a command in a session of its own, so that Ctrl-C does not end it halfway."""
    with tempfile.TemporaryFile() as output:  # a pipe would stay open if the command starts a server
        process = await asyncio.create_subprocess_shell(
            command, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
        try:
            async with asyncio.timeout(APPLY_S):
                status = await process.wait()
        except TimeoutError:
            return CommandResult(1, "", f"it did not end within {APPLY_S:g} s")
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        output.seek(0)
        return CommandResult(status, output.read().decode(errors="replace"), "")
