"""Routes to nodes that this machine cannot reach directly: through an HTTP proxy on the loopback interface.

The routes are in the environment, so they hold for the whole process and for the client processes that it starts.
Everything that connects to a node asks this module. Without a route, it connects directly.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import ssl
from collections.abc import Iterator
from typing import Final

import httpx

LOOPBACK: Final = "127.0.0.1"
_VARIABLE: Final = "QUORUMQUAKE_TUNNELS"  # words of the form SUBNET=PORT


@contextlib.contextmanager
def route(subnet: str, port: int) -> Iterator[None]:
    """Lead new connections to a subnet through the proxy at this port, until the block ends."""
    entry = f"{subnet}={port}"
    os.environ[_VARIABLE] = " ".join([entry, *_entries()])
    try:
        yield
    finally:
        os.environ[_VARIABLE] = " ".join(each for each in _entries() if each != entry)


def _entries() -> list[str]:
    return os.environ.get(_VARIABLE, "").split()


def is_in(host: str, subnet: str) -> bool:
    """Whether a host is an address in this subnet, and not a name."""
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host) in ipaddress.ip_network(subnet)
    return False


def _proxy_port(host: str) -> int | None:
    routes = (entry.split("=") for entry in _entries())
    return next((int(port) for subnet, port in routes if is_in(host, subnet)), None)


def go_environment(address: str) -> dict[str, str]:
    """The environment for a Go program that connects to the cluster of the node at ``HOST:PORT``.

    gRPC reads the proxy there for every connection: also for those of PD's client and of health checks.
    """
    if (port := _proxy_port(address.rpartition(":")[0])) is None:
        return dict(os.environ)
    others = {name: value for name, value in os.environ.items() if name.upper() != "NO_PROXY"}
    return others | dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), f"http://{LOOPBACK}:{port}")


async def knock(host: str, port: int) -> bool:
    """Whether a server accepts a connection."""
    proxy = _proxy_port(host)
    try:
        reader, writer = await asyncio.open_connection(*((LOOPBACK, proxy) if proxy else (host, port)))
        with contextlib.closing(writer):
            if proxy:
                writer.write(f"CONNECT {host}:{port} HTTP/1.1\r\n\r\n".encode())
            return not proxy or b" 200 " in await reader.readline()
    except OSError:
        return False


class RoutedTransport(httpx.AsyncBaseTransport):
    """Lets a client of httpx follow the routes, also those that begin after it was made."""

    def __init__(self, verify: ssl.SSLContext) -> None:
        self._verify = verify
        self._by_port: dict[int | None, httpx.AsyncHTTPTransport] = {}

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request directly or through a proxy."""
        port = _proxy_port(request.url.host)
        if port not in self._by_port:
            proxy = f"http://{LOOPBACK}:{port}" if port else None
            self._by_port[port] = httpx.AsyncHTTPTransport(verify=self._verify, trust_env=False, proxy=proxy)
        return await self._by_port[port].handle_async_request(request)

    async def aclose(self) -> None:
        """Close all connections."""
        for transport in self._by_port.values():
            await transport.aclose()
