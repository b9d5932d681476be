"""A small driver: optimistic transactions by the Python package tikv-client. See 'Write a driver' in the manual.

It needs Python 3.11 with tikv-client and msgspec: ``quorumquake test-driver --driver "python3.11 examples/driver.py"``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from importlib import import_module, metadata
from typing import Any

from msgspec import msgpack

Message = dict[str, Any]

library = import_module("tikv_client.tikv_client")  # the wrapper around this module drops the commit_ts
RPC_TIMEOUT_S = 2.0
HELLO = {
    "version": 1,
    "library": "tikv-client",
    "library_version": metadata.version("tikv-client"),
    "can": ["optimistic", "two-phase", "insert", "scan", "no-start-ts"],  # report start_ts if your library reveals it
}
ERRORS = {  # the library's errors are only texts
    "undetermined": "undetermined",
    "conflict: Some": "write-conflict",
    "already_exist: Some": "key-exists",
    "Duplicate key insertion": "key-exists",
    "Failed to resolve lock": "lock-timeout",
    "gRPC": "unavailable",
    "failed to respond": "unavailable",
}


class Transaction:
    """A transaction of the library, which carries out one request at a time."""

    def __init__(self) -> None:
        self.turn = asyncio.Lock()  # it serves in the order of arrival
        self.inner: Any = None
        self.failure: Exception = TimeoutError()  # of `begin`, if there is no `inner`

    async def begin(self, driver: Driver) -> None:
        """Begin the transaction, or keep the error for the next request."""
        try:
            self.inner = await (await driver.connect()).begin(False)
        except Exception as error:  # noqa: BLE001 (the library has no classes of errors)
            self.failure = error

    async def carry_out(self, request: Message) -> Message:
        """Apply the writes of a request, and then its operation."""
        if request["op"] == "rollback":
            await self.roll_back()
            return {}
        if self.inner is None:
            raise self.failure
        for write in request.get("writes", []):
            if write["op"] == "delete":
                await self.inner.delete(write["key"])
            else:
                await getattr(self.inner, write["op"])(write["key"], write["value"])

        keys = request.get("keys", [])
        match request["op"]:
            case "get":
                return {"values": [await self.inner.get(key) for key in keys]}
            case "batch-get":
                found = dict(await self.inner.batch_get(keys))
                return {"values": [found.get(key) for key in keys]}
            case "scan":
                start, end = request.get("start", b""), request.get("end") or None
                pairs = await self.inner.scan(start, end, request.get("limit", 0), True, False)
                return {"keys": [key for key, _ in pairs], "values": [value for _, value in pairs]}
            case "commit":
                return {"commit_ts": await self.inner.commit() or 0}
            case _:
                return {"error": "refused", "message": "unknown operation"}

    async def roll_back(self) -> None:
        """Release the locks. If that fails, they expire."""
        if self.inner is not None:
            with contextlib.suppress(Exception):
                await self.inner.rollback()


class Driver:
    """The open transactions, and one connection for all clients."""

    def __init__(self) -> None:
        self.pd: list[str] = []
        self.connecting = asyncio.Lock()
        self.connection: Any = None
        self.transactions: dict[int, Transaction] = {}

    async def connect(self) -> Any:
        """Return the connection. After a failure, the next request tries again."""
        async with self.connecting:
            if self.connection is None:
                self.connection = await library.TransactionClient.connect(self.pd, RPC_TIMEOUT_S)
        return self.connection

    async def serve(self, request: Message) -> None:
        """Carry out a request within its time limit, and send the reply."""
        try:
            async with asyncio.timeout(request.get("timeout_ms", 0) / 1000):
                reply = await (self.in_transaction(request) if request.get("txn") else self.on_its_own(request))
        except TimeoutError:
            reply = {"error": "undetermined" if request["op"] == "commit" else "unavailable", "message": "timed out"}
        except Exception as error:  # noqa: BLE001 (the library has no classes of errors)
            reply = {"error": word_for(error), "message": str(error)}
        if request.get("id"):
            body = msgpack.encode([{"id": request["id"], **reply}])
            sys.stdout.buffer.write(len(body).to_bytes(4, "big") + body)
            sys.stdout.buffer.flush()

    async def on_its_own(self, request: Message) -> Message:
        """Carry out a request that belongs to no transaction."""
        match request["op"]:
            case "hello":
                self.pd = request.get("pd", [])
                return HELLO
            case "timestamp":
                return {"ts": await (await self.connect()).current_timestamp()}
            case "close":
                return {}
            case _:
                return {"error": "refused", "message": "unknown operation"}

    async def in_transaction(self, request: Message) -> Message:
        """Carry out a request after the earlier ones of its transaction."""
        op = request["op"]
        txn = self.transactions.setdefault(request["txn"], Transaction())
        if op in ("commit", "rollback"):
            del self.transactions[request["txn"]]
        async with txn.turn:
            if op == "begin":
                await txn.begin(self)
                return {}
            try:
                return await txn.carry_out(request)
            except Exception as error:
                if op == "commit" and word_for(error) in ("write-conflict", "key-exists", "lock-timeout"):
                    await txn.roll_back()
                raise


def word_for(error: Exception) -> str:
    """Return the protocol's word for an error of the library."""
    return next((word for text, word in ERRORS.items() if text in str(error)), "aborted")


def read_frame() -> list[Message] | None:
    """Wait for the next frame; return its requests, or None at the end of the input."""
    length = sys.stdin.buffer.read(4)
    return msgpack.decode(sys.stdin.buffer.read(int.from_bytes(length, "big"))) if length else None


async def main() -> None:
    """Start a task for each request, until the input ends."""
    driver = Driver()
    async with asyncio.TaskGroup() as tasks:
        while (requests := await asyncio.to_thread(read_frame)) is not None:
            for request in requests:
                tasks.create_task(driver.serve(request))
        os._exit(0)  # the library's threads can crash an orderly exit of Python


if __name__ == "__main__":
    asyncio.run(main())
