"""Routes to nodes that this machine cannot reach directly: through an HTTP proxy on the loopback interface.

The routes are in the environment, so they hold for the whole process and for the client processes that it starts.
Everything that connects to a node asks this module. Without a route, it connects directly, and never through the
proxy of the user: that leads to the internet, and would stand between a client and the faults.
"""

import asyncio
import contextlib
import ipaddress
import os
import ssl
from collections.abc import Iterator
from typing import Any, Final

import httpx

LOOPBACK: Final = "127.0.0.1"
# gRPC, etcd and the HTTP clients of Go and Rust obey some of these, in either case.
PROXY_VARIABLES: Final = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "GRPC_PROXY")
_VARIABLE: Final = "QUORUMQUAKE_TUNNELS"  # words of the form SUBNET=PORT


@contextlib.contextmanager
def route(subnet: str, port: int) -> Iterator[None]:
    """Route new connections to a subnet through the proxy at this port, until the block ends."""
    entry = f"{subnet}={port}"
    os.environ[_VARIABLE] = " ".join([entry, *_entries()])
    try:
        yield
    finally:
        os.environ[_VARIABLE] = " ".join(other for other in _entries() if other != entry)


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


def proxy_variables() -> list[str]:
    """The names of the variables by which the user has set a proxy."""
    return [name for name, value in os.environ.items() if value and name.upper() in PROXY_VARIABLES]


def go_environment(address: str) -> dict[str, str]:
    """The environment for a Go program that connects to the cluster of the node at ``HOST:PORT``.

    gRPC reads the proxy there for every connection: also for those of PD's client and of health checks.
    """
    others = {name: value for name, value in os.environ.items() if name.upper() not in (*PROXY_VARIABLES, "NO_PROXY")}
    if (port := _proxy_port(address.rpartition(":")[0])) is None:
        return others
    return others | dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), f"http://{LOOPBACK}:{port}")


async def open_connection(host: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open a TCP connection, through the local proxy if one is registered for the host's subnet. Raises OSError."""
    if (proxy := _proxy_port(host)) is None:
        return await asyncio.open_connection(host, port)
    reader, writer = await asyncio.open_connection(LOOPBACK, proxy)
    with contextlib.ExitStack() as on_failure:
        on_failure.callback(writer.close)
        writer.write(f"CONNECT {host}:{port} HTTP/1.1\r\n\r\n".encode())
        if b" 200 " not in await reader.readline() + await reader.readline():  # the answer has no headers
            raise ConnectionRefusedError(f"{host}:{port}")
        on_failure.pop_all()
    return reader, writer


async def knock(host: str, port: int) -> bool:
    """Whether a server accepts a connection."""
    try:
        _, writer = await open_connection(host, port)
    except OSError:
        return False
    writer.close()
    return True


class HandshakeGuard:
    """Closes the connection of a request that is cancelled during its TLS handshake. httpcore leaves that open."""

    def __init__(self) -> None:
        self._stream: Any = None

    async def on_event(self, name: str, details: dict[str, Any]) -> None:
        """Follow a request, as its extension ``trace``."""
        if name.endswith("connect_tcp.complete"):
            self._stream = details["return_value"]
        elif name.endswith("start_tls.failed") and self._stream:
            await self._stream.aclose()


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
        request.extensions = {"trace": HandshakeGuard().on_event, **request.extensions}
        return await self._by_port[port].handle_async_request(request)

    async def aclose(self) -> None:
        """Close all connections."""
        for transport in self._by_port.values():
            await transport.aclose()
