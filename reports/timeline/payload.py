"""The data of a timeline, within a limit of bytes. ``scripts/types.d.ts`` describes its format.

Each line is one compressed block of JSON. The browser unpacks the first one, the index, when the page opens.
A line of operations has two blocks, with a space between them: their details and their keys.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.record import Folder
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.columns import INFO_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.traces import PLACEHOLDER
from quorumquake.harness.system.parallel import compute_both
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.servers.series import Series
from quorumquake.reports.story.model import Story
from quorumquake.reports.timeline.accesses import AccessCollector, Call, stores_of
from quorumquake.reports.timeline.blocks import (
    BLOCK_OPS,
    EXACT,
    OperationBlocks,
    TimelineEntry,
    pack,
    pack_keys,
    pack_logs,
    pack_versions,
)
from quorumquake.reports.timeline.hits import HitFinder, Hits
from quorumquake.reports.timeline.orders import lab_rows, load_exits, read_marks
from quorumquake.reports.timeline.scene import KeptOperations, Scene, find_invocations, select_operations
from quorumquake.reports.timeline.servers import declared_rows, describe_servers, read_drill_rows
from quorumquake.reports.words.operations import NO_TRACES, Traces

ROOM: Final = 9_400_000  # bytes; the rest of a page of 10 MB is for its text and figures
OPERATIONS: Final = 110_000  # the most operations that a timeline keeps
PARALLEL_ENTRIES: Final = 40_000  # a history with this many entries is worth further processes
_IN_WINDOWS: Final = 40_000  # the operations that it keeps of a longer history
_READ_BYTES: Final = 250_000_000  # of the history, which bounds the time and the memory for wide operations
_OF_LOGS: Final = 0.06  # the logs' share of the room
_OF_QUOTED_LOGS: Final = 0.15  # the share that is left to the text of the page, if that quotes logs
_PER_OPERATION, _PER_KEY = 33, 0.55  # bytes that an operation usually takes in the index and for each of its keys
_SAMPLE: Final = 300  # operations


class Extras(msgspec.Struct, frozen=True):
    """The data of a run that the timeline needs besides the history.

    ``threads`` counts the client threads, 0 if that is not known. ``names`` has the name of the node at each address.
    The timeline opens at the anomaly of the ``story``. The ``folder`` has the rows of a drill.
    """

    threads: int = 0
    leaders: Sequence[LeaderChange] = ()
    logs: NodeLogs | None = None
    traces: Traces = NO_TRACES
    names: Mapping[str, str] = frozendict()
    requests: RequestTrace | None = None
    story: Story | None = None
    series: Series = msgspec.field(default_factory=Series)
    folder: Folder | None = None


def build_payload(history: History, results: Results, extras: Extras) -> str:
    """Return the packed data of the interactive timeline. It leaves operations out until it fits into the page."""
    scene = Scene(history, results, extras.story)
    every = find_invocations(history)
    sample = list(_read(history, every[:: max(len(every) // _SAMPLE, 1)]))
    width = sum(len(printable(op.value, _READ_BYTES // 100)) + 100 for _, op in sample if op) // max(len(sample), 1)
    limit = min(OPERATIONS, _READ_BYTES // max(width, 1))
    moments, around = scene.moments()
    times = [int(history.time[at]) for at in moments] + [fault.start_ns for fault in scene.faults]
    has_logs = scene.timed and not scene.origin
    logs = pack_logs(extras.logs if has_logs else None, times, scene.end, int(ROOM * _OF_LOGS))
    shared = {
        "timed": scene.timed,
        "origin": str(scene.origin),
        "end": scene.end,
        "total": len(every),
        "overview": scene.overview(),
        "faults": scene.describe_faults(),
        "serverAnomalies": scene.describe_server_anomalies(),
        "leaders": scene.describe_leaders(extras.leaders),
        "states": scene.describe_states(),
        "servers": describe_servers(extras.series, scene.origin, scene.end),
        "drillRows": read_drill_rows(extras.folder, scene.origin) or lab_rows(results, scene.origin),
        "ownRows": declared_rows(extras.folder, scene.origin),
        "labMarks": [*read_marks(extras.folder, scene.origin), *load_exits(extras.folder, scene.origin)],
        "logSeconds": list(logs),
        "traceUrl": extras.traces.url.split(PLACEHOLDER) if extras.traces.url else [],
    }
    room = int(ROOM * (1 - _OF_QUOTED_LOGS)) if extras.logs else ROOM
    trial = AccessCollector(sample)
    keys = sum(len(trial.add(number, *call)) for number, call in enumerate(sample)) / max(len(sample), 1)
    while True:
        limit = limit if len(every) <= limit else min(limit, _IN_WINDOWS)
        kept = select_operations(history, moments, scene.named_positions(), limit)
        left = room - sum(map(len, logs.values())) - len(kept.begins) * (_PER_OPERATION + keys * _PER_KEY)
        for_details = int(min(left, room * 0.7))
        index, blocks = _describe(history, scene, kept, AccessCollector(sample), for_details, extras=extras)
        if kept.windows is not None:
            index["notes"].insert(0, _explain_windows(len(kept.begins), len(every), around))
        text = "\n".join([pack(shared | index), *blocks, *logs.values()])
        if len(text) <= room or len(kept.begins) <= 1:
            return text
        limit = max(int(len(kept.begins) * 0.8 * room / len(text)), 1)


def _explain_windows(kept: int, total: int, around: str) -> str:
    return (
        f"The history is too long for one page. The timeline has {kept:,} of its {total:,} operations: those {around}. "
        "Hatched times lack operations, and so do the lives of keys. The overview counts all."
    )


def _read(history: History, begins: Longs, *, shallow: bool = False) -> Iterator[Call]:
    """Decode one operation at a time, so that it stays in the processor's cache while it is used."""
    ends = history.pair[begins]
    completions = history.ops_at(ends[ends >= 0], shallow=shallow)
    for invocation, end in zip(history.ops_at(begins), ends.tolist(), strict=True):
        yield invocation, next(completions) if end >= 0 else None


