"""Clock faults for users who may use Docker but are not root on the host: a helper container traces each server.

A helper shares the processes of one server's container, and has no network. It runs this machine's Python, because the
server's image has none. It ends with its server, and with its connection to the harness.

It keeps Docker's profiles of seccomp and AppArmor, which allow ptrace between two containers.
"""

import contextlib
import importlib
import os
import socket
import threading
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, override

import docker.errors
import docker.types
import msgspec

from quorumquake.cluster.hosts.docker.agent_container import ANSWER_S, OUTPUT_FRAME
from quorumquake.cluster.hosts.docker.engine import HELPER_PART, PART, Engine, remove_container
from quorumquake.cluster.hosts.docker.helper import helper_name, host_environment, host_programs
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE
from quorumquake.cluster.hosts.docker.locality import probe_container
from quorumquake.cluster.linux.clock import tracer
from quorumquake.cluster.linux.clock.change import ClockChange, Update
from quorumquake.cluster.linux.clock.tracer import Reply, Tracer
from quorumquake.cluster.linux.process import ProcessEnded, base_python, is_ending
from quorumquake.harness.core.errors import EnvironmentFailure

_LIBRARY: Final = "/quorumquake"  # where the helper sees the packages that its program imports
_PACKAGES: Final = ("quorumquake.cluster", "quorumquake.harness", "msgspec", "elftools")
_RIGHTS: Final = ["SYS_PTRACE", "DAC_OVERRIDE"]  # the second to read the user's packages, and a server's /proc/PID/mem

_proven: set[tuple[str, int]] = set()  # the engines and users for which helpers work; a campaign plans many runs


class HelpedTracer(Tracer):
    """Traces each server from its own helper, which ``reach`` creates.

    Args:
        engine: the Docker engine.
        container_of: gets a node, and returns the container of its server.
        is_assumed: whether ``try_out`` starts no container, as in a dry run.
    """

    def __init__(self, engine: Engine, container_of: Callable[[str], str] = str, *, is_assumed: bool = False) -> None:
        self._engine = engine
        self._container_of = container_of
        self._is_assumed = is_assumed
        self._helpers: dict[str, _Helper] = {}  # by node
        self._turns: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)

    @override
    def try_out(self) -> None:
        if self._is_assumed or (key := (self._engine.info.get("ID", ""), os.geteuid())) in _proven:
            return
        try_on_container(self._engine, HelpedTracer(self._engine))
        _proven.add(key)

    @override
    def reach(self, node: str, pid: int) -> bool:
        with self._turns[node]:
            if is_ending(pid):  # its successor keeps its helper
                raise ProcessEnded(pid)
            if helper := self._helpers.get(node):
                with contextlib.suppress(EnvironmentFailure):  # somebody has removed it
                    if helper.pid == pid and helper.ask(None):
                        return False
                self._helpers.pop(node).remove()
            helper = self._helpers[node] = _Helper(self._engine, self._container_of(node), pid)
            helper.ask(None)
            return True

    @override
    def has_true_clocks(self, pid: int) -> bool:
        return self._ask(pid, None).is_true

    @override
    def change(self, pid: int, update: Update) -> ClockChange:
        change = self._ask(pid, update).change
        assert change is not None
        return change

    def _ask(self, pid: int, update: Update | None) -> Reply:
        for helper in list(self._helpers.values()):
            if helper.pid == pid:
                return helper.ask(update)
        raise ProcessEnded(pid)  # ``reach`` has found its successor

    @override
    def close(self) -> None:
        for node, turn in list(self._turns.items()):
            with turn:
                if helper := self._helpers.pop(node, None):
                    helper.remove()


def try_on_container(engine: Engine, tracer_: Tracer) -> None:
    """Change the clocks of an idle container, which is protected like a server. Blocks; raises EnvironmentFailure."""
    try:
        with probe_container(engine) as (container, pid), contextlib.closing(tracer_):
            tracer_.reach(container, pid)
            tracer_.try_on(pid)
    except docker.errors.NotFound:
        raise EnvironmentFailure("the container for a trial of clock faults was removed") from None


