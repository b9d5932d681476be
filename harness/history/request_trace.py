"""Finds requests in the trace of a run. A query expands only the blocks whose index fits it."""

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Final

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import REQUESTS, RunFolder
from quorumquake.harness.history.trace_file import (
    DAMAGE,
    DROP_REASONS,
    Block,
    buffers_of,
    pack_timestamp,
    read_blocks,
    read_buffer,
)
from quorumquake.harness.history.traced_request import READ_TYPES, Route, TracedRequest

_CACHED_BLOCKS: Final = 64
_LONGEST_WAIT: Final = 60 * SECOND  # for an answer; the index of a block has only the times of sending
_NO_TRACE: Final = "This run has no trace of its requests."


class RequestTrace:
    """The requests of a run, with all its epochs. A missing or damaged file raises no error: see ``gaps``.

    It is false if it has no requests. Each query returns them in the order in which they were sent.
    """

    def __init__(self, folder: RunFolder) -> None:
        self._blocks: list[Block] = []
        self._notes: list[str] = []
        self._dropped = Counter[str]()
        self._is_damaged = False
        self._origin: int | None = None
        self._requests_in = lru_cache(_CACHED_BLOCKS)(self._expand)
        for path in buffers_of(folder):  # first, because a run in progress moves requests from here to the files
            self._load(path, read_buffer)
        for path in (folder.requests, *sorted(folder.epochs.glob(f"*/{REQUESTS}"))):
            self._load(path, read_blocks)
        if self._origin is None and self._blocks:
            self._notes.append("The trace of requests cannot be used, because it lacks the start time of the run.")
            self._blocks = []

    def __bool__(self) -> bool:
        """Whether there are any requests."""
        return bool(self._blocks)

    def gaps(self) -> list[str]:
        """Return a sentence for each thing that the trace lacks. Call it last: a query may detect damage."""
        sentences = list(dict.fromkeys(self._notes))
        for reason, words in DROP_REASONS.items():
            if count := self._dropped[reason]:
                sentences.append(f"The trace lacks at least {count:,} of the requests, because {words}.")
        if self._is_damaged:
            sentences.append("A part of the trace of requests is damaged.")
        return sentences if sentences or self else [_NO_TRACE]

    @property
    def has_unmarked_gaps(self) -> bool:
        """Whether a request may be missing although no ``dropped_before`` counts it. Ask after the query."""
        return bool(self._is_damaged or self._notes or self._dropped["size"] or self._dropped["disk"])

    def each_between(self, since: int, until: int) -> Iterator[TracedRequest]:
        """Yield the requests of this time with little memory: in no fixed order, and some also without their answer."""
        overlaps = self._overlapping(since, until)
        for position, block in enumerate(self._blocks):
            if overlaps(block):
                yield from (request for request in self._expand(position) if since <= request.sent <= until)

    def of_operation(self, invocation: Op, completion: Op | None) -> list[TracedRequest]:
        """Return the requests that an operation caused, also late ones and those in the background.

        The tap knows no processes, so its requests are matched by the timestamps that the completion has. If two
        operations read at one timestamp and at the same time, both get these reads.
        """
        since, until = invocation.time, math.inf if completion is None else completion.time
        timestamps = set(timestamps_of(completion)) if completion else set[int]()

        def is_caused(request: TracedRequest) -> bool:
            if request.relayed and request.type in READ_TYPES:
                return request.start_ts in timestamps and since <= request.sent <= until
            is_its_client = request.start_ts in timestamps if request.relayed else request.process == invocation.process
            return is_its_client and request.began is not None and since <= request.began <= until

        return self._find(self._overlapping(since, until), is_caused)

    def of_transactions(self, timestamps: Iterable[int]) -> list[TracedRequest]:
        """Return the requests that have one of these timestamps as ``start_ts`` or as ``owner_ts``."""
        wanted = set(timestamps) - {0}
        packed = [pack_timestamp(ts) for ts in wanted]
        return self._find(
            lambda block: any(ts in block.timestamps for ts in packed),
            lambda request: request.start_ts in wanted or request.owner_ts in wanted,
        )

    def between(self, since: int, until: int, keys: Collection[bytes] | None = None) -> list[TracedRequest]:
        """Return the requests that were sent in this time; with ``keys``, only those that touch one of them."""
        return self._find(
            self._overlapping(since, until),
            lambda request: since <= request.sent <= until and (keys is None or any(map(request.touches, keys))),
        )

    def faulted(self, since: float = -math.inf, until: float = math.inf) -> list[TracedRequest]:
        """Return the requests into which we injected a fault, of the whole run or of this time."""
        overlaps = self._overlapping(since, until)
        return self._find(
            lambda block: block.faulted and overlaps(block),
            lambda request: bool(request.faults) and since <= request.sent <= until,
        )

    def under_way(
        self, windows: Mapping[int, tuple[int, int, int]], span: tuple[float, float]
    ) -> Iterator[tuple[int, Route]]:
        """Yield each request that was under way in a window, after the key of that window, in no fixed order.

        A window is a region, or 0 for all, and the first and last time. This query is fast enough for a whole run.
        It may skip the requests of operations outside ``span``, a first and a last time.
        """
        origin = self._origin or 0
        for block in filter(self._overlapping(*span), self._blocks):
            first, last = block.first - origin, block.last - origin + _LONGEST_WAIT
            near = [key for key, (_, since, until) in windows.items() if first <= until and since <= last]
            if not near:
                continue
            routes = self._decode(block.routes)
            latest = max([block.last, *[route.answer.time for route in routes if route.answer]])
            for key in near:
                region, since, until = windows[key]
                if since + origin > latest:
                    continue
                for route in [route for route in routes if route.region == region] if region else routes:
                    if route.is_under_way(since + origin, until + origin):
                        yield key, route.counted_from(origin)

    def _load(self, path: Path, read: Callable[[Path], Iterator[Block | None]]) -> None:
        try:
            for block in read(path):
                if block is None:
                    self._is_damaged = True
                else:
                    self._add(block)
        except FileNotFoundError:
            pass
        except OSError as error:
            self._notes.append(f"{path.name} cannot be read: {error.strerror}.")

    def _add(self, block: Block) -> None:
        self._dropped.update(block.dropped)
        if block.requests:
            self._blocks.append(block)
        if block.note:
            self._notes.append(block.note)
        if block.origin is not None:
            self._origin = block.origin

    def _overlapping(self, since: float, until: float) -> Callable[[Block], bool]:
        origin = self._origin or 0
        return lambda block: block.first - origin <= until and since <= block.last - origin

    def _find(self, may_have: Callable[[Block], bool], fits: Callable[[TracedRequest], bool]) -> list[TracedRequest]:
        found: dict[tuple[int, ...], TracedRequest] = {}
        for position, block in enumerate(self._blocks):
            for request in filter(fits, self._requests_in(position) if may_have(block) else ()):
                identity = (request.sent, request.region, request.start_ts, request.owner_ts)
                if request.answer or identity not in found:  # a request may be stored before and after its answer
                    found[identity] = request
        return [found[identity] for identity in sorted(found)]

    def _expand(self, position: int) -> list[TracedRequest]:
        requests = self._decode(self._blocks[position].unpack)
        origin = self._origin or 0
        for request in requests:
            request.sent -= origin
            if request.began is not None:
                request.began -= origin
            if request.answer:
                request.answer.time -= origin
        return requests

    def _decode[Request: (TracedRequest, Route)](self, unpack: Callable[[], list[Request]]) -> list[Request]:
        try:
            return unpack()
        except DAMAGE:
            self._is_damaged = True
            return []


def timestamps_of(completion: Op) -> Iterator[int]:
    """Yield the timestamps of an operation's transactions and snapshots."""
    earlier = (completion.ext or {}).get("earlier")
    for details in (completion.value, completion.ext, *(earlier if isinstance(earlier, list) else ())):
        if isinstance(details, dict):
            yield from (ts for name in ("start_ts", "ts") if type(ts := details.get(name)) is int and ts)
