"""A request to a server's API leaves no connection behind."""

import asyncio
import socket

from quorumquake.cluster.tikv.access import Access


def test_a_request_that_is_cancelled_during_its_tls_handshake_closes_its_connection():
    async def cancel(server):
        loop = asyncio.get_running_loop()
        async with Access().http_client(60) as client, asyncio.timeout(20):
            request = asyncio.create_task(client.get(f"https://127.0.0.1:{server.getsockname()[1]}"))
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
