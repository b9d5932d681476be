"""PD and TiKV on any hosts."""

import contextlib
import time
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from quorumquake.cluster.api import ABILITIES, KILL_CLIENT, Capability, CombinedFaults, OnStep, ignore_step
from quorumquake.cluster.api.evictions import Evictions
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.hosts.cluster import HostCluster
from quorumquake.cluster.hosts.exits import Events
from quorumquake.cluster.hosts.host import Host
from quorumquake.cluster.linux.network_tools import TryCommands
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.access_check import check_keyspace
from quorumquake.cluster.tikv.arrangement import Arrangement
from quorumquake.cluster.tikv.client_links import ClientLinks
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.drill import TikvLookout
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, until_pd
from quorumquake.cluster.tikv.pd.leader_moves import PdLeaderMoves
from quorumquake.cluster.tikv.pd.operations import PdFaults
from quorumquake.cluster.tikv.pd.readiness import (
    split_at,
    spread_leaders,
    wait_for_leader,
    wait_for_votes,
    wait_until_ready,
)
from quorumquake.cluster.tikv.profile import TikvProfile
from quorumquake.cluster.tikv.status.meter import StoreMeter
from quorumquake.harness.config.library_facts import Library
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import MILLISECOND

TSO_S: Final = 3.0  # for the TSO to follow the clock of PD's leader; 0.1 s is enough on an idle machine
TSO_TOLERANCE_MS: Final = 200  # PD saves the TSO every 50 ms


