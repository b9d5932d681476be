"""The clusters on which the contract is tested: simulated, the stand-in, and any cluster that is already running.

Each world runs ``work(world, cluster)``, and offers the few operations that a client cannot do.
"""

import asyncio
import contextlib
import signal
import sys
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.cluster.tikv.pd.operations import PdFaults
from quorumquake.cluster.tikv.pd.readiness import split_at
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.support.sql.fixtures import on_database
from tests.support.standin.processes import StandIn, in_process

Work = Callable[["World", Any], Awaitable[Any]]
LEAVE = Path(__file__).with_name("leave.py")


class World:
    """A cluster on which to test the contract.

    Attributes:
        kind: ``sim`` or the name of a client library, as in ``differences``.
        can_lose_commits: whether a client can be stopped between its prewrite and its commit.
    """

    kind: str
    can_lose_commits = True

    def __init__(self) -> None:
        self._used: list[bytes] = []

    def run(self, work: Work) -> Any:
        """Run ``work(world, cluster)`` on a running cluster. Its exceptions are raised here."""
        raise NotImplementedError

    def keys(self) -> list[bytes]:
        """Return four unused keys, in ascending order and in at least two regions."""
        mark = uuid.uuid4().hex.encode()
        keys = [letter + b"/contract/" + mark for letter in (b"a", b"h", b"o", b"z")]
        self._used.extend(keys)
        return keys

    def store_versions(self) -> list[str]:
        """Return the versions of the real stores that are up."""
        return []

    async def wait(self, cluster: Any, seconds: float) -> None:
        """Wait, in the cluster's time."""
        await cluster.clock.sleep_until(cluster.clock.now() + round(seconds * SECOND))

    async def split(self, cluster: Any, key: bytes) -> None:
        """Split the region of ``key`` at ``key``."""
        raise NotImplementedError

    async def move_leader(self, cluster: Any, key: bytes) -> bool:
        """Transfer the leadership of the region of ``key``; return False if there is only one store."""
        raise NotImplementedError

    async def leave(self, cluster: Any, pairs: Mapping[bytes, bytes], how: str) -> int | None:
        """Let a client write these pairs and die when they are ``locked``, ``prewritten`` or ``committed``.

        Returns:
            The commit_ts if it committed.
        """
        raise NotImplementedError


class SimWorld(World):
    """A new simulated cluster for each test."""

    kind = "sim"

    def run(self, work: Work) -> Any:
        cluster = SimCluster(Streams(1), 5)

        async def main() -> Any:
            await cluster.start((b"g", b"n", b"t"))
            try:
                return await work(self, cluster)
            finally:
                await cluster.stop()

        return cluster.run(main())

    async def split(self, cluster: Cluster, key: bytes) -> None:
        assert (await cluster.faults.split_region(key)).verified

    async def move_leader(self, cluster: Cluster, key: bytes) -> bool:
        return (await cluster.faults.transfer_region_leader(key)).verified

    async def leave(self, cluster: Any, pairs: Mapping[bytes, bytes], how: str) -> int | None:
        gone = cluster.store("gone")
        await (await gone.snapshot(await gone.current_timestamp())).batch_get(list(pairs))  # fills the region cache
        txn = await gone.begin("pessimistic" if how == "locked" else "optimistic")
        for key, value in pairs.items():
            await txn.put(key, value)
        committed = None
        if how == "prewritten":
            committing = asyncio.ensure_future(txn.commit())
            await asyncio.sleep(0)
            for pd in ("pd1", "pd2", "pd3"):  # so that it gets no commit timestamp
                cluster._network.cut("gone", pd)
            await cluster.clock.sleep_until(cluster.clock.now() + 100 * MILLISECOND)
            committing.cancel()
            await asyncio.gather(committing, return_exceptions=True)
        elif how == "committed":
            committed = await txn.commit()
        await gone.close()
        return committed


class SqlWorld(World):
    """An SQL database at read committed, where both products behave alike. Other levels: tests/servers/sql/."""

    kind = "sql"

    def __init__(self, url: str) -> None:
        super().__init__()
        self._url = url

    def run(self, work: Work) -> Any:
        return on_database(self._url, lambda cluster: work(self, cluster))

    async def split(self, cluster: Any, key: bytes) -> None:
        """Do nothing: there are no regions."""


class ClientWorld(World):
    """A running cluster, used through a client library in a separate process."""

    can_lose_commits = False

    def __init__(self, url: str, client: str) -> None:
        super().__init__()
        self._url = url
        self.kind = client

    def run(self, work: Work) -> Any:
        async def with_world(cluster: ExternalCluster) -> Any:
            try:
                return await work(self, cluster)
            finally:
                await self._tidy(cluster)

        return in_process(self._url, with_world, client=self.kind)

    def store_versions(self) -> list[str]:
        async def ask() -> list[str]:
            async with _pd_api(parse_pd_url(self._url)) as api:
                return [store.version for store in await api.stores() if store.state == "Up"]

        return asyncio.run(ask())

    async def split(self, cluster: ExternalCluster, key: bytes) -> None:
        async with _pd_api(cluster.pd_addresses) as api:
            await split_at(api, [key])

    async def move_leader(self, cluster: ExternalCluster, key: bytes) -> bool:
        async with _pd_api(cluster.pd_addresses) as api:
            for _ in range(5):  # PD refuses an order while another one changes the region
                with contextlib.suppress(PdError):
                    if (await PdFaults(api, name_at=str).transfer_region_leader(key)).verified:
                        return True
        return False

    async def leave(self, cluster: ExternalCluster, pairs: Mapping[bytes, bytes], how: str) -> int | None:
        words = [word.hex() for pair in pairs.items() for word in pair]
        process = await asyncio.create_subprocess_exec(
            *[sys.executable, str(LEAVE), self.kind, how, ",".join(cluster.pd_addresses), *words],
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
        )
        assert process.stdout is not None
        said = await process.stdout.readline()
        if how != "prewritten":
            await process.wait()
            return int(said)
        assert said == b"ready\n"  # the process has a timestamp, and is about to stop itself
        self.pause_pd()
        try:
            await asyncio.sleep(0.5)
            process.send_signal(signal.SIGCONT)
            await asyncio.sleep(1.0)
            process.kill()
            await process.wait()
        finally:
            self.resume_pd()
        return None

    async def _tidy(self, cluster: ExternalCluster) -> None:
        """Delete all keys of the test, except those that are locked."""
        with contextlib.suppress(StoreError):
            txn = await cluster.store("tidy").begin("optimistic")
            for prefix in self._used:
                for key, _ in await txn.scan(prefix, prefix + b"\xff", 1000):
                    await txn.delete(key)
            await txn.commit()

    def pause_pd(self) -> None:
        """Stop handing out timestamps."""
        raise NotImplementedError

    def resume_pd(self) -> None:
        """Hand out timestamps again."""


@contextlib.asynccontextmanager
async def _pd_api(addresses: Sequence[str]) -> AsyncIterator[PdApi]:
    api = PdApi(addresses)
    try:
        yield api
    finally:
        await api.close()


class StandInWorld(ClientWorld):
    """The stand-in, which says nothing about TiKV itself."""

    can_lose_commits = True

    def __init__(self, standin: StandIn, client: str) -> None:
        super().__init__(standin.url, client)
        self._pd = standin.pd

    def pause_pd(self) -> None:
        self._pd.signal(signal.SIGSTOP)

    def resume_pd(self) -> None:
        self._pd.signal(signal.SIGCONT)
