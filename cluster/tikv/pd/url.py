"""The URL of a cluster, ``pd://HOST:PORT[,HOST:PORT...]``."""

import ipaddress
import re
from typing import Final

from quorumquake.harness.core.errors import UsageError

SCHEME: Final = "pd://"
_EXAMPLE: Final = "expected pd://HOST:PORT[,HOST:PORT...], for example pd://127.0.0.1:2379"
_NAME: Final = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?\Z")
_PORT: Final = re.compile(r"[0-9]{1,5}\Z")
_MAX_PORT: Final = 65_535


def parse_pd_url(url: str) -> tuple[str, ...]:
    """Return the PD addresses of a URL, each ``HOST:PORT``, in the given order.

    A host is a name, an IPv4 address, or an IPv6 address in brackets.

    Raises:
        UsageError: the URL is malformed; the message says where.
    """
    if not url.startswith(SCHEME):
        raise UsageError(f"{url!r} is not the URL of a cluster: {_EXAMPLE}")
    rest = url.removeprefix(SCHEME)
    if not rest:
        raise UsageError(f"{url!r} contains no address: {_EXAMPLE}")
    for sign, what in (("@", "a user"), ("/", "a path"), ("?", "a query"), ("#", "a fragment")):
        if sign in rest:
            raise UsageError(f"{url!r} contains {what}, which PD does not use: {_EXAMPLE}")
    addresses = tuple(_address(part, url) for part in rest.split(","))
    for address in addresses:
        if addresses.count(address) > 1:
            raise UsageError(f"{url!r} contains {address} twice: {_EXAMPLE}")
    return addresses


def _address(part: str, url: str) -> str:
    host, colon, port = part.rpartition(":")
    if not part:
        raise UsageError(f"{url!r} contains an empty address: {_EXAMPLE}")
    if not colon or part.endswith("]"):
        raise UsageError(f"{part!r} in {url!r} has no port (PD's default is 2379): {_EXAMPLE}")
    if not _PORT.match(port) or not 0 < int(port) <= _MAX_PORT:
        raise UsageError(f"{port!r} in {url!r} is not a port (1 to {_MAX_PORT}): {_EXAMPLE}")
    if not _is_host(host):
        raise UsageError(f"{host!r} in {url!r} is not a host name or address: {_EXAMPLE}")
    return f"{host.lower()}:{int(port)}"


def _is_host(host: str) -> bool:
    bracketed = host.startswith("[") and host.endswith("]")
    if not bracketed and not re.fullmatch(r"[0-9.]+", host):
        return _NAME.match(host) is not None
    try:
        _ = ipaddress.IPv6Address(host[1:-1]) if bracketed else ipaddress.IPv4Address(host)
    except ValueError:
        return False
    return "%" not in host
