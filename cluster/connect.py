"""Connects an application to its cluster: a real one, or the simulated one on which the harness tests it."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

from quorumquake.cluster.api import Store
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.pd_api import parse_pd_url

SIMULATED: Final[ContextVar[Callable[[], Store] | None]] = ContextVar("SIMULATED", default=None)
"""In a service that runs in the simulation: opens a client of the simulated cluster."""


def connect(url: str, client: str | None = None) -> Store:
    """Return a client of the cluster at ``url``. It connects at its first use.

    In a service that the harness runs in the simulation (``--target asgi:MODULE:APP``), the client belongs to the
    simulated cluster, whatever the URL.

    Args:
        url: ``pd://HOST:PORT[,HOST:PORT...]``.
        client: ``tikv-client`` or ``client-go``; None: client-go if it is there or can be built.

    Raises:
        UsageError: the URL is malformed.
        EnvironmentFailure: client-go cannot be built, or there is no client library.
    """
    addresses = parse_pd_url(url)
    simulated = SIMULATED.get()
    return simulated() if simulated else library.store_opener(client or library.choose_library().name, addresses)()
