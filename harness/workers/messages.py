"""The messages between the harness and its client processes: msgpack over a socket pair.

Times are in nanoseconds of CLOCK_MONOTONIC, which all processes of a machine share.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from quorumquake.cluster.facilities import StoreRecipe
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.library import DEFAULT, Driver
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import Op, TimedOp


class Job(msgspec.Struct, frozen=True):
    """What a client process needs to open clients.

    Attributes:
        workload: the workload class, as ``module:Class``.
        options: the options of the workload.
        run_id: the id of the run.
        addresses: the addresses of PD.
        deadline_ns: the time limit of an operation.
        client: the name of the client library.
        routes: ``SERVER=PROXY`` for each server that is reached through a proxy.
        recipe: how to open stores without a client library of TiKV; None: ``client`` opens them.
        access: the paths of the certificates, and the keyspace.
        guards_old_reads: whether other programs may collect garbage; see ``cluster.api.old_reads``.
        wrappers: the features that wrap the stores, by ``harness.feature.names_of``.
        spec: the spec for these features, without a scenario's faults and operations; None without such features.
        driver: the driver to use instead of ``client``.
        trace: the path of the trace of requests; empty: there is none.
    """

    workload: str
    options: dict[str, Any]
    run_id: str
    addresses: tuple[str, ...]
    deadline_ns: int
    client: str = DEFAULT
    routes: Sequence[str] = ()
    recipe: StoreRecipe | None = None
    access: Access = PLAIN
    guards_old_reads: bool = False
    wrappers: Sequence[str] = ()
    spec: RunSpec | None = None
    driver: Driver | None = None
    trace: str = ""


# From the harness to a client process.


class Do(msgspec.Struct, array_like=True, tag=1):
    """Carry out an operation of a logical process. ``OpDone`` answers it.

    Its commits get a deadline of ``deadline_percent`` of the usual duration of a commit, unless that is 0.
    """

    process: int
    op: Op
    deadline_percent: int = 0
    client_contexts: Sequence[Any] = ()  # for each of ``Job.wrappers``


class Cancel(msgspec.Struct, array_like=True, tag=2):
    """Cancel the running operation of a logical process."""

    process: int


class Close(msgspec.Struct, array_like=True, tag=3):
    """Close the client of a logical process. ``ClientClosed`` answers it."""

    process: int


class AnnounceCommits(msgspec.Struct, array_like=True, tag=4):
    """Send ``Committing`` right before each commit, or stop doing so."""

    on: bool


class RemoteCall(msgspec.Struct, array_like=True, tag=5):
    """Asks a client process to ``probe`` the cluster, to ``setup`` the workload, or to call a spare store's method.

    The ``Answer`` with the same ``id`` answers it.
    """

    id: int
    what: str
    arguments: Sequence[Any] = ()


class Shutdown(msgspec.Struct, array_like=True, tag=6):
    """Close all clients and exit."""


Command = Do | Cancel | Close | AnnounceCommits | RemoteCall | Shutdown

# From a client process to the harness.


class Hello(msgspec.Struct, array_like=True, tag=1):
    """The client process is ready."""

    pid: int


class OpDone(msgspec.Struct, array_like=True):
    """The result of an operation, with the times right before and right after the call of the client."""

    process: int
    started: int
    completion: TimedOp  # its ``time`` is when the operation ended


class Report(msgspec.Struct, array_like=True, tag=2):
    """A client process's report of the operations that have ended since its last report, and that still run."""

    now: int  # this report and those before it contain everything that happened before this time
    done: list[OpDone]
    running: dict[int, int]  # the start time of each running operation, by logical process


class ClientClosed(msgspec.Struct, array_like=True, tag=3):
    """The client of a logical process is closed."""

    process: int


class Committing(msgspec.Struct, array_like=True, tag=4):
    """A logical process is about to send a commit."""

    process: int
    time: int


class Answer(msgspec.Struct, array_like=True, tag=5):
    """A ``RemoteCall`` has ended. ``error`` is a sentence, or a traceback if ``code`` is that of an internal error."""

    id: int
    error: str = ""
    code: int = ExitCode.ENVIRONMENT
    value: Any = None  # what the method has returned


News = Hello | Report | ClientClosed | Committing | Answer

encode = msgspec.msgpack.Encoder().encode
decode_commands = msgspec.msgpack.Decoder(list[Command]).decode
decode_news = msgspec.msgpack.Decoder(list[News]).decode
