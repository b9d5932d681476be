"""A cluster of any servers on hosts, with the faults of processes and of the network."""

from collections.abc import Coroutine, Mapping, Sequence
from pathlib import Path
from typing import Any

from quorumquake.cluster.api import (
    ABILITIES,
    CUT_CONNECTIONS,
    KILL_CLIENT,
    Capability,
    CombinedFaults,
    Node,
    OnStep,
    Store,
    ignore_step,
)
from quorumquake.cluster.hosts.clocks import TRUE_MS, ServerClocks
from quorumquake.cluster.hosts.disks import ServerDisks
from quorumquake.cluster.hosts.exits import Events
from quorumquake.cluster.hosts.host import Host, ServerProfile
from quorumquake.cluster.hosts.servers import Server, Servers
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.cluster.linux.network_tools import TryCommands
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import RealClock
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.system.aio import all_of, run_in_real_time


class HostCluster:
    """Implements ``cluster.api.Cluster`` for servers that run already. A subclass adds clients and more abilities.

    Args:
        hosts: the nodes.
        profile: what is known about the servers.
        events: reports their starts and exits. Without it, the harness does not see a crash.
        try_commands: finds out before the run which faults of the network the nodes support.

    Attributes:
        clocks: skews the clocks of the servers; None unless these are processes of this machine.
        disks: injects the faults of disks; None unless the servers have disks of their own.
    """

    name = "hosts"
    deterministic = False
    pd_addresses: tuple[str, ...] = ()

    def __init__(
        self,
        hosts: Sequence[Host],
        profile: ServerProfile | None = None,
        events: Events | None = None,
        try_commands: TryCommands | None = None,
    ) -> None:
        self.clock = RealClock()
        self.servers = Servers(hosts, profile or ServerProfile(), events)
        self.networks = NodeNetworks(self.reachable, try_commands)
        self.clocks: ServerClocks | None = None
        self.disks: ServerDisks | None = None
        self.faults = CombinedFaults(self.servers, self.networks)

    def reachable(self) -> list[Host]:
        """Return the hosts that can run commands now."""
        return [server.host for server in self.servers]

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The servers that faults can aim at."""
        return tuple(Node(server.name, server.host.role) for server in self.servers)

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine on the event loop of the standard library."""
        return run_in_real_time(main)

    def capabilities(self) -> Mapping[str, Capability]:
        """Return for each fault and ability whether the kernel, the installed programs and our rights allow it."""
        found = dict.fromkeys((KILL_CLIENT, CUT_CONNECTIONS, *ABILITIES), Capability(False, self.faults.reason))
        found |= self.faults.capabilities() | self.networks.capabilities()
        if self.clocks is not None:
            found |= dict.fromkeys(("skew", "drift", "step_monotonic"), self.clocks.capability())
        return found

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Begin to watch for exits of the servers, which run already. Ignores both arguments."""
        del split_keys, on_step
        self.servers.exits.begin()

    async def stop(self) -> None:
        """Do nothing: the servers continue."""

    def store(self, client: str) -> Store:
        """Raise NotImplementedError: the clients of this cluster connect by themselves."""
        raise NotImplementedError(client)

    async def find_exits(self, origin_ns: int) -> list[ServerExit] | None:
        """Return the server exits since ``start`` that no fault caused; None if this cluster cannot detect exits.

        Times are in ns since ``origin_ns``. A disk that filled up without a fault gets an entry, too. This call also
        restarts the servers that crashed or failed to start.
        """
        if not self.servers.exits.sees:
            return None
        await self.servers.watch()
        full = await self.disks.overflows(origin_ns) if self.disks else []
        return sorted([*self.servers.exits.found(origin_ns), *full], key=lambda each: each.time)

    async def save_logs(self, folder: Path) -> None:
        """Do nothing: where the logs are depends on the hosts."""

    def describe(self) -> dict[str, Any]:
        """The addresses, for the report."""
        return {"kind": self.name, "nodes": {server.name: server.host_port for server in self.servers}}

    # These need no record of the faults, and no ``start``.

    async def residue(self, least_ms: float = TRUE_MS) -> list[str]:
        """Return one sentence for each fault in force, also for those of other programs.

        Clock errors below ``least_ms`` do not count.

        Raises:
            EnvironmentFailure: the state of a node cannot be read.
        """
        on_disks = await self.disks.residue() if self.disks else []
        found = [*await self.networks.residue(), *on_disks]

        async def of_server(server: Server) -> list[str]:
            state = await server.state()
            if state.status != "running":
                return [f"{server.name} is {state.status}"]
            if self.clocks is None or on_disks:  # a server that waits for its disk cannot be traced
                return []
            errors = await self.clocks.errors(server.name, state.pid, least_ms)
            return [f"the {clock} clock of {server.name} is off by {ms:g} ms" for clock, ms in errors.items()]

        return found + [sentence for each in await all_of(map(of_server, self.servers)) for sentence in each]

    async def heal(self) -> list[str]:
        """Remove all faults, including those of other programs; return one sentence for each failure."""
        failures = await self.disks.clear() if self.disks else []
        try:
            await self.networks.clear()
        except EnvironmentFailure as failure:
            failures.append(str(failure))
        for server in self.servers:
            try:
                await self._heal_server(server.name)
            except EnvironmentFailure as failure:
                failures.append(f"{server.name}: {failure}")
        return failures

    async def _heal_server(self, name: str) -> None:
        if (await self.servers[name].order("resume")).status == "dead":
            await self.servers.start(name)
        state = await self.servers[name].state()
        if state.status != "running":
            raise EnvironmentFailure(f"the server is {state.status}")
        if self.clocks is not None:
            await self.clocks.correct(name, state.pid)
