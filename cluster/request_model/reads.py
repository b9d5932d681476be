"""The transactional calls that only read."""

from msgspec.structs import replace

from quorumquake.cluster.request_model.records import (
    CHANGES,
    PROTECTED,
    Lock,
    ModelPanic,
    Records,
    Refused,
    Row,
    Write,
    conflict,
    message,
    op_field,
)
from quorumquake.harness.records.fuzz.requests import HIGHEST, LONG, Message


class Reads(Records):
    """Reads values, locks and records."""

    def get(self, request: Message) -> Message:
        """Answer ``KvGet``."""
        self.raise_max_ts(request.get("version", 0))
        found = self.read(request["key"], request)
        return {"not_found": True} if found is None else found

    def batch_get(self, request: Message) -> Message:
        """Answer ``KvBatchGet``."""
        self.raise_max_ts(request.get("version", 0))
        pairs = (self._pair(key, request) for key in request.get("keys", ()))
        return message(pairs=[pair for pair in pairs if pair])

    def scan(self, request: Message) -> Message:
        """Answer ``KvScan``. A locked key counts towards the limit, and any other error fails the whole scan."""
        self.raise_max_ts(request.get("version", 0))
        start, end = request.get("start_key", ""), request.get("end_key", "")
        keys = self.keys_between(end, start)[::-1] if request.get("reverse") else self.keys_between(start, end)
        pairs: list[Message] = []
        for key in keys:
            if len(pairs) == request.get("limit", 0):
                break
            pair = self._pair(key, request)
            if "conflict" in pair.get("error", ()):
                return {"pairs": [pair], "error": self._pair(key, request)["error"]}
            if request.get("key_only"):
                pair.pop("value", None)
            if pair:
                pairs.append(pair)
        return message(pairs=pairs)

    def _pair(self, key: str, request: Message) -> Message:
        try:
            found = self.read(key, request)
        except Refused as refused:
            return {"error": refused.error}
        return {} if found is None else {"key": key, **found}

    def read(self, key: str, request: Message) -> Message | None:
        """Return the ``value`` of a key, and its ``commit_ts`` on request, or None if the key does not exist."""
        row, ts, context = self.row(key), request.get("version", 0), request.get("context", {})
        level, lock = context.get("isolation_level", "SI"), row.exclusive
        if lock and lock.kind in CHANGES and level != "RC" and lock.start_ts not in context.get("resolved_locks", ()):
            blocked = level == "RCCheckTS" or self.blocks(key, lock, ts)
            if blocked and lock.start_ts in context.get("committed_locks", ()) and not request.get("need_commit_ts"):
                return message(value=lock.value) if lock.kind == "Put" else None
            if level == "RCCheckTS":
                raise conflict(key, ts, lock.primary, Write(lock.kind, lock.start_ts, 0), "RcCheckTs")
            if blocked:
                raise Refused(locked=lock.info(key))
        if level == "RCCheckTS" and row.writes and row.writes[0].commit_ts > ts:
            raise conflict(key, ts, "", replace(row.writes[0], start_ts=0), "RcCheckTs")
        write = row.visible(ts)
        return write and message(value=write.value, commit_ts=request.get("need_commit_ts") and write.commit_ts)

    def blocks(self, key: str, lock: Lock, ts: int) -> bool:
        """Return whether the lock of a put or delete stops a snapshot read at ``ts``."""
        if ts == HIGHEST and key == lock.primary and not lock.async_commit:
            return False  # the transaction is not committed while its primary is locked
        return lock.start_ts <= ts and lock.min_commit_ts <= ts

    def buffer_batch_get(self, request: Message) -> Message:
        """Answer ``KvBufferBatchGet``. A flushed delete has an empty value."""
        version = request.get("version", 0)
        self.raise_max_ts(version)
        pairs = []
        for key in request.get("keys", ()):
            lock = self.row(key).exclusive
            if lock and lock.start_ts == version:
                if lock.kind not in CHANGES:
                    raise ModelPanic(f"a pipelined transaction reads its own lock of the kind {lock.kind}")
                pairs.append(message(key=key, value=lock.value))
        return message(pairs=pairs)

    def scan_lock(self, request: Message) -> Message:
        """Answer ``KvScanLock``. Each holder of a shared lock counts towards the limit."""
        newest = request.get("max_version", 0)
        self.raise_max_ts(newest)
        left = request.get("limit") or HIGHEST
        infos = []
        for key in self.keys_between(request.get("start_key", ""), request.get("end_key", "")):
            row = self.rows[key]
            locks = sorted((lock for lock in row.locks if lock.start_ts <= newest), key=lambda lock: lock.start_ts)
            if locks := locks[:left]:
                infos.append(replace(row, locks=tuple(locks)).lock_info(key))
                left -= len(locks)
        return message(locks=infos)

    def mvcc_get_by_key(self, request: Message) -> Message:
        """Answer ``MvccGetByKey``."""
        return {"info": _mvcc_info(self.row(request["key"]))}

    def mvcc_get_by_start_ts(self, request: Message) -> Message:
        """Answer ``MvccGetByStartTs`` with the first record of the transaction, and the older ones of its key."""
        for key in self.keys_between():
            row = self.rows[key]
            for place, write in enumerate(row.writes):
                if write.start_ts == request.get("start_ts"):
                    return {"key": key, "info": _mvcc_info(row, place)}
        return {"info": {}}


def short(value: str) -> str:
    """Return the value if TiKV stores it inside its lock or record, and nothing otherwise."""
    return "" if value.endswith(LONG) else value


def _mvcc_info(row: Row, skipped: int = 0) -> Message:
    locks = [
        message(type=op_field(lock.kind), start_ts=lock.start_ts, primary=lock.primary, short_value=short(lock.value))
        for lock in row.locks
    ]
    writes = [
        message(
            type=op_field(write.kind),
            start_ts=write.start_ts,
            commit_ts=write.commit_ts,
            short_value=PROTECTED if write.protected else short(write.value),
            has_overlapped_rollback=write.overlapped,
        )
        for write in row.writes[skipped:]
    ]
    long = {item.start_ts: item.value for item in (*row.locks, *row.writes) if item.value.endswith(LONG)}
    values = [{"start_ts": start_ts, "value": long[start_ts]} for start_ts in sorted(long, reverse=True)]
    return message(lock=locks and locks[0], writes=writes, values=values)
