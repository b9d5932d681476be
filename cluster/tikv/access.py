"""How to connect to a cluster besides its address: with which certificates, and in which keyspace."""

import socket
import ssl
from collections.abc import Iterable
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final, NoReturn

import httpx

from quorumquake.cluster.connections.tunnels import RoutedTransport
from quorumquake.harness.core.errors import UsageError
lazy from quorumquake.harness.config.options import RunOptions

MOUNTED: Final = Path("/var/lib/quorumquake-tls")  # the client's secret, in the Job of a run on Kubernetes
PRELOAD_START: Final = b"\xffpreload/"  # after all keys of a run, and after the end of its sweep of locks


@dataclass(frozen=True)
class Access:
    """The options ``--cacert``, ``--cert``, ``--key`` and ``--keyspace``; each is empty if it was not given.

    The first three are paths. Only paths are passed on or recorded, never the content of the files. ``zone`` is
    that of the clients, whose replicas client-go prefers. ``names`` has name and address of each server whose name
    only its own network knows; its certificate is still checked against the name. With ``raw``, clients use RawKV,
    and make no transactional call. With ``has_preload``, the run leaves the keys from ``PRELOAD_START`` on alone.
    """

    cacert: str = ""
    cert: str = ""
    key: str = ""
    keyspace: str = ""
    zone: str = ""
    names: tuple[tuple[str, str], ...] = ()
    raw: bool = False
    has_preload: bool = False

    @staticmethod
    def of(spec: RunOptions) -> Access:
        """Return the certificates and the keyspace with which the run of ``spec`` connects."""
        zone = (spec.client_zone or spec.zones.partition(",")[0]) if spec.client == "client-go" else ""
        if spec.cluster_choice.in_kubernetes and MOUNTED.is_dir():
            files = (str(MOUNTED / name) for name in ("ca.crt", "tls.crt", "tls.key"))
            return Access(*files, keyspace=spec.keyspace, raw=spec.uses_raw)
        keyspace = spec.keyspace or ("DEFAULT" if spec.api_version == 2 else "")
        return Access(
            spec.cacert, spec.cert, spec.key, keyspace, zone, raw=spec.uses_raw, has_preload=bool(spec.preload)
        )

    @property
    def end_key(self) -> bytes:
        """The key at which the harness stops when it goes through all regions; empty for the end of all keys."""
        return PRELOAD_START if self.has_preload else b""

    def knowing(self, names: Iterable[tuple[str, str]]) -> Access:
        """Return a copy that keeps the ``(host name, address)`` pairs whose name cannot be resolved. It may block."""
        return replace(self, names=tuple((name.lower(), at) for name, at in names if name and not self.knows(name)))

    def knows(self, host: str) -> bool:
        """Return whether a host has an address, on this machine or in ``names``. It may block."""
        try:
            return bool(socket.getaddrinfo(self.address_of(host), None))
        except OSError, UnicodeError:
            return False

    def address_of(self, host: str) -> str:
        """Return what to connect to, for the host of ``HOST:PORT``."""
        return dict(self.names).get(host.lower(), host.strip("[]"))

    def words(self) -> list[str]:
        """Return the options as words of a command line."""
        options = asdict(replace(self, names=(), has_preload=False))
        words = [f"--{name}={value}" for name, value in options.items() if value]
        return words + [f"--name={name}={address}" for name, address in self.names]

    def url(self, address: str, path: str = "") -> str:
        """Return the URL of a path in the HTTP API of the server at ``HOST:PORT``."""
        return f"{'https' if self.cacert else 'http'}://{address}{path}"

    def http_client(self, timeout_s: float) -> httpx.AsyncClient:
        """Return an HTTP client for the servers' APIs, with these TLS files. Raise a UsageError if a file is wrong."""
        transport = RoutedTransport(self.ssl_context())
        hooks = {"request": [self._send_to_address]}
        return httpx.AsyncClient(timeout=timeout_s, trust_env=False, transport=transport, event_hooks=hooks)

    async def _send_to_address(self, request: httpx.Request) -> None:
        if (address := self.address_of(request.url.host)) != request.url.host:
            request.extensions["sni_hostname"] = request.url.host
            request.url = request.url.copy_with(host=address)

    def ssl_context(self) -> ssl.SSLContext:
        """Return a context that trusts only ``cacert`` and presents ``cert``.

        Raises:
            UsageError: a file is missing or has another content than its option says.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the default context refuses some CAs that Go accepts
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # like Go, also trust an intermediate CA
        context.hostname_checks_common_name = False  # like Go
        if bool(self.cert) != bool(self.key):
            raise UsageError("--cert and --key go together: give both")
        if self.cert and not self.cacert:
            raise UsageError("--cert and --key need --cacert, the CA that signed the certificates of the servers")
        for name, path in (("cacert", self.cacert), ("cert", self.cert), ("key", self.key)):
            if path:
                _check_readable(name, path)
        if self.cacert:
            _load_certificates(context, "cacert", self.cacert)
        if self.cert:
            _load_certificates(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "cert", self.cert)
            try:
                context.load_cert_chain(self.cert, self.key, password=self._refuse_password)
            except ssl.SSLError:
                raise UsageError(f"--key {self.key} is not the private key of --cert {self.cert}") from None
        return context

    def _refuse_password(self) -> NoReturn:
        raise UsageError(f"--key {self.key} has a password, which client-go cannot use: remove it with `openssl pkey`")


PLAIN: Final = Access()
"""No TLS and no keyspace."""


def _check_readable(name: str, path: str) -> None:
    if "-----BEGIN" in path:
        raise UsageError(f"--{name} must be the path of a file, not its content")
    with UsageError.wrapping(OSError, f"cannot read --{name} {path}"):
        Path(path).open("rb").close()


def _load_certificates(context: ssl.SSLContext, name: str, path: str) -> None:
    try:
        context.load_verify_locations(path)
    except ssl.SSLError:
        raise UsageError(f"--{name} {path} contains no certificate in PEM") from None
