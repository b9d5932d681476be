"""The whole model: it passes each call to its method, and plays the events of the store."""

import functools
import re
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.request_model.feed import Feed
from quorumquake.cluster.request_model.flashback import Flashback
from quorumquake.cluster.request_model.locks import Locks
from quorumquake.cluster.request_model.prewrite import Prewrites
from quorumquake.cluster.request_model.raw import Raw
from quorumquake.cluster.request_model.reads import Reads
from quorumquake.cluster.request_model.records import PESSIMISTIC, ModelPanic, Refused, Row, Write
from quorumquake.harness.records.fuzz.requests import END, FIRST, Ask, Message, after_pause

__all__ = ["ModelPanic", "ModelStore"]

_RENAMED: Final = frozendict({"set": "configure", "safe-point": "set_safe_point"})  # see ``_method_of``
_WITH_ERROR_LIST: Final = {"KvPrewrite", "KvFlush", "KvPessimisticLock", "queue", "wake"}
_IN_MEMORY_LOCKS: Final = ("pessimistic-txn.pipelined", "pessimistic-txn.in-memory")


@functools.cache
def _method_of(call: str) -> str:
    """Return the name of the method that answers a call: ``batch_get`` for ``KvBatchGet``."""
    words = re.findall(r"[A-Z]?[a-z]+|[A-Z]+", re.sub("^K[vV]", "", call))
    return _RENAMED.get(call) or "_".join(words).lower()


class ModelStore(Reads, Locks, Prewrites, Flashback, Feed, Raw):
    """One store, which serves one program."""

    def __init__(self) -> None:
        super().__init__()
        self.border = END
        self.safe_point = 0
        self.settings: Message = {}

    def answer(self, ask: Ask) -> Message:
        """Return TiKV's answer to a request, or raise ``ModelPanic``. A refused request changes no row."""
        call = ask.call
        self.region = (FIRST, self.border) if ask.at < self.border else (self.border, END)
        if self.region in self.in_flashback and call.startswith(("Kv", "KV", "queue")) and "Flashback" not in call:
            return {"region_error": {"flashback_in_progress": {}}}
        self.before = dict(self.rows)
        try:
            answer = getattr(self, _method_of(call))(ask.request)
        except Refused as refused:
            self.undo()
            return {"errors": [refused.error]} if call in _WITH_ERROR_LIST else {"error": refused.error}
        if self.subscriptions:
            self.publish()
        self.serve_waiters()
        return answer

    def begin(self, _: Message) -> Message:
        """Answer ``begin``."""
        return {}

    def pause(self, request: Message) -> Message:
        """Answer ``pause``."""
        self.pd_ts = after_pause(request.get("clock", 0)) - 1
        self.expire()
        return {}

    def resume(self, _: Message) -> Message:
        """Answer ``resume``."""
        self.raise_max_ts(self.pd_ts + 1)
        return {}

    def configure(self, request: Message) -> Message:
        """Answer ``set``."""
        self.settings.update(request)
        return {}

    def split(self, request: Message) -> Message:
        """Answer ``split``."""
        self.border = request["key"]
        self.end_feeds("epoch_not_match")
        return {}

    def merge(self, _: Message) -> Message:
        """Answer ``merge``."""
        self.border = END
        self.end_feeds("epoch_not_match")
        return {}

    def change_leader(self, _: Message) -> Message:
        """Answer ``change-leader``. The cache of committed transactions stays, although TiKV's would not move."""
        self.end_feeds("not_leader")
        return {}

    def restart(self, _: Message) -> Message:
        """Answer ``restart``. The store loses its cache, and the pessimistic locks if it keeps them in memory."""
        self.committed.clear()
        self.end_feeds("disconnected")
        if all(self.settings.get(name) not in {False, "false"} for name in _IN_MEMORY_LOCKS):
            for key, row in self.before.items():
                if row.exclusive and row.exclusive.kind == PESSIMISTIC:
                    self.unlock(key, row.exclusive.start_ts)
        return {}

    def set_safe_point(self, request: Message) -> Message:
        """Answer ``safe-point``."""
        self.safe_point = max(self.safe_point, request.get("safe_point", 0))
        return {}

    def compact(self, _: Message) -> Message:
        """Answer ``compact``."""
        self.rows = {key: replace(row, writes=self.surviving_writes(row)) for key, row in self.rows.items()}
        return {}

    def surviving_writes(self, row: Row) -> tuple[Write, ...]:
        """Return the records after the safe point, and the put that a read at the safe point sees."""
        visible = row.visible(self.safe_point)
        return tuple(write for write in row.writes if write.commit_ts > self.safe_point or write is visible)
