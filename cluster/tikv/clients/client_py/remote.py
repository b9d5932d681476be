"""Stand-ins for the objects of tikv-client, which live in the process of ``host.py``.

All stores and event loops of a process share one host. It stays until this process ends, because the library commits
the secondary keys of a transaction in the background.
"""

import asyncio
import contextlib
import itertools
import marshal
import os
import queue
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from multiprocessing import Pipe
from typing import Any, Final

from quorumquake.cluster.tikv.clients.client_py import host, install

HOST_ENDED: Final = "the process of tikv-client has ended"

_hosts: dict[int, _Host] = {}  # by the ID of our process, so that a fork starts its own


def transaction_client() -> Remote:
    """Return the library's class ``TransactionClient``; start a host if none runs.

    Raises:
        EnvironmentFailure: the library cannot be installed.
    """
    running = _hosts.get(os.getpid())
    if running is None or running.has_ended:
        running = _hosts[os.getpid()] = _Host()
    return Remote(running, None)


class Remote:
    """An object of the library. Each method starts its call at once, and returns a future.

    The future raises TypeError for a wrong argument, and RuntimeError with the text of any other error. The host drops
    the object when this one is dropped.
    """

    def __init__(self, owner: _Host, number: int | None) -> None:
        self._host = owner
        self._number = number

    def __getattr__(self, method: str) -> Callable[..., asyncio.Future[Any]]:
        if method.startswith("_"):
            raise AttributeError(method)
        return lambda *arguments: asyncio.wrap_future(self._host.call(self._number, method, arguments))

    def __del__(self) -> None:
        if self._number is not None:
            self._host.send("drop", self._number)


class _Host:
    """The child process, with one thread that writes to it and one that reads from it."""

    def __init__(self) -> None:
        self.has_ended = False
        self._numbers = itertools.count()
        self._waiting: dict[int, Future[Any]] = {}
        self._outbox = queue.SimpleQueue[bytes | None]()  # unlike a lock, it is safe in `__del__`
        environment = os.environ | {"PYTHONPATH": str(install.install_library())}
        command = [install.find_python(), "-P", "-S", host.__file__]
        self._connection, theirs = Pipe()
        with theirs:
            # In a session of its own, Ctrl-C does not end it before our transactions.
            self._process = subprocess.Popen(  # noqa: S603
                command, stdin=theirs.fileno(), env=environment, start_new_session=True
            )
        threading.Thread(target=self._write, daemon=True).start()
        threading.Thread(target=self._read, daemon=True).start()

    def call(self, target: int | None, method: str, arguments: tuple[Any, ...]) -> Future[Any]:
        """Start a call. Cancelling the future cancels it in the host."""
        number = next(self._numbers)
        answer = self._waiting[number] = Future[Any]()
        answer.add_done_callback(partial(self._pass_on_cancellation, number))
        self.send("call", number, target, method, arguments)
        if self.has_ended:
            self._settle(number, "error", HOST_ENDED)
        return answer

    def send(self, *request: Any) -> None:
        """Queue a request. Any thread may call this."""
        self._outbox.put(marshal.dumps(request, host.MARSHAL_VERSION))

    def _pass_on_cancellation(self, number: int, answer: Future[Any]) -> None:
        if answer.cancelled():
            self.send("cancel", number)

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            for request in iter(self._outbox.get, None):
                self._connection.send_bytes(request)

    def _read(self) -> None:
        with contextlib.suppress(EOFError, OSError):
            while True:
                self._settle(*marshal.loads(self._connection.recv_bytes()))  # noqa: S302
        self.has_ended = True
        self._outbox.put(None)
        for number in list(self._waiting):
            self._settle(number, "error", HOST_ENDED)
        self._process.wait()

    def _settle(self, number: int, kind: str, value: Any) -> None:
        if kind == "object":
            value = Remote(self, number)  # also if nobody waits for it, so that the host drops it
        answer = self._waiting.pop(number, None)
        if answer is None or not answer.set_running_or_notify_cancel():
            return
        if kind in {"error", "mistake"}:
            answer.set_exception(TypeError(value) if kind == "mistake" else RuntimeError(value))
        else:
            answer.set_result(value)
