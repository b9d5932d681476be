"""The raw calls. Their keys lie in a region of their own, which no event changes."""

from typing import NamedTuple

from quorumquake.cluster.request_model.records import Records, message
from quorumquake.harness.records.fuzz.requests import END, Message


class RawEntry(NamedTuple):
    """A value and its time to live in seconds, or 0 if it never expires."""

    value: str
    ttl: int = 0


class Raw(Records):
    """Serves the raw calls. A time to live of one second ends at the next pause, and a longer one never does."""

    def __init__(self) -> None:
        super().__init__()
        self.raw: dict[str, RawEntry] = {}

    def expire(self) -> None:
        """Remove the keys that do not outlive a pause."""
        self.raw = {key: entry for key, entry in self.raw.items() if entry.ttl != 1}

    def raw_keys(self, start: str, end: str) -> list[str]:
        """Return the keys in a range, in order."""
        return sorted(key for key in self.raw if start <= key < (end or END))

    def raw_get(self, request: Message) -> Message:
        """Answer ``RawGet``."""
        entry = self.raw.get(request["key"])
        return message(value=entry.value) if entry else {"not_found": True}

    def raw_get_key_ttl(self, request: Message) -> Message:
        """Answer ``RawGetKeyTTL``."""
        entry = self.raw.get(request["key"])
        return message(ttl=entry.ttl) if entry else {"not_found": True}

    def raw_batch_get(self, request: Message) -> Message:
        """Answer ``RawBatchGet``."""
        keys = (key for key in request.get("keys", ()) if key in self.raw)
        return message(pairs=[message(key=key, value=self.raw[key].value) for key in keys])

    def raw_put(self, request: Message) -> Message:
        """Answer ``RawPut``."""
        self.raw[request["key"]] = RawEntry(request.get("value", ""), request.get("ttl", 0))
        return {}

    def raw_batch_put(self, request: Message) -> Message:
        """Answer ``RawBatchPut``. A single entry of ``ttls`` applies to all pairs."""
        pairs, ttls = request.get("pairs", ()), request.get("ttls") or [0]
        if len(ttls) not in {1, len(pairs)}:
            return {"error": "the numbers of pairs and ttls differ"}
        for index, pair in enumerate(pairs):
            self.raw_put({**pair, "ttl": ttls[index % len(ttls)]})
        return {}

    def raw_compare_and_swap(self, request: Message) -> Message:
        """Answer ``RawCompareAndSwap``."""
        entry = self.raw.get(request["key"])
        previous = entry.value if entry else None
        succeed = previous == (None if request.get("previous_not_exist") else request.get("previous_value", ""))
        if succeed:
            self.raw_put(request)
        return message(succeed=succeed, previous_not_exist=not entry, previous_value=previous)

    def raw_delete(self, request: Message) -> Message:
        """Answer ``RawDelete``."""
        return self.raw_batch_delete({"keys": [request["key"]]})

    def raw_batch_delete(self, request: Message) -> Message:
        """Answer ``RawBatchDelete``."""
        for key in request.get("keys", ()):
            self.raw.pop(key, None)
        return {}

    def raw_delete_range(self, request: Message) -> Message:
        """Answer ``RawDeleteRange``."""
        return self.raw_batch_delete({"keys": self.raw_keys(request.get("start_key", ""), request.get("end_key", ""))})

    def raw_scan(self, request: Message) -> Message:
        """Answer ``RawScan``."""
        start, end = request.get("start_key", ""), request.get("end_key", "")
        return message(kvs=self._scanned(start, end, request.get("limit", 0), request))

    def raw_batch_scan(self, request: Message) -> Message:
        """Answer ``RawBatchScan``. A range without an end stops where the next one starts."""
        ranges, pairs = request.get("ranges", []), []
        for span, following in zip(ranges, [*ranges[1:], {}], strict=False):
            end = span.get("end_key") or following.get("start_key", "")
            pairs += self._scanned(span.get("start_key", ""), end, request.get("each_limit", 0), request)
        return message(kvs=pairs)

    def _scanned(self, start: str, end: str, limit: int, request: Message) -> list[Message]:
        keys = self.raw_keys(end, start)[::-1] if request.get("reverse") else self.raw_keys(start, end)
        return [message(key=key, value=not request.get("key_only") and self.raw[key].value) for key in keys[:limit]]

    def raw_checksum(self, request: Message) -> Message:
        """Answer ``RawChecksum`` with only the number of keys."""
        ranges = ((span.get("start_key", ""), span.get("end_key", "")) for span in request.get("ranges", ()))
        return message(total_kvs=sum(len(self.raw_keys(start, end)) for start, end in ranges))
