"""A request to a server's API, or to a service, leaves no connection behind."""

import asyncio
import socket

import pytest

from quorumquake.cluster.http.service import RemoteService
from quorumquake.cluster.tikv.access import Access


async def ask_server(url):
    async with Access().http_client(60) as client:
        await client.get(url)


async def ask_service(url):
    await RemoteService(url, clock=None).start()


@pytest.mark.parametrize("ask", [ask_server, ask_service])
def test_a_request_that_is_cancelled_during_its_tls_handshake_closes_its_connection(ask):
    async def cancel(server):
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(20):
            request = asyncio.create_task(ask(f"https://127.0.0.1:{server.getsockname()[1]}"))
            connection, _ = await loop.sock_accept(server)
            with connection:
                assert await loop.sock_recv(connection, 65_536)
                request.cancel()
                await asyncio.wait([request])
                assert await loop.sock_recv(connection, 1) == b""
                assert request.cancelled()

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        asyncio.run(cancel(server))
