"""Ports for servers that a test starts later, or starts again."""

import contextlib
import socket

# Below the ports that Linux gives to connections and to ``bind`` with 0, and apart from those of PD and TiKV.
_PORTS = range(24_000, 30_000)


def free_port():
    """Return a free port of loopback, which no other test gets while this process lives."""
    for port in _PORTS:
        with contextlib.suppress(OSError), socket.socket() as trial, socket.socket(type=socket.SOCK_DGRAM) as claim:
            claim.bind(("127.0.0.1", port))  # UDP's port of the same number is the lock between processes
            trial.bind(("127.0.0.1", port))
            claim.detach()
            return port
    raise OSError(f"no port is free from {_PORTS.start} to {_PORTS.stop}")
