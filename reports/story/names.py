"""Short names for the keys, stores, timestamps and senders that the evidence has as bytes and numbers."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np

from quorumquake.harness.core.op import label_of
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.harness.records.table.keys import table_key_name
from quorumquake.reports.story.model import StoryTxn

_EVIDENCE: Final = re.compile(r"/payments/[^/]+/0*(\d+)/(\d+)$")
_KEY_FORMS: Final = (
    ("cold key", re.compile(r"/cold-keys/.*/key/0*(\d+)$")),
    ("account", re.compile(r"/bank/[^/]+/0*(\d+)(?:/\d+/)?$")),
    ("account", re.compile(r"/payments/[^/]+/0*(\d+)$")),
    ("key", re.compile(r'/\d/"(.*)"$')),
    ("key", re.compile(r"/0*([^/]+)$")),
)


def stored_key_name(key: bytes) -> str:
    """Return what the history calls a key of a store: ``account 7``."""
    if name := table_key_name(key):
        return name
    text = key.decode(errors="backslashreplace")
    if entry := _EVIDENCE.search(text):
        return f"the entry of T{printable(entry[2], 30)} at account {printable(entry[1], 30)}"
    for noun, form in _KEY_FORMS:
        if match := form.search(text):
            return f"{noun} {printable(match[1], 60)}"
    return f"key {printable(text, 60)}"


class Names:
    """Names things after the transactions of a story. ``nodes`` has the name of the server at each address."""

    def __init__(self, history: History, transactions: Sequence[StoryTxn], nodes: Mapping[str, str]) -> None:
        self._history = history
        self._nodes = nodes
        # A read may use the timestamp of a writer. The writer comes later in the list, and so keeps the name.
        self._labels = {txn.start_ts: txn.label for txn in transactions if txn.start_ts}
        self._timestamps = {ts + 1: f"{label}.start+1" for ts, label in self._labels.items()}
        self._timestamps |= {ts: f"{label}.start" for ts, label in self._labels.items()}
        self._timestamps |= {txn.commit_ts: f"{txn.label}.commit" for txn in transactions if txn.commit_ts}

    def store(self, request: TracedRequest) -> str:
        """Return the name of the store that got a request, or else its address."""
        return self._nodes.get(request.store, request.store)

    def timestamp(self, ts: int) -> str:
        """Return ``T7.start``, ``T7.commit``, or the number."""
        return self._timestamps.get(ts, str(ts))

    def knows(self, start_ts: int) -> bool:
        """Whether a transaction of the story has this start_ts."""
        return start_ts in self._labels

    def owner(self, start_ts: int) -> str:
        """Return the name of the transaction that has this start_ts."""
        return self._labels.get(start_ts, f"transaction {start_ts}")

    def sender(self, request: TracedRequest) -> str:
        """Return the label of the operation that sent a request, even if that operation is not in the story."""
        history = self._history
        if request.process >= 0 and request.began is not None:
            is_own = (history.process == request.process) & (history.type == INVOKE_CODE)
            if len(before := np.flatnonzero(is_own & (history.time <= request.began))):
                position = int(before[-1])
                return label_of(history.op(position), history.number(position))
        return self._labels.get(request.start_ts, f"the harness ({request.job})" if request.job else "a client")