def _describe(
    history: History,
    scene: Scene,
    kept: KeptOperations,
    accesses: AccessCollector,
    room: int,
    *,
    extras: Extras,
) -> tuple[dict[str, Any], list[str]]:
    """Return the data of the HTML timeline for the ``kept`` operations: an index, and compressed text blocks.

    The index has what is needed to draw them, such as times, outcomes and processes. The blocks have the operations'
    details in ``room`` bytes, followed by the keys' version histories.
    """
    begins, ends = kept.begins, history.pair[kept.begins]
    named = set(scene.named_positions())
    details, (of_keys, key_blocks, versions) = compute_both(
        lambda: _pack_details(history, scene, begins, room, extras),
        lambda: _pack_accesses(history, begins, accesses, extras.names),
        in_parallel=history.n >= PARALLEL_ENTRIES,
    )
    numbers = {at: number for number, at in enumerate(begins.tolist()) if at in named}
    notes = [*scene.notes, *details.notes]
    if details.shortened_to:
        notes.append(f"Outside the proofs, values may be cut to {details.shortened_to} characters.")
    used, f = np.unique(history.f[begins], return_inverse=True)
    index = {
        "windows": None if kept.windows is None else [scene.clock[list(span)].tolist() for span in kept.windows],
        "notes": notes,
        "marks": details.marks,
        "indexSteps": [after - before for before, after in pairwise([0, *details.indices])],
        "beginSteps": np.diff(scene.clock[begins], prepend=0).tolist(),
        "length": np.where(ends < 0, -1, scene.clock[ends] - scene.clock[begins]).tolist(),
        "outcome": (np.where(ends < 0, INFO_CODE, history.type[ends]) - 1).tolist(),
        "f": f.tolist(),
        "names": [printable(history.f_names[code], 40) for code in used.tolist()],
        "opening": [numbers[at] for at in scene.opening if at in numbers],
        **scene.describe_processes(begins, extras.threads),
        "incidents": scene.describe_incidents(numbers),
        "proofs": scene.describe_proofs(numbers),
        "blockOps": BLOCK_OPS,
    }
    operations = map(" ".join, zip(details.blocks, key_blocks, strict=True))
    return index | of_keys, [*operations, *versions]


