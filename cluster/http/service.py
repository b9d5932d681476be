"""A service above the cluster, as the clients of a run use it: by HTTP requests."""

import asyncio
import secrets
import ssl
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol, cast

import httpx
import msgspec

from quorumquake.cluster.api import (
    CUT_CONNECTIONS,
    DISTURB_REQUESTS,
    HURRY_COMMITS,
    KILL_CLIENT,
    Capability,
    Cluster,
    Evidence,
    Node,
    OnStep,
    Store,
    ignore_step,
)
from quorumquake.cluster.connections.proxy import Address, Proxy
from quorumquake.cluster.connections.tunnels import HandshakeGuard
from quorumquake.cluster.facilities import ClientProcesses, Facilities, facilities_of
from quorumquake.harness.core.credentials import public_url, without_secrets, without_values
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.traces import TRACEPARENT, traceparent


class Request(msgspec.Struct, frozen=True):
    """A request. ``body`` is sent as JSON unless it is None. ``line`` is its method and path without credentials."""

    method: str
    path: str
    headers: Mapping[str, str] = frozendict()
    body: Any = None
    line: str = ""

    def encode(self, client: httpx.AsyncClient) -> httpx.Request:
        """Return the request as ``client`` sends it. Simulated services get the same one."""
        body = {} if self.body is None else {"json": self.body}
        headers = {name.encode(): _header(value) for name, value in self.headers.items()}
        return client.build_request(self.method, self.path, headers=headers, **body)


def _header(value: str) -> bytes:
    """Encode the value of a header in Latin-1, as services expect, or in UTF-8 if Latin-1 lacks a character."""
    try:
        return value.encode("latin-1")
    except UnicodeEncodeError:
        return value.encode()


class Response(msgspec.Struct, frozen=True):
    """The answer to a request. ``secrets`` are the credentials that it might repeat."""

    status: int
    body: bytes
    secrets: tuple[str, ...] = ()

    def start(self) -> str:
        """Return the start of the body for a message, without credentials."""
        return without_secrets(without_values(self.body.decode(errors="replace"), self.secrets)[:80])


class NoAnswer(Exception):
    """A request got no answer.

    Attributes:
        word: the name of the error in the history.
        definite: the service has not received the request.
    """

    def __init__(self, word: str, *, definite: bool = False) -> None:
        super().__init__(word)
        self.word = word
        self.definite = definite


SERVICE: Final = "service"  # the capability that only a ``ServiceCluster`` has
REFUSED: Final = "connection-refused"
BROKEN: Final = "connection-broken"


class Connection(Protocol):
    """A client's connection to the service."""

    @property
    def clock(self) -> Clock:
        """The clock that gives the times in the run's history."""
        ...

    async def send(self, request: Request) -> Response:
        """Send a request and return the answer.

        Raises:
            NoAnswer: the service did not answer.
        """
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...


class Service(Protocol):
    """The service that a run tests."""

    can_be_killed: bool
    proxy: Proxy | None

    async def start(self) -> None:
        """Start the service, or check that it answers.

        Raises:
            EnvironmentFailure: it does not answer.
            UsageError: the application cannot be used.
        """
        ...

    async def stop(self) -> None:
        """Stop the service, unless it was running before."""
        ...

    def connect(self, client: str) -> Connection:
        """Return a new connection."""
        ...

    async def kill(self) -> Evidence:
        """Kill the service's process, and return evidence of whether that worked. A new process starts soon."""
        ...

    def log(self) -> str:
        """Return what the service has reported about itself; empty if the harness cannot see it."""
        ...


