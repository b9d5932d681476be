"""Proves the causes of known panics of a store in a run.

A proof needs the panic's message, its source file, and a record of what provoked it at that store and in that region.
"""

import datetime as dt
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.history.server_exits import DISK_FULL
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.harness.records.table.selects import SELECT, is_select

_LOGGED_AT: Final = re.compile(r"\d{4}/\d\d/\d\d [\d:.]+ [+-][\d:]+")
_CONTEXT_REGION: Final = re.compile(r"\bregion_id=>(\d+)")  # releases up to 8.5 log no context
_LOGGED_REGION: Final = re.compile(r'\bregion_id(?:=|":"?)(\d+)')

_NO_READ_INDEX: Final = '"assertion failed: read.read_index.is_some()"'
# The compilers of most releases give the file of a generic function an absolute path, so only a path's end counts.
_OF_PEERS: Final = re.compile(r"(?:^|/)components/raftstore/src/store/peer\.rs$")
_OF_SCANS: Final = re.compile(r"(?:^|/)components/tidb_query_executors/src/util/scan_executor\.rs$")
_NO_SNAPSHOT: Final = re.compile(r"unexpected error: .{,200}failed to get snapshot after 5 times.{,60}region_id: (\d+)")
_OF_RAFT: Final = re.compile(r"raft[^/]*/(?:[0-9a-f]+/)?src/raft\.rs$")
_FAILED_SNAPSHOT: Final = "failed to generate snap"
_ATTEMPTS: Final = 5  # of a leader to write a snapshot
_OF_SAFE_TS: Final = re.compile(r"(?:^|/)components/raftstore/src/store/worker/check_leader\.rs$")
_LOGGED_PEER: Final = re.compile(r'\bpeer_id(?:=|":"?)(\d+)')
_STARTS_DESTROY: Final = re.compile(r'"starts destroy".*\bis_peer_initialized(?:=|":"?)true')
_DESTROYED: Final = '"peer destroy itself"'

_JUST_BEFORE: Final = 10 * SECOND  # a store prints its backtrace before it ends, and its disk may hold it up
_LONGEST_READ: Final = 60 * SECOND
_BROKE: Final = re.compile(r"code = Unavailable|\bEOF\b")
_NEVER_LEFT: Final = re.compile(r"no available connections|connection error|connection refused")


class _Panic(NamedTuple):
    """The store that panicked, when it ended in ns of the history, and the source file and the message of its panic."""

    node: str
    time: int
    file: str
    message: str


def _panic_of(anomaly: Anomaly) -> _Panic | None:
    facts = anomaly.about
    if not facts.node or not facts.place or anomaly.end_ns is None:
        return None
    return _Panic(facts.node, anomaly.end_ns, facts.place.partition(":")[0], facts.message)


