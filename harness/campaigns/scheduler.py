"""Connects to the dask scheduler of ``explore --scheduler``."""

from __future__ import annotations

import logging
import socket
from typing import Any, Final

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.install_hint import install_hint

_ANSWER_S: Final = 10


def connect(address: str) -> Any:
    """Return a ``distributed.Client`` of the scheduler at this address. The caller must close it.

    Raises:
        EnvironmentFailure: dask is not installed, or the scheduler does not answer.
    """
    try:
        from distributed import Client  # noqa: PLC0415 (an optional package)
    except ImportError:
        raise EnvironmentFailure(f"--scheduler needs dask: {install_hint(extra='dask')}") from None
    logging.disable()  # this command says itself what is wrong
    host, _, port = address.partition("://")[2].rpartition(":")
    try:
        socket.create_connection((host, int(port)), _ANSWER_S).close()  # a Client would print tracebacks
        return Client(address, timeout=_ANSWER_S, set_as_default=False)
    except OSError as error:
        raise EnvironmentFailure(f"the scheduler {address} does not answer: {error}") from None
