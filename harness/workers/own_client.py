"""Clients for a feature's own work on a real TiKV. No fault of clients or of their requests reaches them."""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator

from quorumquake.cluster.api.stalls import Probes
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.backups import BackupReply
from quorumquake.cluster.tikv.clients.client_go.numbered_calls import NumberedCalls, numbered_calls
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.stalls import ProbedCluster, open_probes
from quorumquake.harness.feature import Run


@contextlib.asynccontextmanager
async def own_clients(run: Run) -> AsyncIterator[GoStores]:
    """Yield the clients of a new process of client-go, which shares the log and the trace of the run's clients."""
    assert run.folder is not None
    access = _access_of(run)
    options = [f"-trace={run.folder.requests}"] if run.workers and run.workers.traces_requests else []
    # In a thread, because it may build the program.
    stores = await asyncio.to_thread(GoStores, run.cluster.pd_addresses, access=access, trace_options=options)
    with run.folder.clients.open("ab") as stores.log:
        try:
            yield stores
        finally:
            await stores.close()


@contextlib.asynccontextmanager
async def own_probes(run: Run, keys: tuple[bytes, bytes] = (b"", b"")) -> AsyncIterator[Probes]:
    """Yield probes whose routes are the regions that overlap ``keys``. PD must answer at the start."""
    assert run.folder is not None
    cluster = ProbedCluster(
        pd_addresses=lambda: run.cluster.pd_addresses,
        access=_access_of(run),
        name_at=facilities_of(run.cluster).name_at,
        is_ours=run.features.spec.cluster_choice.own_real_servers,
        keys=keys,
    )
    with run.folder.clients.open("ab") as log:
        async with open_probes(cluster, log) as probes:
            yield probes


@contextlib.asynccontextmanager
async def own_backups(run: Run) -> AsyncIterator[NumberedCalls[BackupReply]]:
    """Yield the process that coordinates backups. PD must answer at the start."""
    assert run.folder is not None
    with run.folder.clients.open("ab") as log:
        pd, access = run.cluster.pd_addresses, _access_of(run)
        async with numbered_calls("the coordinator of the backups", "--backups", BackupReply, pd, access, log) as calls:
            yield calls


def _access_of(run: Run) -> Access:
    return dataclasses.replace(Access.of(run.features.spec), names=facilities_of(run.cluster).names)
