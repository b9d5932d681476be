"""``Subscription`` of ``cluster.api.feed`` by client-go. ``cluster/go/feed`` is the other side."""

from typing import Any, Final, cast

import msgspec

from quorumquake.cluster.api.feed import FalseStart, FeedMessage
from quorumquake.cluster.tikv.clients.client_go.protocol import GoReply, GoRequest
from quorumquake.cluster.tikv.clients.driver.protocol import Request
from quorumquake.cluster.tikv.clients.driver.store import DriverStore

_decode: Final = msgspec.msgpack.Decoder(FeedMessage).decode


class GoSubscription:
    """The events of one region. ``GoStore.subscribe`` makes and opens it."""

    def __init__(self, client: DriverStore, number: int) -> None:
        self._client = client
        self._process = client.process()
        self._number = number
        self.end = b""
        self.region = 0
        self.store = ""

    async def open(self, start: bytes, end: bytes, checkpoint: int, first: FalseStart | None) -> None:
        """Ask PD for the region and its leader, and start to connect. ``receive`` reports a failure of the store."""
        fields = {"false_start": first.ending, "false_start_us": first.after_us} if first else {}
        reply = await self._call("subscribe", ts=checkpoint, start=start, end=end, **fields)
        self.end = reply.end
        self.region = reply.region
        self.store = reply.address

    async def receive(self) -> list[FeedMessage]:
        """Return the next messages, or none after a second of silence."""
        return [_decode(each) for each in (await self._call("receive")).records]

    def close(self) -> None:
        """Close the connection, so that TiKV forgets the subscription. A second call has no effect."""
        if not self._process.has_ended:
            request = self._request("unsubscribe")
            request.id = 0
            self._process.send(request)

    def _request(self, op: str, **fields: Any) -> Request:
        return self._client.request(op, kind=GoRequest, subscription=self._number, **fields)

    async def _call(self, op: str, **fields: Any) -> GoReply:
        try:
            return cast("GoReply", await self._client.call(self._process, self._request(op, **fields)))
        except BaseException:  # including a cancellation
            self.close()  # the lost reply may have had messages, so no later message may follow
            raise
