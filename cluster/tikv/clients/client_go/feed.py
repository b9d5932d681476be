"""``Subscription`` of ``cluster.api.feed`` by client-go. ``program/feed.go`` is the other side."""

from __future__ import annotations

from typing import Any, Final, Protocol

import msgspec

from quorumquake.cluster.api.feed import FeedMessage
from quorumquake.cluster.tikv.clients.client_go import process
from quorumquake.cluster.tikv.clients.client_go.process import GoProcess, GoReply, GoRequest

_decode: Final = msgspec.msgpack.Decoder(FeedMessage).decode


class _Client(Protocol):
    """What a subscription needs of a ``GoStore``."""

    def process(self) -> GoProcess: ...

    def request(self, operation: int, txn: int, **fields: Any) -> GoRequest: ...

    async def call(self, go: GoProcess, request: GoRequest) -> GoReply: ...


class GoSubscription:
    """The events of one region. ``GoStore.subscribe`` makes and opens it."""

    def __init__(self, client: _Client, number: int) -> None:
        self._client = client
        self._process = client.process()
        self._number = number
        self.end = b""
        self.region = 0
        self.store = ""

    async def open(self, start: bytes, end: bytes, checkpoint: int) -> None:
        """Ask PD for the region and its leader, and start to connect. ``receive`` reports a failure of the store."""
        reply = await self._call(process.SUBSCRIBE, ts=checkpoint, keys=[start, end])
        self.end, address = (value or b"" for value in reply.values)
        self.region = reply.commit_ts
        self.store = address.decode()

    async def receive(self) -> list[FeedMessage]:
        """Return the next messages, or none after a second of silence."""
        return [_decode(each or b"") for each in (await self._call(process.RECEIVE)).values]

    def close(self) -> None:
        """Close the connection, so that TiKV forgets the subscription. A second call has no effect."""
        if not self._process.has_ended:
            request = self._client.request(process.UNSUBSCRIBE, self._number)
            request.id = 0
            self._process.send(request)

    async def _call(self, operation: int, **fields: Any) -> GoReply:
        try:
            return await self._client.call(self._process, self._client.request(operation, self._number, **fields))
        except BaseException:  # including a cancellation
            self.close()  # the lost reply may have had messages, so no later message may follow
            raise
