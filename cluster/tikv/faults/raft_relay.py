"""Starts and controls the relay between the stores. Its source is in ``cluster/go/relay``.

The relay is one child process of the harness. It gets all its sockets from here, made inside the networks of the
stores. A store finds it by gRPC's environment variables for a proxy. No packet is redirected, so the probes of
other faults bypass the relay, and nothing is left to undo if the harness dies.
"""

import asyncio
import contextlib
import itertools
import os
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from quorumquake.cluster.api.raft import RaftRule
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.raft_tally import RaftTally
from quorumquake.harness.system.aio import cancel_all

CONNECT_S: Final = 4.5  # below ``dialLimit`` in forward/ends.go
ANSWER_S: Final = 30.0
_SPARE_SOCKETS: Final = 16  # made at once, because without root each request starts a process in a helper container
# The first name of each pair is for TiKV's gRPC, and the second for stores that are written in Go.
_PROXY_VARIABLES: Final = ("grpc_proxy", "HTTPS_PROXY")
_DIRECT_VARIABLES: Final = ("no_grpc_proxy", "NO_PROXY")
_PACKET: Final = 1 << 16


class RelayedStore(Protocol):
    """What the relay needs of a store's host."""

    name: str
    address: str
    port: int

    async def open_sockets(self, streams: int) -> list[socket.socket]:
        """Return one UDP socket, then ``streams`` TCP sockets, all bound to the store's address."""
        ...


class _FromRelay(msgspec.Struct):
    """The answer to the order ``number``; or, with ``dial``, the relay's request to connect two stores."""

    number: int
    tally: RaftTally = RaftTally()
    dial: tuple[str, str] | None = None


