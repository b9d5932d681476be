"""A cluster that is already running. It belongs to others, so the harness uses it but injects no faults."""

import asyncio
from collections.abc import Coroutine, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.api import (
    ABILITIES,
    ASPECTS,
    CUT_OFF_CLIENTS,
    INJECTIONS,
    KILL_CLIENT,
    READ_REPLICAS,
    TIMESTAMPS,
    Capability,
    CombinedFaults,
    Node,
    OnStep,
    Store,
    ignore_step,
)
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.access_check import check_access
from quorumquake.cluster.tikv.client_links import client_capabilities
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.drill import TikvLookout
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.cluster.tikv.status.meter import StoreMeter
from quorumquake.harness.config.library_facts import Library
from quorumquake.harness.core.time import RealClock
from quorumquake.harness.system.aio import run_in_real_time

REASON: Final = "quorumquake does not change a cluster that it did not start"
_PD_TIMEOUT_S: Final = 2.0
_OF_LIBRARY: Final = (READ_REPLICAS, RAW_KEYS)


class ExternalCluster:
    """The cluster at ``pd://HOST:PORT[,HOST:PORT...]``, in real time. Implements ``cluster.api.Cluster``.

    Args:
        url: the address; empty if it is unknown, and only a service above it is used.
        client: the client library.
        proxy: stands between the clients and the servers; None if no fault needs it.
        access: the certificates and the keyspace.

    Raises:
        UsageError: the URL is malformed.
    """

    name = "external"
    deterministic = False
    nodes: tuple[Node, ...] = ()

    def __init__(
        self, url: str, client: Library = library.DEFAULT, proxy: Proxy | None = None, access: Access = PLAIN
    ) -> None:
        self.access = access
        self.proxy = proxy
        self.routes: list[str] = []  # STORE=PROXY
        self.pd_addresses = parse_pd_url(url) if url else ()
        self.clock = RealClock()
        open_api = partial(PdApi, self.pd_addresses, _PD_TIMEOUT_S, access)
        self.meter = StoreMeter(open_api, every_s=0) if url else None
        self.faults = CombinedFaults(reason=f"{REASON}: use --nemesis none, or --hosts")
        self._client = client
        self._open_store: library.OpenStore | None = None
        self._stores: list[Store] = []
        self._facts: dict[str, Any] = {}

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine on a new event loop of the standard library. An interrupt cancels it."""
        return run_in_real_time(main)

    def capabilities(self) -> Mapping[str, Capability]:
        """Return which faults and abilities are available. Faults can hit only the harness's own clients."""
        found: dict[str, Capability] = dict.fromkeys((*INJECTIONS, *ASPECTS, *ABILITIES), Capability(False, REASON))
        found[KILL_CLIENT] = found[TIMESTAMPS] = Capability(available=True)
        if self._client == library.CLIENT_GO:
            found[CUT_OFF_CLIENTS] = Capability(available=False, reason="it needs --cluster docker")
        of_library = library.abilities(self._client)
        return found | {name: of_library[name] for name in _OF_LIBRARY} | client_capabilities(self._client, self.proxy)

    def facilities(self) -> Facilities:
        """Return the cluster's optional parts: the metrics reader, and the clients' proxy, routes and host names."""
        lookout = partial(TikvLookout, self.pd_addresses, self.access, str) if self.pd_addresses else None
        names = self.access.names
        return Facilities(meter=self.meter, proxy=self.proxy, routes=self.routes, names=names, lookout=lookout)

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Check the access, fetch versions and stores from PD, and route the stores through the proxy if there is one.

        This does not test whether the cluster serves; ``probe`` does.

        Ignores ``split_keys``: the harness does not change the regions of an external cluster.

        Raises:
            EnvironmentFailure: the cluster needs other certificates or another keyspace.
        """
        del split_keys
        if not self.pd_addresses:
            return
        on_step("asking PD for the stores")
        await check_access(self.pd_addresses, self.access)
        async with PdApi(self.pd_addresses, _PD_TIMEOUT_S, self.access) as api:
            self._facts = await api.facts()
        if self.proxy is not None:
            for address in (store["address"] for store in self._facts.get("stores", ())):
                host, _, port = address.rpartition(":")
                detour = await self.proxy.route((self.access.address_of(host), int(port)))
                self.routes.append(f"{address}={detour[0]}:{detour[1]}")

    async def stop(self) -> None:
        """Close all clients. The cluster continues."""
        stores, self._stores = self._stores, []
        await asyncio.gather(*(store.close() for store in stores))
        if self.proxy is not None:
            await self.proxy.close()

    def store(self, client: str) -> Store:
        """Return a new client. It connects at its first use."""
        del client
        if self._open_store is None:
            name = self._client if isinstance(self._client, str) else library.CLIENT_GO  # only workers run a driver
            self._open_store = library.store_opener(name, self.pd_addresses, access=self.access)
        store = self._open_store()
        self._stores.append(store)
        return store

    async def find_exits(self, origin_ns: int) -> None:
        """Return None: the harness does not see the servers' processes."""

    async def save_logs(self, folder: Path) -> None:
        """Do nothing: the harness cannot read the logs."""

    def describe(self) -> dict[str, Any]:
        """Return addresses and versions, as far as ``start`` found them."""
        if not self.pd_addresses:
            return {"kind": "unknown", "note": f"no faults injected: {REASON}"}
        return {
            "kind": self.name,
            "pd": list(self.pd_addresses),
            "client": library.describe_library(self._client),
            **self._facts,
            "note": f"no regions split, no faults injected: {REASON}",
        }
