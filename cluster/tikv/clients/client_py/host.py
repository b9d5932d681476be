"""The program that hosts tikv-client in CPython 3.11: it calls the library's methods for ``remote.py``.

It needs only the standard library, and ends as soon as its parent has closed the socket or died.

Requests:
    ``("call", number, target, method, arguments)``: ``target`` is the number of the call that returned an object, or
    None for the class ``TransactionClient``.
    ``("cancel", number)``: nobody waits for this call any more.
    ``("drop", number)``: nobody needs the object that this call returned.

Each call gets one reply, ``(number, kind, value)``. The kind is ``value``, ``object``, ``error`` or ``mistake``.
"""

import asyncio
import importlib
import inspect
import marshal
import os
import sys
import threading
from functools import partial
from multiprocessing.connection import Connection
from typing import Any, Final

MARSHAL_VERSION: Final = 4  # the newest that both Pythons know


class Host:
    """The objects of the library that the parent holds, and the calls that are running."""

    def __init__(self, parent: Connection) -> None:
        self._parent = parent
        # The package's wrapper around this module drops the commit_ts, and accepts no timeout.
        self._objects: dict[int | None, Any] = {
            None: importlib.import_module("tikv_client.tikv_client").TransactionClient
        }
        self._running: dict[int, asyncio.Future[Any]] = {}

    def listen(self, loop: asyncio.AbstractEventLoop) -> None:
        """Pass each request to the loop, and end the process after the last one."""
        try:
            while True:
                loop.call_soon_threadsafe(self._obey, *marshal.loads(self._parent.recv_bytes()))  # noqa: S302
        except (EOFError, OSError):
            os._exit(0)  # a thread of the library can crash an orderly exit

    def _obey(self, order: str, number: int, *call: Any) -> None:
        if order == "call":
            self._call(number, *call)
        elif order == "drop":
            del self._objects[number]
        elif running := self._running.get(number):
            running.cancel()

    def _call(self, number: int, target: int | None, method: str, arguments: tuple[Any, ...]) -> None:
        try:
            result = getattr(self._objects[target], method)(*arguments)
        except Exception as error:  # noqa: BLE001 (the library refuses an argument before it sends anything)
            self._reply(number, "mistake", str(error))
            return
        if inspect.isawaitable(result):
            self._running[number] = asyncio.ensure_future(result)
            self._running[number].add_done_callback(partial(self._finish, number))
        else:
            self._return(number, result)

    def _finish(self, number: int, call: asyncio.Future[Any]) -> None:
        del self._running[number]
        if call.cancelled():
            self._reply(number, "error", "cancelled")
        elif error := call.exception():
            self._reply(number, "error", str(error))
        else:
            self._return(number, call.result())

    def _return(self, number: int, result: object) -> None:
        if isinstance(result, int | bytes | list | dict | tuple | None):
            self._reply(number, "value", result)
        else:
            self._objects[number] = result
            self._reply(number, "object", None)

    def _reply(self, *reply: Any) -> None:
        self._parent.send_bytes(marshal.dumps(reply, MARSHAL_VERSION))


if __name__ == "__main__":
    event_loop = asyncio.new_event_loop()
    threading.Thread(target=Host(Connection(sys.stdin.fileno())).listen, args=(event_loop,)).start()
    event_loop.run_forever()
