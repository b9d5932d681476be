"""What our Go program adds to the driver protocol for the harness's own work. ``cluster/go/protocol`` lists it."""

from collections.abc import Sequence

from quorumquake.cluster.tikv.clients.driver.protocol import Reply, Request


class GoRequest(Request):
    """A request for an operation that only our Go program has."""

    process: int | None = None  # the logical process whose operation this is, for the trace
    replica: int = 0  # which of each region's replicas to read, by its number
    address: str = ""  # the address of the store to ask
    route: bytes = b""  # a region, its epoch and a peer, as client-go encodes them
    seed: int = 0  # the seed of the request faults; 0 ends these faults
    held: Sequence[str] = ()  # the requests to TiKV that the program must hold back
    subscription: int = 0
    false_start: str = ""  # the fields of a ``FalseStart`` of the feed
    false_start_us: int = 0
    service: str = ""  # the owner of a safe point
    query: bytes = b""  # for the coprocessor, as JSON
    seconds: int = 0  # the lifetime of the service's safe point


class GoReply(Reply):
    """A reply of our Go program."""

    count: int = 0  # the number of versions, stores, locks or held requests
    counts: dict[str, int] | None = None  # how often each request fault was injected
    safe_point: int = 0
    region: int = 0
    start: bytes = b""
    end: bytes = b""
    address: str = ""
    route: bytes = b""
    records: Sequence[bytes] = ()  # locks, messages of the feed or parts of an answer, each encoded by itself
