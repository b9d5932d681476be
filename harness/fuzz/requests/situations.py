"""Chooses the drawn programs that reach rare situations in the model of a store.

Drawing a program costs far less than running it. So a search draws several for each one that it runs.
"""

import heapq
from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from quorumquake.checkers.fuzz.requests.history import start_of
from quorumquake.cluster.request_model.records import CHANGES, Row
from quorumquake.harness.records.fuzz.request_steps import KEYS
from quorumquake.harness.records.fuzz.requests import END, HIGHEST, Ask, Message
from quorumquake.harness.records.fuzz.steps import Program

_OVERHEAD: Final = 400  # what a program costs besides its requests; it keeps the shortest ones from always winning
_READ_COST: Final = 10  # in a store's CPU time, if each key of a request costs 1
_WRITE_COST: Final = 25
_DETAILS: Final = ("lock_info", "locks", "locked", "info", "events", "pairs", "kvs")  # a key's state covers these
_OF_REGIONS: Final = ("KvResolveLock", "KVPessimisticRollback")  # these apply to a whole region unless they name keys
_MANY_RECORDS: Final = 8  # then TiKV seeks instead of stepping
_BROAD_WORTH: Final = 12  # a broad situation is worth 12 detailed ones
_UNIT: Final = 1 << 20  # the worth of a new situation; large, so that its fractions stay integers


class Candidate(NamedTuple):
    """A drawn program, the situations that it has reached in the model, and the cost of its requests."""

    program: Program
    situations: frozenset[Hashable]
    cost: int


class _Broad(msgspec.Struct, frozen=True):
    """A coarse situation, which stands for one branch in TiKV's code.

    ``rarest`` gives it more weight than the many detailed situations, which only combine such branches.
    """

    call: str
    way: Hashable
    state: Hashable


def keys_met(ask: Ask, stored: Collection[str]) -> list[str]:
    """Return the first key of a request, and the stored ``KEYS`` that the request names or has in its range."""
    request = ask.request
    named = request.get("keys") or [mutation["key"] for mutation in request.get("mutations", ())]
    low, high = sorted((request.get("start_key", ""), request.get("end_key", "")))
    if not named and ask.call in _OF_REGIONS:
        high = END
    return [ask.at, *(key for key in KEYS if key in stored and key != ask.at and (key in named or low <= key < high))]


def situations_of(
    ask: Ask, answer: Message, states: Sequence[tuple[Row, Row]], *, has_feed: bool
) -> Iterator[Hashable]:
    """Yield what is notable about a request: its answer, and the states of its keys before and after it."""
    request, ts = ask.request, timestamp_of(ask.request)
    mode = request.get("reverse"), request.get("wake_up_mode"), request.get("context", {}).get("isolation_level")
    mode += (HIGHEST in (ts, request.get("caller_start_ts")), "commit_version" in request)
    commit = request.get("try_one_pc"), request.get("use_async_commit")
    yield ask.call, mode, commit, shape_of(answer)
    if errors := shape_of(answer.get("errors") or answer.get("error")):
        yield ask.call, lock_state(states[0][0], ts), errors
    for before, after in states:
        lock, newest = lock_state(before, ts), _newest(before, ts)
        yield ask.call, mode, lock, newest
        yield _Broad(ask.call, errors, _meeting(request, before, ts))
        if any(commit) and not errors:  # it may have fallen back, and it may be a retry
            yield _Broad(ask.call, (commit, shape_of(answer)), lock)
        yield from _among_records(ask, ts, before, after)
        if len(request.get("mutations") or request.get("keys", ())) > 1:  # the keys of a request share their cursors
            yield ask.call, request.get("return_values"), before.visible() is None, newest
        if ask.call == "subscribe" or (has_feed and after is not before):
            sources = frozenset(record.source for record in (*after.locks, *after.writes))
            yield ask.call, request.get("filter_loop"), sources
        if after is not before:
            yield ask.call, has_feed, lock, lock_state(after, ts), _newest(after, ts)
        if has_feed and before.exclusive and before.exclusive.kind in CHANGES and after is not before:
            yield _Broad(ask.call, "followed lock", (bool(after.locks), marks_commit(before, after)))


def marks_commit(before: Row, after: Row) -> bool:
    """Return whether a prewritten put or delete was rolled back by a mark in the commit at its start_ts."""
    lock = before.exclusive
    if not lock or lock.kind not in CHANGES or after.locks:
        return False
    return any(write.overlapped and write.commit_ts == lock.start_ts for write in after.writes)


