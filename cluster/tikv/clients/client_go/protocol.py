"""What our Go program adds to the driver protocol for the harness's own work. ``program/protocol.go`` lists it."""

from __future__ import annotations

from collections.abc import Sequence

from quorumquake.cluster.tikv.clients.driver.protocol import Reply, Request


class GoRequest(Request):
    """A request for an operation that only our Go program has."""

    replica: int = 0  # its number within each region
    address: str = ""  # of a store
    route: bytes = b""  # a region, its epoch and a peer, as client-go encodes them
    seed: int = 0  # of the request faults; 0 ends them
    held: Sequence[str] = ()  # the requests to hold
    subscription: int = 0
    service: str = ""  # the owner of a safe point
    seconds: int = 0  # the lifetime of that safe point


class GoReply(Reply):
    """A reply of our Go program."""

    count: int = 0  # of versions, stores, locks or held requests
    counts: dict[str, int] | None = None  # of the injected faults
    safe_point: int = 0
    region: int = 0
    start: bytes = b""
    end: bytes = b""
    address: str = ""
    route: bytes = b""
    records: Sequence[bytes] = ()  # locks or messages of the feed, each encoded by itself