class ServiceCluster:
    """A cluster with a service above it. ``store`` returns connections to the service; the rest is the cluster's."""

    pd_addresses: tuple[str, ...] = ()  # the clients send HTTP requests, which needs no processes of their own

    def __init__(self, target: str, service: Service, cluster: Cluster, credentials: Sequence[str] = ()) -> None:
        self.name = cluster.name
        self.deterministic = cluster.deterministic
        self.clock = cluster.clock
        self.faults = cluster.faults
        self.run = cluster.run
        self.find_exits = cluster.find_exits
        self.service = service
        self._target = public_url(target)
        self._credentials = credentials  # which the log of the service must not repeat
        self._cluster = cluster

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The servers of the cluster."""
        return self._cluster.nodes

    def facilities(self) -> Facilities:
        """Return the wrapped cluster's optional components, with ``service`` and ``proxy`` set to this service's."""
        service = cast("ClientProcesses", self.service)  # only a service behind a proxy has ``next_commit``
        return msgspec.structs.replace(facilities_of(self._cluster), service=service, proxy=self.service.proxy)

    def capabilities(self) -> Mapping[str, Capability]:
        """Return by name whether each fault or feature is available, and why not.

        These are the wrapped cluster's, without the faults inside the client library. The faults that kill a client or
        cut its connections apply to the service instead.
        """
        reason = "quorumquake does not kill a service that it did not start"
        of_clients = (HURRY_COMMITS, DISTURB_REQUESTS)
        return {
            **{name: capability for name, capability in self._cluster.capabilities().items() if name not in of_clients},
            KILL_CLIENT: Capability(self.service.can_be_killed, reason),
            CUT_CONNECTIONS: Capability(bool(self.service.proxy), "it needs --target URL and --nemesis connection-cut"),
            SERVICE: Capability(available=True),
        }

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Start the cluster, then the service."""
        await self._cluster.start(split_keys, on_step)
        await self.service.start()

    async def stop(self) -> None:
        """Stop the service, then the cluster."""
        try:
            await self.service.stop()
        finally:
            await self._cluster.stop()

    def store(self, client: str) -> Store:
        """Return a new HTTP ``Connection`` to the service, cast to ``Store``.

        Only workloads that test a service run on this cluster, and they expect such a connection.
        """
        return cast("Store", self.service.connect(client))

    async def save_logs(self, folder: Path) -> None:
        """Write the logs of the servers, and that of the service."""
        await self._cluster.save_logs(folder)
        if log := self.service.log():
            _write(folder / "service.log", without_values(log, self._credentials))

    def describe(self) -> dict[str, Any]:
        """Return the description of the cluster, and which service ran above it."""
        return {"service": self._target, **self._cluster.describe()}


def _write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, encoding="utf-8")


class RemoteService:
    """The service at a URL, which is running already. Clients connect through ``proxy`` if there is one."""

    can_be_killed = False

    def __init__(self, url: str, clock: Clock, proxy: Proxy | None = None) -> None:
        self.proxy = proxy
        self._detour: Address | None = None
        self._writing = asyncio.Event()
        self._url = url
        self._clock = clock
        self._tls = httpx.create_ssl_context()  # takes 20 ms, in which all clients would wait

    async def start(self) -> None:
        """Check that something answers at the URL."""
        connection = self.connect("")
        try:
            await connection.send(Request("GET", "/", {TRACEPARENT: traceparent(secrets.token_hex(16), 0)}))
        except NoAnswer as error:
            raise EnvironmentFailure(f"the service at {public_url(self._url)} does not answer: {error.word}") from None
        finally:
            await connection.close()
        if self.proxy is not None:
            url = httpx.URL(self._url)
            self._detour = await self.proxy.route((url.host, url.port or (443 if url.scheme == "https" else 80)))

    async def stop(self) -> None:
        """Close the proxy. The service continues."""
        if self.proxy is not None:
            await self.proxy.close()

    async def next_commit(self) -> None:
        """Wait until a client sends a request that may change something."""
        self._writing.clear()
        await self._writing.wait()

    def connect(self, client: str) -> RemoteConnection:
        """Return a new connection."""
        del client
        return RemoteConnection(self._url, self._clock, self._tls, self._detour, self._writing.set)

    async def kill(self) -> Evidence:
        """Raise NotImplementedError: the harness never kills a service that it did not start."""
        raise NotImplementedError

    def log(self) -> str:
        """Return an empty text: the harness cannot see the log of a remote service."""
        return ""


class RemoteConnection:
    """A connection to the service at a URL, or to the proxy at ``detour``. All requests but GET call ``on_write``."""

    def __init__(
        self, url: str, clock: Clock, tls: ssl.SSLContext, detour: Address | None, on_write: Callable[[], None]
    ) -> None:
        self._detour = detour
        self._on_write = on_write
        self.clock = clock
        # The caller limits the time. An HTTP proxy from the environment could not reach ours.
        self._client = httpx.AsyncClient(base_url=url, verify=tls, timeout=None, trust_env=detour is None)  # noqa: S113

    async def send(self, request: Request) -> Response:
        """Send a request and return the answer."""
        encoded = request.encode(self._client)
        encoded.extensions["trace"] = HandshakeGuard().on_event
        if self._detour is not None:  # the header Host and the certificate remain those of the service
            encoded.extensions["sni_hostname"] = encoded.url.host
            encoded.url = encoded.url.copy_with(host=self._detour[0], port=self._detour[1])
        if request.method != "GET":
            self._on_write()
        try:
            found = await self._client.send(encoded)
        except httpx.ConnectError:
            raise NoAnswer(REFUSED, definite=True) from None
        except httpx.TransportError:
            raise NoAnswer(BROKEN) from None
        url = self._client.base_url
        basic = encoded.headers.get("Authorization", "").split()[1:]  # httpx has made it from the URL
        of_url = (url.password or url.username, *basic) if url.userinfo else ()
        return Response(found.status_code, found.content, of_url)

    async def close(self) -> None:
        """Close the connection."""
        await self._client.aclose()