def lost_read_index(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the store still held a follower read at read committed in the region when it panicked.

    The bug needs a second read in that region. If the panic names no region, such a pair must identify one.
    """
    panic = _panic_of(anomaly)
    if not (panic and _OF_PEERS.search(panic.file) and _NO_READ_INDEX in panic.message and record.trace):
        return False
    addresses = record.addresses.get(panic.node, ())
    recent = record.trace.between(panic.time - _LONGEST_READ, panic.time)
    held = _held_reads([request for request in recent if request.store in addresses], panic.time)
    regions = {request.region for request in held if "read-committed" in request.modes}
    if named := _CONTEXT_REGION.search(panic.message):
        return int(named[1]) in regions
    reads = Counter(request.region for request in held)
    return any(reads[region] > 1 for region in regions)


def _held_reads(requests: Sequence[TracedRequest], end: int) -> list[TracedRequest]:
    """Return the follower reads that a store had not answered when the store ended."""
    last_served = max(
        (request.sent for request in requests if request.answer and not _failed(request) and request.answer.time < end),
        default=end - _LONGEST_READ,
    )

    def is_held(read: TracedRequest) -> bool:
        answer = read.answer
        if answer is None:  # its client ended first
            return read.sent >= end - _JUST_BEFORE
        if answer.error != "NoAnswer" or answer.time < end - _JUST_BEFORE or _NEVER_LEFT.search(answer.detail):
            return False
        # A store keeps a read whose client has given up. But a broken connection may be of its previous process.
        return not _BROKE.search(answer.detail) or last_served <= answer.time

    return [request for request in requests if "replica-read" in request.modes and is_held(request)]


def _failed(request: TracedRequest) -> bool:
    return request.answer is not None and request.answer.error in ("NoAnswer", "NotSent")


def polled_ended_scan(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether a scan of the coprocessor panicked while the store had not answered an index lookup."""
    panic = _panic_of(anomaly)
    if not (panic and _OF_SCANS.search(panic.file) and record.trace):
        return False
    selects = (op.value for op in record.history.ops() if is_select(op))
    lookups = {value.get("ts") for value in selects if value[SELECT].get("kind") == "lookup"}
    addresses = record.addresses.get(panic.node, ())
    return any(
        request.type == "Cop"
        and request.store in addresses
        and request.start_ts in lookups
        and _was_sent_in_vain(request)
        for request in record.trace.between(panic.time - _JUST_BEFORE, panic.time)
    )


def _was_sent_in_vain(request: TracedRequest) -> bool:
    answer = request.answer
    return answer is None or (answer.error == "NoAnswer" and not _NEVER_LEFT.search(answer.detail))


def wrote_snapshot_to_full_disk(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether a fault had filled the store's disk, and the log blames the full disk for the failed snapshots."""
    panic = _panic_of(anomaly)
    message, logged_at = _NO_SNAPSHOT.search(anomaly.about.message), _LOGGED_AT.search(anomaly.about.message)
    if not (panic and message and logged_at and record.folder and _OF_RAFT.search(panic.file)):
        return False
    filled = (fault for fault in record.faults if kind_row(fault.kind).disk == "fills" and panic.node in fault.targets)
    if not any(fault.verified and fault.start_ns <= panic.time <= fault.end_ns + _JUST_BEFORE for fault in filled):
        return False
    try:
        with (record.folder.logs / f"{panic.node}.log").open(encoding="utf-8", errors="replace") as log:
            failures = _failed_snapshots(log, message[1], logged_at[0])
    except OSError:
        return False
    return len(failures) >= _ATTEMPTS and all(map(DISK_FULL.search, failures[-_ATTEMPTS:]))


def _failed_snapshots(log: Iterable[str], region: str, panic_logged_at: str) -> list[str]:
    """Return the lines on failed snapshots of a region since the previous panic; none if the log lacks this panic."""
    failures: list[str] = []
    for line in log:
        if _FAILED_SNAPSHOT in line and region in _LOGGED_REGION.findall(line):
            failures.append(line)
        elif "FATAL" in line:
            if panic_logged_at in line:
                return failures
            failures = []
    return []


def asked_for_destroyed_replica(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the store was destroying an initialized replica when it missed a region's safe timestamp.

    The file of the panic unwraps only that one ``Option``. The store logs its panic after it has collected the
    backtrace, so the destruction may have ended just before.
    """
    panic, logged_at = _panic_of(anomaly), _LOGGED_AT.search(anomaly.about.message)
    if not (panic and logged_at and record.folder and _OF_SAFE_TS.search(panic.file)):
        return False
    try:
        with (record.folder.logs / f"{panic.node}.log").open(encoding="utf-8", errors="replace") as log:
            return _was_destroying(log, logged_at[0])
    except OSError, ValueError:
        return False


def _was_destroying(log: Iterable[str], panic_logged_at: str) -> bool:
    destroying: set[str] = set()
    last_end = None
    for line in log:
        if _STARTS_DESTROY.search(line):
            destroying.update(_LOGGED_PEER.findall(line))
        elif _DESTROYED in line and (ended := destroying.intersection(_LOGGED_PEER.findall(line))):
            destroying -= ended
            last_end = _LOGGED_AT.search(line)
        elif "FATAL" in line and panic_logged_at in line:
            since_s = _seconds(panic_logged_at) - _JUST_BEFORE / SECOND
            return bool(destroying or (last_end and _seconds(last_end[0]) >= since_s))
        elif "Welcome to TiKV" in line:
            destroying, last_end = set(), None
    return False


def _seconds(logged_at: str) -> float:
    return dt.datetime.strptime(logged_at, "%Y/%m/%d %H:%M:%S.%f %z").timestamp()
