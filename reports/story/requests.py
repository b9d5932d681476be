"""Selects from the trace the requests of a story's transactions, and other clients' requests about their locks."""

import dataclasses
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.traced_request import READ_TYPES, TracedRequest
from quorumquake.reports.story.focus import Focus
from quorumquake.reports.story.model import StoryTxn
from quorumquake.reports.story.names import stored_key_name

_PROBE: Final = "find-safe-replica"  # the job of reads whose answers no operation uses
_READS: Final = (*READ_TYPES, "PessimisticLock", "RawGet")


def succeeded(request: TracedRequest) -> bool:
    """Whether the store answered without an error, even if a fault hid the answer."""
    return request.answer is not None and not request.answer.error


def ended(request: TracedRequest) -> int:
    """Return the time of the answer; without one, the time of sending."""
    return request.answer.time if request.answer else request.sent


class StoryRequests:
    """The requests of a story.

    Args:
        trace: the run's trace of requests.
        history: the history that has the operations of ``focus``.
        focus: the transactions and the name of the key.
        owners: the start_ts of further transactions that the anomaly names.
        known_keys: further candidates for the key of ``focus``, in case no request names that key.

    Attributes:
        all: in the order in which they were sent.
        key: the key of the story as bytes, if it is known.
        read: the request that gave the reader its version of the key.
        prewrite: the first prewrite of the key by the writer that succeeded.
        commit: the first request that succeeded in committing that write.
        writer_start_ts, writer_commit_ts: the writer's timestamps; 0 if they are not known.
    """

    def __init__(
        self, trace: RequestTrace, history: History, focus: Focus, owners: Iterable[int], known_keys: Sequence[bytes]
    ) -> None:
        own = {txn: _sent_by(txn, trace, history) if trace else [] for txn in focus.transactions}
        found = [request for requests in own.values() for request in requests]
        lockers = {*owners, *(request.start_ts for request in found if request.type in ("Prewrite", "PessimisticLock"))}
        found += [request for request in trace.of_transactions(lockers) if request.type not in READ_TYPES]
        unique = {(request.sent, request.start_ts, request.owner_ts): request for request in found}
        self.all = [unique[identity] for identity in sorted(unique)]
        keys = dict.fromkeys([*(key for request in self.all for key in request.keys), *known_keys])
        self.key = next((key for key in keys if stored_key_name(key) == focus.key), None)
        reads = [request for request in own[focus.reader] if request.job != _PROBE] if focus.reader else []
        # Each request of a scan begins where the one before ended, so the last one that covers the key has read it.
        self.read = next((read for read in reversed(reads) if self._has_read_key(read)), None)
        writes = [request for request in own[focus.writer] if self.key in request.keys] if focus.writer else []
        writes = [write for write in writes if write.start_ts == writes[-1].start_ts]  # its last attempt
        self.prewrite = next((write for write in writes if write.type == "Prewrite" and succeeded(write)), None)
        self.commit = next(filter(self._commits_write, self.all), None)
        writer = focus.writer
        self.writer_start_ts = self.writer_commit_ts = 0
        if writer:
            self.writer_start_ts, self.writer_commit_ts = writer.start_ts or 0, writer.commit_ts or 0
        if self.prewrite:
            self.writer_start_ts = self.prewrite.start_ts
        if self.commit and self.commit.commit_ts:
            self.writer_commit_ts = self.commit.commit_ts

    def on_key(self) -> list[TracedRequest]:
        """Return the requests that name the key, and the read; all requests if the story has no key."""
        return [request for request in self.all if self.key is None or self.key in request.keys or request == self.read]

    def of_type(self, type_: str, start_ts: int) -> list[TracedRequest]:
        """Return the requests of one type about the locks of one transaction, whoever sent them."""
        return [request for request in self.all if request.type == type_ and request.locks_of == start_ts]

    def _has_read_key(self, request: TracedRequest) -> bool:
        if self.key is None or request.type not in _READS or not request.answer or not request.touches(self.key):
            return False
        locked = [lock.key for lock in request.answer.locks]
        return succeeded(request) or (bool(locked and request.answer.found) and self.key not in locked)

    def _commits_write(self, request: TracedRequest) -> bool:
        if not self.prewrite or request.locks_of != self.prewrite.start_ts:
            return False
        is_one_phase = request.type == "Prewrite" and request.answer and request.answer.commit_ts
        return succeeded(request) and self.key in request.keys and bool(request.commit_ts or is_one_phase)


def with_traced_timestamps(focus: Focus, trace: RequestTrace, history: History) -> Focus:
    """Give the writer the start_ts of its last prewrite, if its client died before the history could record it."""
    old = focus.writer
    if old is None or old.start_ts:
        return focus
    timestamps = [request.start_ts for request in _sent_by(old, trace, history) if request.type == "Prewrite"]
    new = msgspec.structs.replace(old, start_ts=max(timestamps, default=None))
    return dataclasses.replace(
        focus, writer=new, transactions=[new if txn == old else txn for txn in focus.transactions]
    )


def _sent_by(txn: StoryTxn, trace: RequestTrace, history: History) -> list[TracedRequest]:
    position = history.position(txn.op)
    if position is None:
        return []
    if history.process[position] < 0:  # the harness's own work has no process
        return trace.of_transactions([txn.start_ts or 0])
    end = int(history.pair[position])
    return trace.of_operation(history.op(position), history.op(end) if end >= 0 else None)