class RaftRelay:
    """Implements the rules of ``cluster.api.raft.RaftMessages``, and ``cluster.facilities.RecordsMessages``.

    Attributes:
        failure: why the relay has stopped working; empty while it works.
        process: the relay, between ``start`` and ``close``.
    """

    def __init__(self) -> None:
        self.failure = ""
        self.process: subprocess.Popen[bytes] | None = None
        self._stores: dict[str, RelayedStore] = {}
        self._spare: dict[str, list[socket.socket]] = {}
        self._numbers = itertools.count()
        self._answers: dict[int, asyncio.Future[RaftTally]] = {}
        self._dials: set[asyncio.Task[None]] = set()
        self._record: dict[str, Any] = {}  # the fields of the order that starts the record

    async def start(self) -> None:
        """Start the relay, after building it if necessary. Raises EnvironmentFailure."""
        program = await asyncio.to_thread(build_program)
        self._control, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._control.setblocking(False)
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 (until ``close``)
        with theirs:  # in a session of its own, because the stores need the relay while they heal after Ctrl-C
            self.process = subprocess.Popen(  # noqa: S603, ASYNC220
                [program, "-relay"],
                stdin=theirs.fileno(),
                stdout=self._errors,
                stderr=self._errors,
                start_new_session=True,
            )
        asyncio.get_running_loop().add_reader(self._control, self._receive)
        if self._record:
            await self._ask("record", **self._record)

    async def add_store_proxy(self, store: RelayedStore, direct: Sequence[str]) -> dict[str, str]:
        """Let the relay listen in a store's network; return the environment that leads the store's calls to it.

        The store goes on calling the addresses in ``direct`` without the relay.
        """
        self._stores[store.name] = store
        with await self._socket_in(store) as listener:
            listener.listen()
            await self._ask("store", [listener], store=store.name, address=f"{store.address}:{store.port}")
            address, port = listener.getsockname()
        proxies: dict[str, str] = dict.fromkeys(_PROXY_VARIABLES, f"http://{address}:{port}")
        return {**proxies, **dict.fromkeys(_DIRECT_VARIABLES, ",".join(direct))}

    def forget_store(self, name: str) -> None:
        """Make no more connections from or to a store that leaves the cluster."""
        self._stores.pop(name, None)
        for spare in self._spare.pop(name, ()):
            spare.close()

    async def add_raft_rule(self, rule: RaftRule) -> None:
        """Activate a rule. Raises EnvironmentFailure."""
        await self._ask("add", rule=rule)

    async def raft_tally(self, rule: RaftRule) -> RaftTally:
        """Return what a rule in force has done so far. Raises EnvironmentFailure."""
        return await self._ask("look", rule=rule)

    async def suspend_raft_rule(self, rule: RaftRule) -> None:
        """Let further messages pass a rule. Raises EnvironmentFailure."""
        await self._ask("suspend", rule=rule)

    async def remove_raft_rule(self, rule: RaftRule) -> RaftTally:
        """End a rule, and return what it has done. Without a working relay, there is no rule to end."""
        if self.process is None or self.failure:
            return RaftTally()
        return await self._ask("remove", rule=rule)

    def record_to(self, path: Path, safe_point: int) -> None:
        """Name the file of the record and its first safe point, before ``start``."""
        self._record = {"path": os.fsencode(path.absolute()), "safe_point": safe_point}

    def note_origin(self, monotonic_ns: int) -> None:
        """Add time 0 of the history to the record."""
        self._notify("origin", origin=monotonic_ns)

    def note_safe_point(self, ts: int) -> None:
        """Add to the record that garbage collection is about to go up to ``ts``."""
        self._notify("safe-point", safe_point=max(ts, 0))

    async def end_record(self) -> None:
        """Write the remaining messages and the end mark. The relay answers in time even if the disk does not."""
        with contextlib.suppress(EnvironmentFailure):
            await self._ask("end-record")

    async def close(self) -> None:
        """End the relay, if it runs, and close all sockets."""
        process, self.process = self.process, None
        if process is None:
            return
        asyncio.get_running_loop().remove_reader(self._control)
        process.kill()
        process.wait()
        await cancel_all(self._dials)
        for name in list(self._spare):
            self.forget_store(name)
        self._control.close()
        self._errors.close()

    async def _ask(self, do: str, sockets: Sequence[socket.socket] = (), **fields: Any) -> RaftTally:
        """Send an order to the relay, and return its answer. Raise EnvironmentFailure if the relay has failed."""
        if self.process is None:
            raise EnvironmentFailure("this cluster has no Raft proxy")
        number = next(self._numbers)
        answer = self._answers[number] = asyncio.get_running_loop().create_future()
        try:
            self._send({"number": number, "do": do, **fields}, sockets)
            if not self.failure:
                await asyncio.wait([answer], timeout=ANSWER_S)
        finally:
            del self._answers[number]
        if not answer.done():
            self._fail(f"did not answer within {ANSWER_S:g} s")
        if self.failure:
            raise EnvironmentFailure(self.failure)
        return answer.result()

    def _notify(self, do: str, **fields: Any) -> None:
        """Send an order to a working relay, and ignore its answer."""
        if self.process is not None and not self.failure:
            self._send({"number": next(self._numbers), "do": do, **fields}, ())

    def _send(self, order: dict[str, Any], sockets: Sequence[socket.socket]) -> None:
        try:
            socket.send_fds(
                self._control, [msgspec.json.encode(order)], [connection.fileno() for connection in sockets]
            )
        except ConnectionError:
            self._fail("has ended")
        except OSError as error:
            self._fail(f"takes no orders ({error.strerror})")

    def _receive(self) -> None:
        """Handle one packet from the relay, or the relay's end."""
        try:
            packet = self._control.recv(_PACKET)
        except BlockingIOError:
            return
        except ConnectionError:
            packet = b""
        if not packet:
            self._fail("has ended")
            return
        said = msgspec.json.decode(packet, type=_FromRelay)
        if said.dial:
            dial = asyncio.create_task(self._connect(said.number, *said.dial))
            self._dials.add(dial)
            dial.add_done_callback(self._dials.discard)
        elif said.number in self._answers:
            self._answers[said.number].set_result(said.tally)

    def _fail(self, what: str) -> None:
        """Record the first reason why the relay does not work, and wake all tasks that wait for it."""
        if self.failure:
            return
        asyncio.get_running_loop().remove_reader(self._control)
        self._errors.seek(0)
        said = self._errors.readline(200).decode(errors="replace").strip()
        self.failure = f"quorumquake's Raft proxy {what}" + (f": {said}" if said else "")
        for answer in self._answers.values():
            answer.cancel()

    async def _connect(self, number: int, sender: str, receiver: str) -> None:
        """Answer the relay's request ``number`` with a connection between two stores, or with none if that fails."""
        connected = []
        with contextlib.ExitStack() as closing:
            if (source := self._stores.get(sender)) and (target := self._stores.get(receiver)):
                try:
                    stream = closing.enter_context(await self._socket_in(source))
                except (EnvironmentFailure, OSError) as error:
                    if sender in self._stores:
                        self._fail(f"gets no socket of {sender} ({error})")
                else:
                    with contextlib.suppress(OSError):  # the receiver is down or cut off; the relay asks again
                        async with asyncio.timeout(CONNECT_S):
                            await asyncio.get_running_loop().sock_connect(stream, (target.address, target.port))
                        connected.append(stream)
            self._send({"number": number, "do": "connected"}, connected)

    async def _socket_in(self, store: RelayedStore) -> socket.socket:
        """Return an unused TCP socket in a store's network."""
        if not self._spare.get(store.name):
            datagrams, *streams = await store.open_sockets(_SPARE_SOCKETS)
            datagrams.close()
            self._spare.setdefault(store.name, []).extend(streams)
        return self._spare[store.name].pop()
