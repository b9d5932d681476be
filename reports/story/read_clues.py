"""Describes the read that missed a write: its kind, whether its store led, and its order with the write."""

from collections.abc import Iterator

from quorumquake.harness.core.text import duration, instant
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.reports.story.clues import Clue, snapshot_clues
from quorumquake.reports.story.events import Change, RegionEvent
from quorumquake.reports.story.missed_write import (
    commits_without_lock,
    read_after_write,
    rightly_missed,
    was_rolled_back,
    write_before,
)
from quorumquake.reports.story.record import Record
from quorumquake.reports.story.requests import ended, succeeded


def read_clues(record: Record) -> Iterator[Clue]:
    """Yield the facts about the wrong read. An earlier inference is more specific than a later one."""
    read, prewrite = record.requests.read, record.requests.prewrite
    if read is None:
        return
    # If the store had the write, no lag explains the read: neither a safe timestamp nor an old lease.
    may_lag = prewrite is None or record.held_before(read, prewrite) is None
    of_store = [_kind_of_read(record, read), *_former_leader(record, read)]
    clues = [clue if may_lag else clue._replace(inferred="") for clue in of_store]
    if prewrite and (write := write_before(record, read, prewrite)):
        clues += [*snapshot_clues(record, prewrite, read), read_after_write(record, read, prewrite, write)]
    elif prewrite:
        clues += [*_new_leader(record, read, prewrite), _read_before_lock(record, read, prewrite)]
    if (excuses := rightly_missed(record, read)) or was_rolled_back(record, read):
        clues = [clue._replace(inferred="") for clue in (clues[0], *excuses, *clues[1:])]
    yield from clues
    if prewrite and (commit := next(iter(commits_without_lock(record, prewrite)), None)):
        when = instant(ended(commit))
        yield Clue(f"At {when}, {record.names.store(commit)} found no lock for {record.title(commit)}.", "", [commit])
        yield from snapshot_clues(record, prewrite, commit)


def _kind_of_read(record: Record, read: TracedRequest) -> Clue:
    store = record.names.store(read)
    kind, inferred = "a leader read", ""
    if "stale-read" in read.modes:
        kind = "a stale read"
        inferred = (
            "A replica may serve a stale read only up to its safe timestamp, below which it has every commit. "
            f"{store} seems to have answered above it, or its safe timestamp was too high."
        )
    elif "replica-read" in read.modes:
        kind = "a follower read"
    elif read.type == "PessimisticLock":
        kind = "a locking read"
    observed = f"{store} answered {record.title(read)} at {instant(ended(read))}, as {kind}."
    leader = record.last(Change.LEADS, ended(read), region=read.region)
    if leader and (leader.node == store or not _wrote_since(record, read, leader.time)):
        since = instant(leader.time) if leader.time >= 0 else "the set-up"
        observed += f" The newest leader of region {read.region} was {leader.node}, since {since}."
    if resigned := _stepped_down(record, read):
        observed += f" {store} had led the region, and stepped down at {instant(resigned.time)}."
    return Clue(observed, inferred, (resigned,))


def _stepped_down(record: Record, read: TracedRequest) -> RegionEvent | None:
    """Return when the store of a read had stepped down as leader, unless it was elected again."""
    store = record.names.store(read)
    resigned = record.last(Change.FOLLOWS, read.sent, node=store, region=read.region)
    elected = record.last(Change.LEADS, ended(read), node=store, region=read.region)
    if resigned is None or (elected and resigned.time <= elected.time) or _wrote_since(record, read, resigned.time):
        return None
    return resigned


def _former_leader(record: Record, read: TracedRequest) -> Iterator[Clue]:
    store = record.names.store(read)
    new_leader = record.last(Change.LEADS, ended(read), region=read.region)
    own = record.last(Change.LEADS, read.sent, node=store, region=read.region)
    if (
        new_leader is None
        or new_leader.node == store
        or new_leader.time > read.sent
        or {"stale-read", "replica-read"} & set(read.modes)
    ):
        return
    if _wrote_since(record, read, new_leader.time):  # it led again, although the logs lack that election
        return
    observed = f"{store} had been replaced as leader {duration(read.sent - new_leader.time)} before the read was sent."
    inferred = f"{store} seems to have served the read from a leader's lease that"
    order = record.last(Change.HANDS_OVER, read.sent, node=store, region=read.region)
    if _stepped_down(record, read):
        yield Clue(observed, f"{inferred} did not end, not even when it stepped down.", (new_leader,))
    elif order and (own is None or own.time < order.time):
        observed += f" It had begun a transfer of leadership at {instant(order.time)}, but had not stepped down."
        yield Clue(observed, f"{inferred} it had to give up at the transfer.", (order, new_leader))
    else:
        yield Clue(
            f"{observed} Its log has no transfer of leadership.", f"{inferred} should have expired.", (new_leader,)
        )