class TikvCluster(HostCluster):
    """Adds leaders and regions to the faults of hosts with the roles ``pd`` and ``tikv``.

    ``client`` is the name of the library that will use the cluster. Clients run in processes of their own, and connect
    to ``pd_addresses`` as ``access`` says.

    Attributes:
        facts: what ``describe`` returns besides the addresses and the client.
        arrangement: the placement rules and the priorities; None unless the harness has created the cluster.
    """

    def __init__(
        self,
        hosts: Sequence[Host],
        client: Library = library.DEFAULT,
        events: Events | None = None,
        try_commands: TryCommands | None = None,
        access: Access = PLAIN,
    ) -> None:
        self.access = access
        self.pd_addresses = tuple(f"{host.address}:{host.port}" for host in hosts if host.role == "pd")
        self.api = PdApi(self.pd_addresses, access=access)
        open_api = partial(PdApi, self.pd_addresses, access=access)
        self.meter = StoreMeter(open_api, lambda address: self.servers.name_at(address))  # noqa: PLW0108
        super().__init__(hosts, TikvProfile(self.api, self.meter), events, try_commands)
        self.pd = PdFaults(self.api, self.servers.name_at)
        self.client_links = ClientLinks()
        self.leader_moves = PdLeaderMoves(self.api, self.pd, self.servers)
        self.faults = CombinedFaults(self.servers, self.networks, self.client_links, self.pd, self.leader_moves)
        self.facts: dict[str, Any] = {}
        self.arrangement: Arrangement | None = None
        self._client = client
        self._leading: set[int] = set()  # the stores that the placement rules allow to lead; empty: all
        self._is_new = False

    def facilities(self) -> Facilities:
        """Return the cluster's optional parts: the metrics reader, and the clients' proxy, routes and host names."""
        links = self.client_links
        return Facilities(
            meter=self.meter,
            proxy=links.proxy,
            routes=links.routes,
            names=self.access.names,
            tidb_addresses={server.name: server.host_port for server in self.servers.of("tidb")},
            name_at=self.servers.name_at,
            split_regions=self._split_later,
            lookout=partial(TikvLookout, self.pd_addresses, self.api.access, self.servers.name_at),
        )

    def capabilities(self) -> Mapping[str, Capability]:
        """Return which faults and abilities are available, from the hosts, from PD and from the client library."""
        found = {**super().capabilities(), **dict.fromkeys((KILL_CLIENT, *ABILITIES), Capability(available=True))}
        found |= self.client_links.capabilities(self._client)
        if len(self.pd_addresses) == 1:
            found["transfer_pd_leader"] = Capability(available=False, reason="PD has only one member")
        return found | library.abilities(self._client)

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Wait until the running servers serve, then split regions at ``split_keys`` and spread their leaders."""
        await self.get_ready(split_keys, on_step, boot=False)

    async def get_ready(self, split_keys: Sequence[bytes], on_step: OnStep, *, boot: bool) -> None:
        """Wait until the cluster serves, then split its regions and spread their leaders.

        With ``boot``, first start PD, then the stores, and then the first TiDB.

        Raises:
            EnvironmentFailure: the cluster does not start.
        """
        self._is_new = boot
        self.servers.exits.begin()
        check = partial(self.servers.check, on_step)
        stores = len(self.servers.of("tikv"))
        if boot:
            on_step("starting PD")
            await self.servers.start_all("pd")
            await wait_for_leader(self.api, self.pd_addresses, check)
            if self.arrangement:
                await self.arrangement.choose_pd_leader()
            await self.servers.start_all("tikv")
            for server in self.servers.of("tidb")[:1]:
                await server.order("start")  # it creates its system tables while PD adds replicas
        on_step(f"waiting for PD and {stores} stores")
        if self.api.access.keyspace and not boot:
            await check_keyspace(self.api)
        await wait_until_ready(self.api, stores, check, is_new=boot)
        if boot and split_keys:
            await wait_for_votes(self.api, self.facilities().timers().election_ms / 2 / 1000)  # the shortest timeout
        warnings = [] if boot else await self._readmit_stores(on_step)
        self.facts |= {"start_warnings": warnings} if warnings else {}
        if self.arrangement and self.arrangement.rules:
            on_step("placing the replicas by the placement rules")
            self._leading = await self.arrangement.place_replicas()
        await self._split(split_keys, on_step)
        with contextlib.suppress(PdError):
            self.facts["pd_version"] = await self.api.version()
            self.facts["stores"] = {
                self.servers.name_at(each.address): each.version for each in await self.api.stores()
            }
            self.facts["cluster_id"] = await self.api.cluster_id()
            self.facts["max_replicas"] = await self.api.replicas()
            self.facts["regions"] = len(await self.api.regions())
            self.facts |= await self.api.build_facts()
        await self.client_links.open(server.host for server in self.servers)
        await self.pd.look()

    async def _split(self, keys: Sequence[bytes], on_step: OnStep) -> None:
        if not keys:
            return
        on_step("splitting regions and spreading their leaders")
        await split_at(self.api, keys)
        check = partial(self.servers.check, on_step)
        await wait_until_ready(self.api, len(self.servers.of("tikv")), check, is_new=self._is_new)
        refusing = await spread_leaders(self.api, keys, self._leading)
        self.pd.keep_borders(keys)
        with contextlib.suppress(PdError):
            if refusing:
                idle = [self.servers.name_at(each.address) for each in await self.api.stores() if each.id in refusing]
                self.facts.setdefault("start_warnings", []).append(
                    f"PD gave {listed(idle)} no leader of the workload at the start, so faults there may test little"
                )

    async def _split_later(self, keys: Sequence[bytes], on_step: OnStep) -> None:
        await self._split(keys, on_step)
        with contextlib.suppress(PdError):
            self.facts["regions"] = len(await self.api.regions())
        await self.pd.look()

    async def _readmit_stores(self, on_step: OnStep) -> list[str]:
        lookout = TikvLookout(self.pd_addresses, self.api.access, self.servers.name_at, ())
        try:
            return await Evictions(lookout, is_ours=True, say=on_step).clear()
        finally:
            await lookout.close()

    async def stop(self) -> None:
        """Close the connections to PD, and those of the clients."""
        await self.pd.close()
        await self.client_links.close()
        await self.api.close()

    def describe(self) -> dict[str, Any]:
        """Addresses and versions, for the report."""
        return {**super().describe(), "client": library.describe_library(self._client), **self.facts}

    async def witness_skew(self, node: str, offset_ns: int) -> dict[str, object]:
        """Wait for the TSO to follow a forward skew of PD's leader; return its offset as ``tso_offset_ms``.

        Return an empty dict if ``node`` does not lead PD, or ``offset_ns`` is not positive.
        """
        if offset_ns <= 0 or self.pd.pd_leader() != node:
            return {}

        async def read_offset_ms() -> float | None:
            physical = await self.api.tso_physical_ms(self.servers[node].host_port)
            return None if physical is None else round(physical - time.time_ns() / MILLISECOND, 1)

        def has_followed(found_ms: float | None) -> bool:
            return found_ms is not None and abs(found_ms - offset_ns / MILLISECOND) < TSO_TOLERANCE_MS

        return {"tso_offset_ms": await until_pd(read_offset_ms, has_followed, TSO_S)}
