"""``quorumquake keys`` on a cluster with TLS and a keyspace."""

import asyncio
import json
from dataclasses import replace

import pytest

from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.plain_keys import plain_keys
from quorumquake.cluster.tikv.run_marks import marked
from tests.servers.standin.test_request_faults import all_commits, write_keys
from tests.support.forked import quorumquake
from tests.support.standin.certificates import Authority
from tests.support.standin.processes import StandIn

GOING, OLD, OF_USER = b"qq/bank/00000000000a/", b"qq/bank/00000000000b/", b"qq/user/alice/"


@pytest.fixture
def secure(standin_binaries, tmp_path):
    (tmp_path / "ca").mkdir()
    authority = Authority(tmp_path / "ca")
    cluster = StandIn(
        standin_binaries, tmp_path, 1, replace(authority.issue("server", "localhost"), keyspace="pay"), "localhost"
    )
    try:
        cluster.start()
        yield cluster, replace(authority.issue("client"), keyspace="pay")
    finally:
        cluster.stop()


def test_the_command_deletes_only_on_request_and_only_what_no_run_uses(secure, tmp_path):
    cluster, access = secure
    client = ("client-go", [cluster.pd_address], access)

    def call(*words):
        done = quorumquake(*words, "--cluster", cluster.url, *access.words(), "--format", "json", cwd=tmp_path)
        assert done.returncode in {0, 3 * (words[0] == "run")}, done.stderr  # so short a run may show too little
        return json.loads(done.stdout)

    async def keys(*words):
        rows = await asyncio.to_thread(call, "keys", *words)
        return [(row["state"], row["deleted"]) for row in rows]

    async def main():
        async with plain_keys(*client) as plain, marked(GOING, *client, pytest.fail):

            async def stored():
                return [key async for page in plain.pages(b"qq/", b"qq0") for key, _ in page]

            for prefix in (GOING, OLD, OF_USER):
                await plain.put(prefix + b"1", b"1")
            before = await stored()
            assert await keys() == [("going", False), ("abandoned", False), ("ended", False)]
            assert await stored() == before
            assert await keys("--delete") == [("going", False), ("abandoned", False), ("ended", True)]
            assert await keys("--delete", "--abandoned") == [("going", False), ("abandoned", True)]
            assert (await stored())[1:] == [GOING + b"1", OF_USER + b"1"]  # after the mark of the going run
            assert await plain.store.resolve_locks(b"qq/", b"qq0") == 0

    async def leave_lock():
        stores = GoStores([cluster.pd_address], access=access)
        store, held = stores.open(), await all_commits([cluster.pd_address], access)
        await store.hold_requests(held)
        commit = asyncio.create_task(write_keys(store, OLD + b"locked"))
        while not await store.hold_requests(held):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await stores.close()  # kills the client
        await asyncio.gather(commit, return_exceptions=True)

    asyncio.run(leave_lock())
    call("run", "bank", "--time-limit", "1", "--rate", "20", "--concurrency", "2", "--client", "client-go")
    asyncio.run(main())