def _wrote_since(record: Record, read: TracedRequest, time: int) -> bool:
    """Whether the store of a read accepted a write to its region between a time and the read, as only a leader can."""
    writes = (
        request for request in record.requests.all if request.type in ("Prewrite", "Commit") and succeeded(request)
    )
    own = (write for write in writes if (write.store, write.region) == (read.store, read.region))
    return any(time < write.sent and ended(write) <= read.sent for write in own)


def _chosen_ts(prewrite: TracedRequest) -> int:
    """Return the timestamp that the store computed from its max_ts; 0 for a commit in two phases."""
    return (prewrite.answer.commit_ts or prewrite.answer.min_commit_ts) if prewrite.answer else 0


def _new_leader(record: Record, read: TracedRequest, prewrite: TracedRequest) -> Iterator[Clue]:
    store = record.names.store(prewrite)
    elected = record.last(Change.LEADS, ended(prewrite), node=store, region=prewrite.region)
    if elected is None or elected.time < read.sent or not 0 < _chosen_ts(prewrite) <= read.start_ts:
        return
    observed = f"{store} became leader at {instant(elected.time)}, between the read and {record.title(prewrite)}."
    synced = record.last(Change.SYNCS_MAX_TS, ended(prewrite), node=store, region=prewrite.region)
    if synced and synced.time >= elected.time:
        observed += f" It logged the update of its max_ts from PD at {instant(synced.time)}."
    else:
        synced = None
        observed += " It had logged no update of its max_ts from PD when it answered."
    inferred = (
        "A new leader does not know the reads of the old one, so it must raise its max_ts from PD before it takes "
        f"async or one-phase commits. {store} seems to have used an older max_ts."
    )
    if synced and synced.time <= prewrite.sent:
        inferred = f"{store} seems to have got too low a max_ts from PD, or to have ignored it."
    yield Clue(observed, inferred if read.store != prewrite.store else "", (elected, synced))


def _read_before_lock(record: Record, read: TracedRequest, prewrite: TracedRequest) -> Clue:
    store = record.names.store(prewrite)
    if ended(read) <= prewrite.sent:
        gap = duration(prewrite.sent - ended(read))
        observed = f"{record.title(prewrite)} was sent to {store} {gap} after the read was answered."
        inferred = (
            "A read must raise the leader's max_ts, so that later prewrites commit above it. "
            f"The max_ts of {store} seems not to have included this read."
        )
    else:
        observed = (
            f"The read overlapped {record.title(prewrite)} on {store}, and did not meet its lock: the read was sent "
            f"{_relative(read.sent, prewrite.sent)} it, and answered {_relative(ended(read), ended(prewrite))} it."
        )
        causes = ["passed the lock that a prewrite in progress holds in memory", "come first without raising max_ts"]
        likely, other = causes if prewrite.sent < read.sent else causes[::-1]
        inferred = f"By the order of sending, the read seems to have {likely}. It may also have {other}."
        if read.store != prewrite.store:  # the lock in memory is only on the store of the prewrite
            inferred = f"The max_ts of {store} seems not to have included this read, which another store answered."
    if read.type == "PessimisticLock" or not 0 < _chosen_ts(prewrite) <= read.start_ts:
        return Clue(observed)
    if "replica-read" in read.modes and read.store != prewrite.store:
        inferred = _read_index_words(record, read, prewrite)
    name = "one-phase commit_ts" if prewrite == record.requests.commit else "min_commit_ts for the async commit"
    return Clue(f"{observed} {store} chose a {name} that is not above the read's timestamp.", inferred)


def _read_index_words(record: Record, read: TracedRequest, prewrite: TracedRequest) -> str:
    """Say what it suggests if a follower misses a write whose prewrite was not complete when the read was sent."""
    store = record.names.store(read)
    rule = "A follower must get a read index, for which the leader raises max_ts and checks its locks in memory."
    local = "answered locally without one, as if it held a leader's lease"
    early = "answered before it had applied the log up to that index"
    if ended(read) <= prewrite.sent:  # there was nothing to apply yet
        return f"{rule} {store} seems to have {local}, or the leader did not raise max_ts."
    likely, other = (local, early) if ended(read) < ended(prewrite) else (early, local)
    return f"{rule} {store} seems to have {likely}. It may also have {other}."


def _relative(time: int, other: int) -> str:
    return f"{duration(abs(time - other))} {'before' if time < other else 'after'}"