class _Details(msgspec.Struct):
    """The packed details of consecutive operations, with each one's number in the file and its marks of faults."""

    blocks: list[str]
    indices: list[int]
    marks: list[int]
    notes: list[str]
    shortened_to: int | None


def _pack_details(history: History, scene: Scene, begins: Longs, room: int, extras: Extras) -> _Details:
    """Pack the operations that begin at these positions into ``room`` bytes; a long history in two parallel halves."""
    middle = len(begins) // (2 * BLOCK_OPS) * BLOCK_OPS
    if history.n < PARALLEL_ENTRIES or not middle:
        return _pack_part(history, scene, begins, room, extras)
    share = room * middle // len(begins)
    first, second = compute_both(
        lambda: _pack_part(history, scene, begins[:middle], share, extras),
        lambda: _pack_part(history, scene, begins[middle:], room - share, extras),
        in_parallel=True,
    )
    return _Details(
        first.blocks + second.blocks,
        first.indices + second.indices,
        first.marks + second.marks,
        list(dict.fromkeys(first.notes + second.notes)),
        min(filter(None, (first.shortened_to, second.shortened_to)), default=None),
    )


def _pack_part(history: History, scene: Scene, begins: Longs, room: int, extras: Extras) -> _Details:
    since = int(history.time[begins].min(initial=history.time[-1]))
    until = int(history.time[history.pair[begins]].max(initial=since))  # without a completion, -1 gives the last time
    finder = HitFinder(scene.faults, extras.requests, extras.names, (since, until))
    details = OperationBlocks(len(begins), room, set(scene.named_positions()))
    indices: list[int] = []
    marks: list[int] = []
    for first in range(0, len(begins), BLOCK_OPS):
        for invocation, completion in _read(history, begins[first : first + BLOCK_OPS], shallow=True):
            last = completion or invocation
            trace = extras.traces.find(invocation, completion)
            exact = _exact_times(scene, invocation, completion) if scene.timed else {}
            hits = finder.of_operation(invocation, completion)
            marks.append(_mark_of(hits))
            indices.append(history.number(invocation.index))
            details.add(TimelineEntry(invocation, last, indices[-1], trace.id if trace else "", exact, hits))
        details.end_block()
    return _Details(details.blocks, indices, marks, finder.notes, details.shortened_to)


def _mark_of(hits: Hits | None) -> int:
    """Return an operation's mark as bits: 1 for a fault of its requests, 2 for a fault of Raft messages."""
    if hits is None:
        return 0
    return (1 if hits.requests else 0) | (2 if hits.raft else 0)


def _pack_accesses(
    history: History, begins: Longs, accesses: AccessCollector, names: Mapping[str, str]
) -> tuple[dict[str, Any], list[str], list[str]]:
    """Return the index's fields on keys and stores, the blocks of each operation's keys, and the blocks of versions."""
    stores: dict[frozenset[str], int] = {}
    store_of: list[int] = []
    key_blocks: list[str] = []
    for first in range(0, len(begins), BLOCK_OPS):
        keys: list[Collection[int]] = []
        for number, (invocation, completion) in enumerate(_read(history, begins[first : first + BLOCK_OPS]), first):
            keys.append(accesses.add(number, invocation, completion))
            store_of.append(stores.setdefault(stores_of(invocation, completion or invocation), len(stores)))
        key_blocks.append(pack_keys(keys))
    versions, first_keys = pack_versions(accesses.histories.values())
    index = {
        "store": store_of,
        "stores": [sorted({printable(names.get(node, node), 40) for node in nodes}) for nodes in stores],
        "keys": accesses.histories.names(),
        "fullReadSteps": np.diff(np.array(accesses.full_reads.ops, np.int64), prepend=0).tolist(),
        "firstKeys": first_keys,
    }
    return index, key_blocks, versions


def _exact_times(scene: Scene, invocation: Op, completion: Op | None) -> dict[str, str]:
    """Return the recorded times where the clock of the timeline cannot show them, as in a file whose times decrease.

    The keys are ``recorded start`` and ``recorded end``.
    """
    times: dict[str, str] = {}
    for name, op in (("recorded start", invocation), ("recorded end", completion)):
        if op and op.time > 0 and (scene.end >= EXACT or op.time - scene.origin != scene.clock.item(op.index)):
            times[name] = str(op.time)
    return times
