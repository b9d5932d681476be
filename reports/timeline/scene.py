"""What a timeline shows: which operations, and beside them its clock, faults, leaders, incidents and proofs."""

import heapq
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import f_code
from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.checkers.incidents.raft_scope import raft_scope
from quorumquake.checkers.run.stats import clients_work
from quorumquake.checkers.run.upgrade import UPGRADE
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import READBACK
from quorumquake.harness.core.text import count, lower_first, printable
from quorumquake.harness.core.time import SECOND, merge_spans
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, INVOKE_CODE, NEMESIS_CODE, OK_CODE
from quorumquake.harness.history.faults import InjectedFault, read_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.results import Results
from quorumquake.reports.servers.leaders import leader_terms
from quorumquake.reports.statistics.overview import begin_of_epoch
from quorumquake.reports.story.model import Story
from quorumquake.reports.timeline.lives import describe, identity
from quorumquake.reports.words.faults import plan_words
from quorumquake.reports.words.verdicts import describe_anomaly, incident_title

_DAY: Final = 86_400 * SECOND
_BUCKETS: Final = 400  # of the overview
_FAULTS: Final = 5_000
_TARGETS: Final = 40  # of one fault
_GROUPS, _TERMS = 6, 2_000  # the most Raft groups whose leaders are shown, and the most terms of each
_INCIDENTS, _PROOFS = 20, 400
_OPS: Final = 100  # of one incident or proof
_OWN_LANES, _LANES = 32, 100  # processes that get a lane each, and lanes at most
_NAME: Final = 40  # characters
_MOMENTS: Final = 60  # with more windows, each would be too short to show anything