class _Helper:
    """A running helper. ``pid`` is this machine's number of the server, which is process 1 in ``container``."""

    def __init__(self, engine: Engine, container: str, pid: int) -> None:
        self.pid = pid
        self._engine = engine
        self._turn = threading.Lock()
        self._complaint = "it has ended"
        api, call = engine.api, engine.call_blocking
        try:
            with contextlib.ExitStack() as stack:
                description = _description(engine, call(api.inspect_container, container))
                self._id = call(api.create_container, **description)["Id"]
                stack.callback(call, remove_container, engine, self._id)
                connection: Any = call(
                    api.attach_socket, self._id, dict.fromkeys(("stdin", "stdout", "stderr", "stream"), 1)
                )
                stack.callback(connection._response.close)  # noqa: SLF001 (the SDK has no other way)
                self._socket: socket.socket = stack.enter_context(getattr(connection, "_sock", connection))
                self._socket.settimeout(ANSWER_S)
                self._output = stack.enter_context(self._socket.makefile("rb"))
                call(api.start, self._id)
                if is_ending(pid):  # the helper may have joined its successor
                    raise ProcessEnded(pid)
                self._connection = stack.pop_all()
        except (docker.errors.NotFound, EnvironmentFailure) as error:
            raise self._failure(str(error)) from None

    def ask(self, update: Update | None) -> Reply:
        """Send a request, and return the reply. Blocks, and raises like ``Tracer``."""
        with self._turn:
            try:
                self._socket.sendall(msgspec.json.encode(update) + b"\n")
                reply = msgspec.json.decode(self._read_line(), type=Reply)
            except OSError, EOFError:
                with contextlib.suppress(OSError):
                    self._socket.shutdown(socket.SHUT_RDWR)  # a late reply must not answer the next request
                raise self._failure(self._complaint) from None
        if reply.has_ended:
            raise ProcessEnded(self.pid)
        if reply.failure:
            raise self._failure(reply.failure)
        return reply

    def _read_line(self) -> bytes:
        line = b""
        while not line.endswith(b"\n"):
            if len(header := self._output.read(OUTPUT_FRAME.size)) < OUTPUT_FRAME.size:
                raise EOFError
            stream, length = OUTPUT_FRAME.unpack(header)
            piece = self._output.read(length)
            if stream == 1:
                line += piece
            elif piece.strip():
                self._complaint = piece.decode(errors="replace").strip().splitlines()[-1]
        return line

    def _failure(self, reason: str) -> EnvironmentFailure:
        if is_ending(self.pid):
            return ProcessEnded(self.pid)
        return EnvironmentFailure(f"a helper container cannot change clocks: {reason}")

    def remove(self) -> None:
        """Remove the container. This waits for a change that is under way, whose interruption would kill the server."""
        with self._turn, contextlib.suppress(EnvironmentFailure), self._connection:
            self._engine.call_blocking(remove_container, self._engine, self._id)  # before it removes itself


def _description(engine: Engine, server: dict[str, Any]) -> dict[str, Any]:
    """Return the arguments that create the helper of a container. With its labels, it goes with the cluster."""
    labels = server["Config"]["Labels"]
    return {
        "image": PAUSE_IMAGE,
        "name": helper_name(labels),
        "entrypoint": [base_python(), "-S", "-P", "-B", "-m", tracer.__name__, "1"],
        "environment": {**host_environment(), "PYTHONPATH": _LIBRARY},
        "labels": {**labels, PART: HELPER_PART},
        "stdin_open": True,  # without ``detach``, the engine closes it with our connection
        "host_config": engine.api.create_host_config(
            pid_mode=f"container:{server['Id']}",
            network_mode="none",
            auto_remove=True,
            read_only=True,
            binds=[
                *host_programs(),
                *(f"{_folder_of(name)}:{_LIBRARY}/{name.replace('.', '/')}:ro" for name in _PACKAGES),
            ],
            cap_drop=["ALL"],
            cap_add=_RIGHTS,
            security_opt=["no-new-privileges", "label=disable"],  # SELinux would block the files of this machine
            log_config=docker.types.LogConfig(type="none"),
        ),
    }


def _folder_of(package: str) -> Path:
    return Path(str(importlib.import_module(package).__file__)).resolve().parent
