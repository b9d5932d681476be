"""Clients for a feature's own work on a real TiKV. No fault of clients or of their requests reaches them."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator

from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.harness.feature import Run


@contextlib.asynccontextmanager
async def own_clients(run: Run) -> AsyncIterator[GoStores]:
    """Yield the clients of a new process of client-go, which shares the log and the trace of the run's clients."""
    assert run.folder is not None
    access = dataclasses.replace(Access.of(run.features.spec), names=facilities_of(run.cluster).names)
    options = [f"-trace={run.folder.requests}"] if run.features.settings.traces_requests else []
    # In a thread, because it may build the program.
    stores = await asyncio.to_thread(GoStores, run.cluster.pd_addresses, access=access, trace_options=options)
    with run.folder.clients.open("ab") as stores.log:
        try:
            yield stores
        finally:
            await stores.close()
