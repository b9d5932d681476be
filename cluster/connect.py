"""Connects an application to its cluster: a real one, or the simulated one on which the harness tests it."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

from quorumquake.cluster.api import Store
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.pd_api import parse_pd_url

SIMULATED: Final[ContextVar[Callable[[], Store] | None]] = ContextVar("SIMULATED", default=None)
"""In a service that runs in the simulation: opens a client of the simulated cluster."""


def connect(
    url: str,
    client: str | None = None,
    *,
    cacert: str | os.PathLike[str] | None = None,
    cert: str | os.PathLike[str] | None = None,
    key: str | os.PathLike[str] | None = None,
    keyspace: str | None = None,
) -> Store:
    """Return a client of the cluster at ``url``. It connects at its first use.

    In a service that the harness runs in the simulation (``--target asgi:MODULE:APP``), the client belongs to the
    simulated cluster, whatever the URL.

    Args:
        url: ``pd://HOST:PORT[,HOST:PORT...]``.
        client: ``tikv-client`` or ``client-go``; None: client-go if it is there or can be built.
        cacert: the file of the CA, for TLS.
        cert: the file of the client's certificate.
        key: the file of its private key.
        keyspace: the name of a keyspace, in a cluster with API version 2.

    Raises:
        UsageError: the URL is malformed, a file is wrong, or tikv-client would need TLS or a keyspace.
        EnvironmentFailure: client-go cannot be built, or there is no client library.
    """
    addresses = parse_pd_url(url)
    if simulated := SIMULATED.get():
        return simulated()
    cacert, cert, key = (os.fspath(each or "") for each in (cacert, cert, key))
    access = Access(cacert, cert, key, keyspace or "")
    return library.store_opener(client or library.choose_library().name, addresses, access=access)()
