"""The building blocks of a driver's tests: send requests, check the replies, and make separate keys for each test."""

import itertools
from collections.abc import Awaitable, Callable, Collection
from typing import Any, Final, NamedTuple

from quorumquake.cluster.tikv.clients.driver.protocol import (
    CALL_TIMEOUT_S,
    HELLO_TIMEOUT_S,
    MANDATORY,
    NO_START_TS,
    VERSION,
)
from quorumquake.harness.test_driver.link import DriverLink
from quorumquake.harness.test_driver.messages import ContractError, Message, RequestFailedError

TIMEOUT_MS: Final = int(CALL_TIMEOUT_S * 1000)
_HELLO_TIMEOUT_MS: Final = int(HELLO_TIMEOUT_S * 1000)
_SUCCEEDS: Final = "This request succeeds on a healthy cluster."
_HAS_START_TS: Final = (
    "Each reply to a read, `lock` or `commit` of a transaction has its `start_ts`, also with an error."
)


class ContractTest(NamedTuple):
    """One test of a driver.

    Attributes:
        name: its name for the user.
        run: raises a ContractError if the driver fails it.
        needs: the capabilities in ``can`` that the test uses.
        is_basic: whether the later tests would only repeat its failure.
    """

    name: str
    run: Callable[[Dialogue], Awaitable[None]]
    needs: tuple[str, ...] = ()
    is_basic: bool = False


def put(key: bytes, value: bytes, op: str = "put") -> Message:
    """Return a write with a value, for the field ``writes``."""
    return {"op": op, "key": key, "value": value}


def delete(key: bytes) -> Message:
    """Return a deletion, for the field ``writes``."""
    return {"op": "delete", "key": key}


class Dialogue:
    """The requests to one process of a driver.

    Attributes:
        link: the pipes to the driver.
        prefix: begins all keys of the current test.
        client: the client of the next requests.
        greeting: the reply to ``hello``.
    """

    def __init__(self, link: DriverLink) -> None:
        self.link = link
        self.prefix = b""
        self.numbers = itertools.count(1)
        self.client = next(self.numbers)
        self.greeting: Message = {}
        self._start_ts: dict[int, int] = {}  # by transaction
        self._latest: tuple[Message, Message] = ({}, {})  # a request and its reply

    def keys(self, letters: str) -> list[bytes]:
        """Return a key of this test for each letter."""
        return [self.prefix + letter.encode() for letter in letters]

    def request(self, op: str, **fields: Any) -> Message:
        """Return a request without sending it. Empty fields are left out, so ``id=0`` asks for no reply."""
        whole = {"op": op, "id": next(self.numbers), "client": self.client, "timeout_ms": TIMEOUT_MS, **fields}
        return {name: value for name, value in whole.items() if value}

    def post(self, op: str, **fields: Any) -> Message:
        """Send a request, and return it."""
        request = self.request(op, **fields)
        self.link.send(request)
        return request

    async def outcome(self, request: Message) -> Message:
        """Wait for the reply to a request, which may be an error, and check its ``start_ts``."""
        reply = await self.link.reply_to(request)
        self._latest = (request, reply)
        if "txn" in request and request["op"] != "rollback" and NO_START_TS not in self.greeting["can"]:
            if known := self._start_ts.get(request["txn"]):
                self.expect(_HAS_START_TS, start_ts=known)
            self.require(reply.get("start_ts") or reply.get("error"), _HAS_START_TS)
            self._start_ts[request["txn"]] = reply.get("start_ts", 0)
        return reply

    async def success(self, request: Message, rule: str = _SUCCEEDS) -> Message:
        """Wait for the reply to a request that must succeed by this rule."""
        reply = await self.outcome(request)
        if reply.get("error"):
            raise RequestFailedError(rule, request, reply)
        return reply

    async def failure(self, request: Message, rule: str, errors: Collection[str]) -> None:
        """Wait for the reply to a request that must fail with one of these errors."""
        reply = await self.outcome(request)
        if reply.get("error") in {"unavailable", "undetermined"}.difference(errors):
            raise RequestFailedError(rule, request, reply)
        self.require(reply.get("error") in errors, rule)

    async def ask(self, op: str, **fields: Any) -> Message:
        """Send a request that must succeed, and return its reply."""
        return await self.success(self.post(op, **fields))

    def require(self, condition: object, rule: str) -> None:
        """Raise a ContractError about the latest reply unless the condition holds."""
        if not condition:
            raise ContractError(rule, *self._latest)

    def expect(self, rule: str, **fields: Any) -> None:
        """Raise a ContractError unless the latest reply has these fields. An absent field equals an empty field."""
        request, reply = self._latest
        if any((reply.get(name) or None) != (value or None) for name, value in fields.items()):
            raise ContractError(rule, request, reply, fields)

    async def greet(self, settings: Message) -> None:
        """Send ``hello`` with these fields, and keep its reply."""
        hello = self.post("hello", client=0, timeout_ms=_HELLO_TIMEOUT_MS, version=VERSION, **settings)
        reply = await self.outcome(hello)
        self.require(not reply.get("error"), "`hello` succeeds, also without a cluster.")
        self.expect(f"The reply to `hello` has `version: {VERSION}`.", version=VERSION)
        self.require(reply.get("library"), "The reply to `hello` names the `library`.")
        has_least = set(MANDATORY) <= set(reply.get("can", ()))
        self.require(has_least, "`can` lists at least `optimistic` and `two-phase`.")
        self.greeting = reply

    async def begin(self, **fields: Any) -> int:
        """Begin a transaction, wait until it has its start_ts, and return its number."""
        txn = next(self.numbers)
        self.post("begin", id=0, txn=txn, **fields)
        await self.success(self.post("get", txn=txn), "After `begin`, a `get` without `keys` only reports `start_ts`.")
        return txn

    async def timestamp(self) -> int:
        """Return a new timestamp."""
        return (await self.ask("timestamp")).get("ts", 0)

    async def commit(self, *writes: Message) -> Message:
        """Commit writes in a new transaction, and return the reply."""
        return await self.ask("commit", txn=await self.begin(), writes=list(writes))

    async def expect_stored(self, rule: str, stored: dict[bytes, bytes | None], op: str = "get") -> None:
        """Read keys in a new transaction, which must find these values."""
        txn = await self.begin()
        await self.ask(op, txn=txn, keys=list(stored))
        self.expect(rule, values=list(stored.values()))
        await self.ask("rollback", txn=txn)