def _among_records(ask: Ask, ts: int, before: Row, after: Row) -> Iterator[_Broad]:
    if any(write.commit_ts == ts != write.start_ts for write in before.writes):
        yield _Broad(ask.call, "equal timestamps", before.writes[0].commit_ts == ts)
    if after is not before and (visible := before.visible()) and visible is not before.writes[0]:
        way = ask.request.get("return_values"), len(ask.request.get("mutations", ())) > 1
        yield _Broad(ask.call, way, (before.writes[0].kind, visible.commit_ts > ts))  # it must skip a record
    if "version" in ask.request and len(before.writes) >= _MANY_RECORDS:
        yield _Broad(ask.call, ask.request.get("reverse"), _depth(before, ts))
    if after is not before and (overlap := _overlap(after)) != _overlap(before):
        yield _Broad(ask.call, "overlap", overlap)


def cost_of(ask: Ask, *, has_written: bool) -> int:
    """Return roughly how much work a request is for a store."""
    keys = ask.request.get("mutations") or ask.request.get("keys", ())
    return (_WRITE_COST if has_written or ask.call == "subscribe" else _READ_COST) + len(keys)


def timestamp_of(request: Message) -> int:
    """Return the start of a request's transaction, or else the timestamp at which it reads; 0 if it has neither."""
    return start_of(request) or request.get("version") or request.get("checkpoint_ts", 0)


def shape_of(value: object, name: str = "") -> Hashable:
    """Return a request or an answer without its keys, values and numbers."""
    if isinstance(value, dict):
        return frozenset((key, shape_of(field, key)) for key, field in value.items() if key not in _DETAILS)
    if isinstance(value, list):
        return shape_of(value[0], name) if value else None
    return value if isinstance(value, str) and (name == "abort" or value[:1].isupper()) else None


def lock_state(row: Row, ts: int) -> Hashable:
    """Return the kind of a key's lock, and whether it belongs to the transaction that began at ``ts``."""
    if not row.locks:
        return None
    lock = row.lock_of(ts) or row.locks[0]
    is_pessimistic, holders = lock.kind == "PessimisticLock", row.shared and min(len(row.locks), 2)
    return lock.start_ts == ts, holders, is_pessimistic, lock.forced, lock.async_commit, bool(lock.rollback_ts)


def _meeting(request: Message, row: Row, ts: int) -> Hashable:
    """Return whose lock a request meets, and whether it knows that lock's outcome."""
    if not row.locks:
        return None
    is_committed = row.locks[0].start_ts in request.get("context", {}).get("committed_locks", ())
    several = row.shared and len(request.get("mutations", ())) > 1
    return bool(row.lock_of(ts)), row.shared, several, is_committed and (request.get("reverse"), row.locks[0].kind)


def _depth(row: Row, ts: int) -> Hashable:
    """Classify a read at ``ts`` by the key's records, in units of ``_MANY_RECORDS``.

    The result says whether many are newer, how many units are older, and whether the read is exactly at a unit's end.
    """
    above = sum(write.commit_ts > ts for write in row.writes)
    runs, rest = divmod(len(row.writes) - above, _MANY_RECORDS)
    return above >= _MANY_RECORDS, min(runs, 3), not rest and any(write.commit_ts == ts for write in row.writes)


def _overlap(row: Row) -> Hashable:
    """Return the kinds of the records from the newest one down to a commit that also stands for a rollback."""
    place = next((place for place, write in enumerate(row.writes) if write.overlapped), None)
    return None if place is None else frozenset(write.kind for write in row.writes[:place])


def _newest(row: Row, ts: int) -> Hashable:
    if not row.writes:
        return None
    write = row.writes[0]
    order = "own" if write.start_ts == ts else (write.commit_ts > ts) - (write.commit_ts < ts)
    return write.kind if write.kind != "Del" else "Put", order, any(record.overlapped for record in row.writes)


def rarest(candidates: Sequence[Candidate], count: int) -> list[Program]:
    """Choose ``count`` programs greedily: each adds the most rarely reached situations for the cost of its requests."""
    chosen: list[Program] = []
    reached: Counter[Hashable] = Counter()

    def worth(situation: Hashable) -> int:
        times = reached[situation]
        return _BROAD_WORTH * _UNIT >> times if isinstance(situation, _Broad) else _UNIT >> 2 * times

    def loss(place: int) -> int:
        candidate = candidates[place]
        return -sum(map(worth, candidate.situations)) // (candidate.cost + _OVERHEAD)

    queue = sorted((loss(place), place) for place in range(len(candidates)))
    while queue and len(chosen) < count:
        _, place = heapq.heappop(queue)
        if queue and (now := (loss(place), place)) > queue[0]:  # a program's worth only falls
            heapq.heappush(queue, now)
        else:
            chosen.append(candidates[place].program)
            reached.update(candidates[place].situations)
    return chosen
