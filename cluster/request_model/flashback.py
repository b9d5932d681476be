"""Flashback, which writes the values of an old version again."""

from quorumquake.cluster.request_model.decisions import Decisions
from quorumquake.cluster.request_model.records import Lock, ModelPanic, Write
from quorumquake.harness.records.fuzz.requests import Message


class Flashback(Decisions):
    """Answers both phases. Between them, the first key to restore is locked, which holds the resolved timestamp.

    Attributes:
        in_flashback: the regions that are between the phases.
    """

    def __init__(self) -> None:
        super().__init__()
        self.in_flashback: set[tuple[str, str]] = set()

    def prepare_flashback_to_version(self, request: Message) -> Message:
        """Answer ``KvPrepareFlashbackToVersion``."""
        self.in_flashback.add(self.region)
        start_ts = request["start_ts"]
        for key in self.keys_between(request.get("start_key", ""), request.get("end_key", "")):
            for lock in self.rows[key].locks:
                if lock.start_ts != start_ts:
                    self.roll_back_lock(key, lock)
        for key in self.keys_to_restore(request)[:1]:
            kind, value = self.restored(key, request.get("version", 0))
            self.put_lock(key, Lock(kind, start_ts, key, value=value, txn_size=1))
        return {}

    def flashback_to_version(self, request: Message) -> Message:
        """Answer ``KvFlashbackToVersion``."""
        if self.region not in self.in_flashback:
            return {"region_error": {"flashback_not_prepared": {}}}
        start_ts, commit_ts = request["start_ts"], request["commit_ts"]
        for key in self.keys_to_restore(request):
            row = self.rows[key]
            if row.writes[0].commit_ts > commit_ts:
                raise ModelPanic(f"{key} has a record after the flashback's commit at {commit_ts}")
            if row.lock_of(start_ts):
                self.commit_key(key, start_ts, commit_ts)
            elif row.writes[0].commit_ts < commit_ts:
                kind, value = self.restored(key, request.get("version", 0))
                self.put_write(key, Write(kind, start_ts, commit_ts, value, one_phase=True))
        self.in_flashback.remove(self.region)
        return {}

    def keys_to_restore(self, request: Message) -> list[str]:
        """Return the keys that have a record of any kind after the version."""
        keys = self.keys_between(request.get("start_key", ""), request.get("end_key", ""))
        version = request.get("version", 0)
        return [key for key in keys if any(write.commit_ts > version for write in self.rows[key].writes)]

    def restored(self, key: str, version: int) -> tuple[str, str]:
        """Return the kind and value of the record that restores a key."""
        old = self.row(key).visible(version)
        return ("Put", old.value) if old else ("Del", "")