class Scene:
    """A history and its results on the clock of the timeline.

    The clock counts ns since ``origin``, because numbers in a browser are exact only up to 2**53. In a history without
    times it counts entries.

    Attributes:
        timed: whether the history has times.
        origin: whole seconds, in ns; 0 unless the history begins later than a day after time 0, or is a later epoch.
        clock: the time of each entry.
        end: the time of the last entry, at least 1.
        faults: in the order of their start, on the clock of the history.
        opening: the positions of the invocations that the first view shows. The panel has the first of them.
        notes: sentences on what the timeline leaves out.
    """

    def __init__(self, history: History, results: Results, story: Story | None) -> None:
        self._history = history
        self._drill = table_of(results)
        self._named_groups = {f"region {region}" for region in story.regions} if story else set()
        self.timed = bool(history.time[-1] > history.time[0])
        first = int(history.time[0])
        self.origin = first - first % SECOND if self.timed and (first > _DAY or begin_of_epoch(history)) else 0
        self.clock: Longs = history.time - self.origin if self.timed else np.arange(history.n)
        self.end = max(int(self.clock[-1]), 1)
        nemesis = [op if self.timed else op.replace(time=op.index) for op in history.nemesis_ops()]
        self.faults = read_faults(nemesis, self.end + self.origin)
        self.notes: list[str] = []
        invoked = find_invocations(history)
        if readbacks := int((history.f[invoked] == f_code(history, READBACK)).sum()):
            extra = count(readbacks, "operation")
            self.notes.append(f"The timeline's count includes {extra} for reading commits back; the totals do not.")
        if uncounted := int((~clients_work(history)[invoked]).sum()) - readbacks:
            extra = count(uncounted, "read")
            self.notes.append(f"The timeline's count includes {extra} of all accounts; the totals do not.")
        self._incidents = [(incident, self._find(incident.ops[:_OPS])) for incident in results.incidents[:_INCIDENTS]]
        anomalies = results.anomalies()
        self._of_servers = _without_band(anomalies, results.incidents[:_INCIDENTS])[:_PROOFS]
        leading = [
            number for incident in results.incidents for number in incident.proof[:1] if 0 <= number < len(anomalies)
        ]
        if story:
            leading.insert(0, story.anomaly)
        chosen = [anomalies[number] for number in dict.fromkeys([*leading, *range(len(anomalies))])][:_PROOFS]
        self._proofs = [
            (anomaly, self._find([*(e.source for e in anomaly.cycle), *anomaly.ops][:_OPS])) for anomaly in chosen
        ]
        self.opening = list(self._find(txn.op for txn in story.transactions).values()) if story else []

    def _find(self, indices: Iterable[int]) -> dict[int, int]:
        """Map each operation index to the position of its invocation. Skip indices that the history lacks."""
        found = {index: self._history.position(index) for index in indices}
        pairs = {index: (at, int(self._history.pair[at])) for index, at in found.items() if at is not None}
        return {index: other if 0 <= other < at else at for index, (at, other) in pairs.items()}

    def named_positions(self) -> list[int]:
        """Return the history positions of the invocations involved in reported anomalies, the most important first."""
        named = (at for _, ops in [*self._proofs, *self._incidents] for at in ops.values())
        return list(dict.fromkeys([*self.opening, *named]))

    def moments(self) -> tuple[list[int], str]:
        """Return the history positions around which a shortened timeline keeps operations, and a phrase for them.

        They are the incidents and anomalies, or else the start, the end and the first faults.
        """
        times = [
            time for incident, _ in self._incidents for time in (incident.start_ns, incident.end_ns) if time is not None
        ]
        if found := self._positions_at(times) + self.named_positions():
            return found, "around the incidents" if self._incidents else "around the anomalies"
        ends = [0, self._history.n - 1]
        if self.faults:
            starts = [fault.start_ns for fault in self.faults[:20]]
            return ends + self._positions_at(starts), "at the start, at the end and around the first faults"
        return ends, "at the start and at the end"

    def _positions_at(self, times: Sequence[int]) -> list[int]:
        inside = [min(max(time - self.origin, 0), self.end) for time in times]
        return np.minimum(np.searchsorted(self.clock, inside), self._history.n - 1).tolist()

    def overview(self) -> list[list[int]]:
        """Return three histograms over the time of the history: how many operations ended as ok, fail and info."""
        begins = find_invocations(self._history)
        ends = self._history.pair[begins]
        outcomes = np.where(ends < 0, INFO_CODE, self._history.type[ends])
        times = self.clock[np.where(ends < 0, begins, ends)]
        buckets = int(np.clip(len(begins) // 4, 20, _BUCKETS))
        return [
            np.histogram(times[outcomes == code], buckets, (0, self.end))[0].tolist()
            for code in (OK_CODE, FAIL_CODE, INFO_CODE)
        ]

    def describe_faults(self) -> list[dict[str, Any]]:
        """Return the faults for the timeline's script, as ``Fault`` objects of types.d.ts."""
        if len(self.faults) > _FAULTS:
            self.notes.append(f"The timeline has the first {_FAULTS:,} of {len(self.faults):,} faults.")
        return [
            {
                "kind": printable(fault.kind, _NAME),
                "begin": fault.start_ns - self.origin,
                "end": fault.end_ns - self.origin,
                "lasting": fault.has_duration or fault.kind == UPGRADE,
                "failed": fault.error is not None,
                "nodes": [printable(node, _NAME) for node in fault.targets[:_TARGETS]],
                "remark": printable(self._remark(fault), 160),
                "relayed": printable(scope.words) if (scope := raft_scope(fault)) else "",
            }
            for fault in self.faults[:_FAULTS]
        ]

    def _remark(self, fault: InjectedFault) -> str:
        if fault.error is not None:
            return f"failed: {printable(fault.error)}"
        has_evidence = fault.verified or not fault.measured  # other tools record none
        return "; ".join(filter(None, (plan_words(fault), "" if has_evidence else "not verified")))

    def describe_leaders(self, changes: Sequence[LeaderChange]) -> list[dict[str, Any]]:
        """Return the leaders of PD, of the story's regions and of the regions with most changes, for the script.

        Each dict has the ``group`` and its ``terms`` as (begin, end, node). Omissions are added to ``self.notes``.
        """
        terms = leader_terms(changes) if self.timed else {}
        groups = sorted(
            terms, key=lambda group: (group != "pd", group not in self._named_groups, -len(terms[group]), group)
        )[:_GROUPS]
        if left_out := len(terms) - len(groups):
            self.notes.append(f"The leaders of {count(left_out, 'other region')} are not drawn.")
        if any(len(terms[group]) > _TERMS for group in groups):
            self.notes.append(f"Only the first {_TERMS:,} leaders of a region are drawn.")
        return [
            {
                "group": "PD" if group == "pd" else printable(group, _NAME),
                "terms": [
                    (
                        term.begin - self.origin,
                        self.end if term.end is None else term.end - self.origin,
                        printable(term.node, _NAME),
                    )
                    for term in terms[group][:_TERMS]
                ],
            }
            for group in sorted(groups, key=lambda group: (group != "pd", len(group), group))
        ]

    def describe_states(self) -> list[tuple[int, int, str]]:
        """Return PD's states of DR Auto-Sync as (begin, end, state). Only a disaster records them."""
        rows = self._drill.rows if self._drill else []
        observed = [
            (row.aftermath.start_ns + round(at * SECOND) - self.origin, printable(state, _NAME))
            for row in rows
            if row.aftermath
            for at, state in row.aftermath.states
        ]
        return [(begin, end, state) for (begin, state), (end, _) in pairwise(observed)]

    def describe_incidents(self, numbers: dict[int, int]) -> list[dict[str, Any]]:
        """Return the kind, sentence, time span, operations and keys of each incident, for the timeline's script.

        ``numbers`` maps the position of an invocation in the history to its number in the timeline.
        """
        return [
            {
                "kind": lower_first(incident_title(incident)),
                "sentence": printable(incident.sentence),
                "span": None
                if incident.start_ns is None or incident.end_ns is None or not self.timed
                else (incident.start_ns - self.origin, incident.end_ns - self.origin),
                "ops": [numbers[at] for at in ops.values() if at in numbers],
                "keys": [describe(identity(key), 80) for key in incident.keys[:8]],
            }
            for incident, ops in self._incidents
        ]

    def describe_server_anomalies(self) -> list[tuple[int, int, str, str]]:
        """Return the begin, end, heading and sentence of each crash or stall that no incident shows."""
        return [
            (
                begin - self.origin,
                end - self.origin,
                lower_first(describe_anomaly(anomaly.name)[0]),
                gist_sentence(anomaly),
            )
            for begin, end, anomaly in self._of_servers
            if self.timed
        ]

    def describe_proofs(self, numbers: dict[int, int]) -> list[dict[str, Any]]:
        """Return the title, operations and edges of each anomaly, as ``Proof`` objects of types.d.ts.

        ``numbers`` has the number in the timeline of each kept position.
        """
        proofs = []
        for anomaly, positions in self._proofs:
            ops = {index: numbers[at] for index, at in positions.items() if at in numbers}
            edges = [edge for edge in anomaly.cycle if edge.source in ops and edge.target in ops]
            arrows = [(ops[edge.source], ops[edge.target], printable(edge.label, 12)) for edge in edges]
            title = printable(describe_anomaly(anomaly.name)[0], 100)
            proofs += [{"title": title, "ops": list(dict.fromkeys(ops.values())), "edges": arrows}] if ops else []
        return proofs

    def describe_processes(self, begins: Longs, threads: int) -> dict[str, Any]:
        """Return the process of each operation, the name and the lane of each process, and the names of the lanes.

        A lane is a row of the timeline. ``begins`` has the positions of the invocations. ``threads`` counts the client
        threads, 0 if that is not known.
        """
        history = self._history
        processes, firsts, of_op = np.unique(history.process[begins], return_index=True, return_inverse=True)
        given = {number: name for name, number in history.named_clients.items()}
        names = [printable(given.get(number, number), _NAME) for number in processes.tolist()]
        if 0 < threads <= _LANES:  # after an unknown outcome, a client goes on as another process
            lanes = (processes % threads).tolist()
            titles = [f"client {number}" for number in range(max(lanes, default=-1) + 1)]
        elif len(processes) <= _OWN_LANES:
            lanes = list(range(len(processes)))
            titles = [name if given else f"process {name}" for name in names]
        else:
            lasts = np.zeros(len(processes), np.int64)
            np.maximum.at(lasts, of_op, np.maximum(history.pair[begins], begins))
            lanes = _share_lanes(begins[firsts].tolist(), lasts.tolist())
            titles = [""] * (max(lanes) + 1)
        return {"process": of_op.tolist(), "processes": names, "laneOf": lanes, "lanes": titles}


def _without_band(anomalies: Sequence[Anomaly], incidents: Sequence[Incident]) -> list[tuple[int, int, Anomaly]]:
    """Return the anomalies that neither an operation nor an incident marks, each after its begin and its end."""
    marked = {(name, incident.start_ns, incident.end_ns) for incident in incidents for name in incident.anomalies}
    return [
        (anomaly.start_ns, anomaly.end_ns, anomaly)
        for anomaly in anomalies
        if anomaly.start_ns is not None and anomaly.end_ns is not None
        if not anomaly.ops and (anomaly.name, anomaly.start_ns, anomaly.end_ns) not in marked
    ]


def _share_lanes(firsts: Sequence[int], lasts: Sequence[int]) -> list[int]:
    """Return a timeline row for each process: the one that has been free longest, or else a new one.

    ``firsts`` and ``lasts`` have each process's first and last position. At ``_LANES`` rows, busy ones are reused.
    """
    lanes = [0] * len(firsts)
    busy: list[tuple[int, int]] = []  # until when, and which lane
    for process in sorted(range(len(firsts)), key=firsts.__getitem__):
        reuse = busy and (busy[0][0] < firsts[process] or len(busy) == _LANES)
        lanes[process] = heapq.heappop(busy)[1] if reuse else len(busy)
        heapq.heappush(busy, (lasts[process], lanes[process]))
    return lanes


class KeptOperations(NamedTuple):
    """The operations that are kept.

    Attributes:
        begins: the positions of their invocations, in order.
        windows: the first and the last position of the parts of the history of which every operation is kept; None if
            the whole history is.
    """

    begins: Longs
    windows: list[tuple[int, int]] | None


def find_invocations(history: History) -> Longs:
    """Return the positions at which clients invoked operations."""
    return np.flatnonzero((history.type == INVOKE_CODE) & (history.process != NEMESIS_CODE))


def select_operations(history: History, moments: Sequence[int], needed: Iterable[int], limit: int) -> KeptOperations:
    """Keep at most ``limit`` operations: all of them, or those in windows around the positions in ``moments``.

    There is at least one moment, the most important first. The invocations at ``needed`` are kept wherever they are.
    """
    begins = find_invocations(history)
    if len(begins) <= limit:
        return KeptOperations(begins, None)
    points = np.unique(list(dict.fromkeys(moments))[:_MOMENTS])
    ends = np.where(history.pair[begins] < 0, history.n, history.pair[begins])
    padded = np.concatenate(([-2 * history.n], points, [3 * history.n]))
    after = np.searchsorted(padded, begins)
    distance = np.maximum(np.minimum(begins - padded[after - 1], padded[after] - ends), 0)
    distance[np.isin(begins, list(needed))] = -1
    nearest = np.argsort(distance, kind="stable")
    radius = int(distance[nearest[limit]]) - 1  # every operation that comes this close is kept
    spans = [(max(point - radius, 0), min(point + radius, history.n - 1)) for point in points.tolist()]
    return KeptOperations(begins[np.sort(nearest[:limit])], merge_spans(spans) if radius >= 0 else [])
