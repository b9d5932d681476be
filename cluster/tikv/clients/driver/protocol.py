"""The messages between the harness and a driver. docs/driver-protocol.md defines their fields."""

from collections.abc import Container, Sequence
from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from quorumquake.cluster.api import CommitMode, ReadFrom, ReadSource, errors
from quorumquake.cluster.api.requests import RequestFault
from quorumquake.cluster.tikv.access import PLAIN, Access

VERSION: Final = 1
MAX_FRAME: Final = 64 << 20  # bytes
HELLO_TIMEOUT_S: Final = 30.0
CALL_TIMEOUT_S: Final = 8.0  # less than the harness gives an operation (10 s), so that the error has a name
ROLLBACK_TIMEOUT_S: Final = 3.0
SENDING_BOUND_S: Final = 8.0  # how long a transaction may still read, lock or prewrite after `commit` or `rollback`
MANDATORY: Final = ("optimistic", "two-phase")
NO_START_TS: Final = "no-start-ts"  # the word in ``can`` of a driver whose library hides start timestamps

# The operations.
HELLO: Final = "hello"
BEGIN: Final = "begin"
GET: Final = "get"
BATCH_GET: Final = "batch-get"
SCAN: Final = "scan"
SCAN_REVERSE: Final = "scan-reverse"
LOCK: Final = "lock"
COMMIT: Final = "commit"
ROLLBACK: Final = "rollback"
TIMESTAMP: Final = "timestamp"
CLOSE: Final = "close"
RAW: Final = "raw-"  # the prefix of the operations on raw keys, such as `raw-get`

ERRORS: Final = frozendict({
    each.word: each
    for each in (
        errors.Aborted,
        errors.Deadlock,
        errors.KeyExists,
        errors.LockTimeout,
        errors.LostValue,
        errors.RefusedByServer,
        errors.RolledBack,
        errors.UnavailableBeforeCommit,
        errors.Undetermined,
        errors.WriteConflict,
    )
})

_POINT_READS: Final = frozenset((GET, BATCH_GET, RAW + GET, RAW + BATCH_GET))
_SCANS: Final = frozenset((SCAN, SCAN_REVERSE, RAW + SCAN))

Timestamp = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]  # the checkers keep them as signed numbers


class Write(msgspec.Struct, omit_defaults=True, gc=False):
    """A write that the driver buffers before the operation of its request."""

    op: Literal["put", "insert", "delete"]
    key: bytes
    value: bytes = b""


class Request(msgspec.Struct, omit_defaults=True, gc=False):
    """What a driver is asked to do. Without an ``id``, it sends no reply."""

    op: str
    id: int = 0
    client: int = 0
    txn: int = 0
    timeout_ms: int = 0
    writes: Sequence[Write] = ()
    keys: Sequence[bytes] = ()
    values: Sequence[bytes] = ()
    expected: bytes | None = None
    start: bytes = b""
    end: bytes = b""
    limit: int = 0
    ts: int = 0
    pessimistic: bool = False
    fair: bool = False
    commit: CommitMode = "two-phase"
    read_from: ReadFrom = "leader"
    deadline_percent: int = 0  # for our Go program: a commit's deadline, relative to the usual duration of a commit


class HelloRequest(Request):
    """The first request, which says how to connect."""

    version: int = 0
    pd: Sequence[str] = ()
    cacert: str = ""
    cert: str = ""
    key: str = ""
    keyspace: str = ""
    raw: bool = False


class Reply(msgspec.Struct, gc=False):
    """The answer to the request with the same ``id``."""

    id: int
    error: str = ""
    message: str = ""
    start_ts: Timestamp = 0
    for_update_ts: Timestamp = 0
    commit_ts: Timestamp = 0
    committed_by: CommitMode | Literal[""] = ""
    ts: Timestamp = 0
    keys: Sequence[bytes] = ()
    values: Sequence[bytes | None] = ()
    swapped: bool = False

    # Only the reply to ``hello`` has these.
    version: int = 0
    library: str = ""
    library_version: str = ""
    can: Sequence[str] = ()

    # Only our Go program reports these, because it sees the requests of its library.
    sources: Sequence[ReadSource] = ()  # the replica that answered each read request to TiKV
    said: str = ""  # the error by which the library denied a commit that may have happened
    expired_us: int = 0  # the deadline of a commit, if it has ended the commit
    faults: Sequence[RequestFault] = ()  # the faults that we injected into the call's requests to TiKV
    attempts: Sequence[int] = ()  # for each key of a raw write, how many requests may have written it


class Hello(NamedTuple):
    """What a driver says about itself: its library, the library's version, and its capabilities."""

    library: str
    version: str
    can: frozenset[str]

    @property
    def title(self) -> str:
        """Name and version of the library."""
        return f"{self.library} {self.version}".strip()


def hello_request(addresses: Sequence[str], access: Access = PLAIN) -> HelloRequest:
    """Return the first request for a driver of the cluster whose PD listens at ``addresses``. Its id is 1."""
    return HelloRequest(
        HELLO,
        id=1,
        timeout_ms=int(HELLO_TIMEOUT_S * 1000),
        version=VERSION,
        pd=addresses,
        cacert=access.cacert,
        cert=access.cert,
        key=access.key,
        keyspace=access.keyspace,
        raw=access.raw,
    )


def find_defect(request: Request, reply: Reply, can: Container[str] = ()) -> str:
    """Return how a reply breaks the protocol, as words that follow "replied with"; empty if it does not."""
    if request.op == HELLO:
        return _defect_of_hello(reply)
    if reply.error:
        return "" if reply.error in ERRORS else f"the unknown `error` {reply.error[:80]!r}"
    if not reply.start_ts and request.txn and request.op != ROLLBACK and NO_START_TS not in can:
        return "no `start_ts`"
    if request.op == TIMESTAMP and not reply.ts:
        return "no `ts`"
    return _defect_of_values(request, reply)


def _defect_of_values(request: Request, reply: Reply) -> str:
    op = request.op
    if op in _POINT_READS or (op == LOCK and request.pessimistic) or (op == "raw-cas" and not reply.swapped):
        keys = request.keys
    elif op in _SCANS:
        if None in reply.values:
            return "nil among its `values`"
        keys = reply.keys
    else:
        return ""
    return "" if len(reply.values) == len(keys) else f"{len(reply.values)} `values` for {len(keys)} `keys`"


def _defect_of_hello(reply: Reply) -> str:
    if reply.error:
        return f"an error: {(reply.message or reply.error)[:200]}"
    if reply.version != VERSION:
        return f"`version` {reply.version}, but quorumquake speaks version {VERSION}"
    if not reply.library:
        return "no `library`"
    return next((f"no `{word}` in `can`" for word in MANDATORY if word not in reply.can), "")
