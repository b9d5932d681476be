"""Finds the faults of requests and of Raft messages that hit each operation.

A fault of a request is recorded with that request. The relay only counts Raft messages, so such a fault is matched by
region, store and time. That does not prove that the operation waited for one of these messages.
"""

import bisect
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import Final

import msgspec

from quorumquake.checkers.incidents.raft_scope import raft_scope
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.text import abridged, instant, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.request_notes import afterwards_in, fault_phrase, note_phrase, request_notes
from quorumquake.harness.history.request_trace import RequestTrace, timestamps_of
from quorumquake.harness.history.traced_request import READ_TYPES, Route, TracedRequest

_LISTED: Final = 12  # faults of one operation's requests
_TEXT: Final = 200  # characters
_LATEST_NS: Final = 60 * SECOND  # from the end of an operation to a request that we made late
_TIME: Final = itemgetter(0)

# A time within the operation, the position of the Raft fault or None for a fault of the request, and the words.
_Hit = tuple[int, int | None, str]


class Hits(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The faults that hit one operation.

    Attributes:
        requests: a phrase for each fault of its requests.
        raft: the position of each fault of Raft messages among all faults, with a request that met it.
    """

    requests: list[str]
    raft: list[tuple[int, str]]


class HitFinder:
    """Assigns faults to operations.

    Attributes:
        notes: sentences on why marks may be missing.
    """

    def __init__(
        self,
        faults: Sequence[InjectedFault],
        trace: RequestTrace | None,
        names: Mapping[str, str],
        span: tuple[int, int],
    ) -> None:
        """Search the trace for the operations within ``span``, in ns. ``names`` has the node at each address."""
        self._names = names
        self._afterwards = afterwards_in(faults)
        self._of_process: defaultdict[int | str, list[_Hit]] = defaultdict(list)
        self._of_timestamp: defaultdict[int, list[_Hit]] = defaultdict(list)  # the tap knows no processes
        self.notes: list[str] = []
        if trace:
            self._add_request_faults(trace, span)
            self._add_raft_faults(trace, faults, span)
            for hits in (*self._of_process.values(), *self._of_timestamp.values()):
                hits.sort(key=_TIME)
            self.notes = [printable(gap) for gap in trace.gaps()]
        elif any(map(raft_scope, faults)):
            self.notes = ["Without a trace of requests, faults of Raft messages are not marked on operations."]

    def of_operation(self, invocation: Op, completion: Op | None) -> Hits | None:
        """Return the faults that hit an operation; None if none is known."""
        traced = self._traced(invocation, completion)
        noted = request_notes(completion, self._afterwards) if completion else []
        if not traced and not noted:
            return None
        phrases: list[str] = []
        raft: dict[int, str] = {}
        for _, fault, words in traced:
            if fault is None:
                phrases.append(words)
            else:
                raft.setdefault(fault, words)
        if len(noted) > len(phrases):  # the trace lacks some; the history has them without store and region
            phrases = [note_phrase(*note) for note in noted]
        return Hits(
            [printable(phrase, _TEXT) for phrase in abridged(phrases, _LISTED, "and ")],
            [(fault, printable(words, _TEXT)) for fault, words in raft.items()],
        )

    def _traced(self, invocation: Op, completion: Op | None) -> list[_Hit]:
        """Return the hits of the requests that ``RequestTrace.of_operation`` would return."""
        begin, end = invocation.time, completion.time if completion else math.inf
        found = _between(self._of_process[invocation.process], begin, end)
        if self._of_timestamp and completion:
            for timestamp in sorted(self._of_timestamp.keys() & timestamps_of(completion)):
                found += _between(self._of_timestamp[timestamp], begin, end)
        return found

    def _add_request_faults(self, trace: RequestTrace, span: tuple[int, int]) -> None:
        for request in trace.faulted(span[0], span[1] + _LATEST_NS):
            store = self._names.get(request.store, request.store)
            where = ", ".join(filter(None, (store, f"region {request.region}", instant(request.sent))))
            for fault, ms in request.faults:
                self._add(request, None, f"{fault_phrase(fault, request.type, ms)} ({where})")

    def _add_raft_faults(self, trace: RequestTrace, faults: Sequence[InjectedFault], span: tuple[int, int]) -> None:
        scopes = {at: scope for at, fault in enumerate(faults) if (scope := raft_scope(fault))}
        windows = {at: (scope.region, faults[at].start_ns, faults[at].end_ns) for at, scope in scopes.items()}
        for at, route in trace.under_way(windows, span):
            store = self._names.get(route.store, route.store)
            if scopes[at].has_store(store):
                self._add(route, at, f"{route.type} ({store}, region {route.region})")

    def _add(self, request: TracedRequest | Route, fault: int | None, words: str) -> None:
        time = request.sent if request.relayed and request.type in READ_TYPES else request.began
        if time is not None:
            hits = self._of_timestamp[request.start_ts] if request.relayed else self._of_process[request.process]
            hits.append((time, fault, words))


def _between(hits: list[_Hit], begin: int, end: float) -> list[_Hit]:
    first = last = bisect.bisect_left(hits, begin, key=_TIME)
    while last < len(hits) and hits[last][0] <= end:
        last += 1
    return hits[first:last]
