"""Builds the story of a finding from the history and from the evidence in the run folder."""

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.incidents.coincidences import disasters_behind, fault_sentence
from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.checkers.run.outline import LongHistory
from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import faults_of, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.history.mvcc_records import Capture, KeyRecords, read_captures
from quorumquake.harness.history.request_notes import REQUEST_ROUND
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.spec import spec_content
from quorumquake.reports.servers.leaders import read_leaders
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.story.cause import Place, add_cause
from quorumquake.reports.story.clues import Clue, conflict_clues, lock_clues
from quorumquake.reports.story.crash import add_crash
from quorumquake.reports.story.events import Change, lines_naming, region_events, region_lines
from quorumquake.reports.story.faults import request_faults, split_faults
from quorumquake.reports.story.focus import Focus, find_focus
from quorumquake.reports.story.model import Step, Story, StoryFault
from quorumquake.reports.story.names import Names
from quorumquake.reports.story.read_clues import read_clues
from quorumquake.reports.story.record import Record
from quorumquake.reports.story.requests import StoryRequests, ended, with_traced_timestamps
from quorumquake.reports.story.steps import MOST_REQUESTS, request_steps
from quorumquake.reports.story.versions import KeyVersions
from quorumquake.reports.words.verdicts import describe_anomaly, exits_in, leading_anomaly

_BEFORE_NS: Final = 5 * SECOND  # how long before the first transaction a fault may count
_TABLES: Final = 2
_EVENTS: Final = 60
_ELECTIONS: Final = 3  # the most elections in the short form of a story
_LINES: Final = 40  # log lines that name the timestamps or the key; the same limit for lines on the regions


def build_story(folder: RunFolder | None, results: Results, history: History) -> Story | None:
    """Return the story of a run, or of a history without a folder; None if it is valid or has no anomaly.

    It raises no error: ``Story.missing`` says what went wrong.
    """
    if results.valid is True or not results.anomalies():
        return None
    if parse_cluster(results.cluster).simulated:
        folder = None  # it has no evidence besides the history
    anomaly = leading_anomaly(results)
    story = Story(results.anomalies().index(anomaly), *describe_anomaly(anomaly.name))
    try:
        place = _fill(story, anomaly, folder, results, history)
        _add_disasters(story, anomaly, history)
        named = Place(anomaly.about.regions)
        story.regions = sorted((place or named).regions)
        add_cause(story, anomaly, place or named, results.broken_rules())
        for amend in declared("story_additions") if folder else ():
            amend(story, anomaly, folder)
    except Exception as error:  # noqa: BLE001 (the verdict and its proof stand without the story)
        story.missing.append(f"The story is incomplete: {type(error).__name__}: {printable(str(error))}.")
    return story


def _add_disasters(story: Story, anomaly: Anomaly, history: History) -> None:
    """Put the disasters that led to the anomaly first among the story's faults."""
    first = [
        StoryFault(disaster.kind, fault_sentence(disaster))
        for disaster in disasters_behind(anomaly, faults_of(history))
    ]
    story.touching = [*first, *(fault for fault in story.touching if fault not in first)]
    story.coinciding = [fault for fault in story.coinciding if fault not in first]


def _fill(story: Story, anomaly: Anomaly, folder: RunFolder | None, results: Results, history: History) -> Place | None:
    """Fill the story. Return the key and the regions, if the evidence on its transactions was read."""
    common = history
    if isinstance(history, LongHistory):
        if folder is None:
            return None
        common = history.part(None)
        history = history.part(anomaly.epoch) if isinstance(anomaly.epoch, int) else common
    if end := next((server_exit for server_exit in exits_in(results) if server_exit.is_reported_by(anomaly)), None):
        add_crash(story, end, anomaly.about.regions, faults_of(common), NodeLogs.open(folder) if folder else None)
        return None
    if any(tell(story, anomaly, history, folder) for tell in declared("stories")):
        return None
    focus = find_focus(anomaly, results, history)
    story.title += f": {focus.key}" if focus.key else ""
    story.sentence, story.transactions = focus.sentence, focus.transactions
    story.touching = [StoryFault(REQUEST_ROUND, sentence) for sentence in anomaly.requests or ()]
    if folder and focus.transactions:
        return _Evidence(story, anomaly, focus, folder, history).add_all(common)
    return None


class _Evidence:
    """Adds the trace, the records and the logs of a run to a story."""

    def __init__(self, story: Story, anomaly: Anomaly, focus: Focus, folder: RunFolder, history: History) -> None:
        self._story = story
        trace = RequestTrace(folder)
        self._focus = focus = with_traced_timestamps(focus, trace, history)
        story.transactions = focus.transactions
        self._folder = folder
        self._history = history
        self._logs = NodeLogs.open(folder)
        self._saved = self._read_records()
        owners = list(anomaly.about.transactions)
        self._timestamps = {*owners, *(ts for txn in focus.transactions for ts in (txn.start_ts, txn.commit_ts) if ts)}
        self._requests = StoryRequests(trace, history, focus, owners, [records.key for _, records in self._saved])
        story.missing += trace.gaps()
        if trace and not self._requests.all:
            story.missing.append("The trace has no request of these operations.")
        self._begin = min(txn.begin_ns for txn in focus.transactions)
        ends = [txn.end_ns or txn.begin_ns for txn in focus.transactions]
        self._end = max([*ends, *(ended(request) for request in self._requests.all if request.type == "Prewrite")])

    def add_all(self, common: History) -> Place:
        """Fill the story, and return its key and regions. ``common`` is the history that has the faults."""
        story, requests = self._story, self._requests
        saved = self._own_records()
        writes = [request for request in requests.all if request.type == "Prewrite"]
        regions = {request.region for request in requests.on_key()} or {
            records.region.id for _, records in saved if records.region
        }
        lines = region_lines(self._logs, regions | {request.region for request in writes}, self._end + SECOND)
        spec = spec_content(self._folder)
        nodes = node_names(spec.get("description"), common)
        for address, node in nodes.items():
            story.sentence = story.sentence.replace(f" {address} ", f" {node} ")
        versions = [KeyVersions(capture, records, self._focus) for capture, records in saved]
        story.versions = [key_versions.table() for key_versions in versions]
        record = Record(
            requests,
            region_events(lines),
            Names(self._history, story.transactions, nodes),
            faults_of(common),
            locked={store: ts for key_versions in versions for store, ts in key_versions.locked().items()},
            lacking=[store for key_versions in versions for store in key_versions.lacking()],
        )
        story.store = record.names.store(requests.read) if requests.read else ""

        clues = [*lock_clues(record), *read_clues(record), *conflict_clues(record)]
        clues += [clue for key_versions in versions for clue in key_versions.clues()]
        story.observed = list(dict.fromkeys(clue.observed for clue in clues))
        story.inferred = [clue.inferred for clue in clues if clue.inferred][:1]  # the others follow from the first
        cited = [evidence for clue in clues for evidence in clue.cites if isinstance(evidence, TracedRequest)]
        regions |= {request.region for request in cited}
        steps = [*request_steps(requests, cited, record.names), *self._event_steps(record, clues, regions)]
        story.steps = sorted(steps, key=lambda step: step.time)
        if len(requests.all) > MOST_REQUESTS:
            story.missing.append(f"Of {len(requests.all):,} requests, the table has the first and the central ones.")

        stores = {record.names.store(request) for request in (*requests.on_key(), *cited)}
        since = min([self._begin, *(step.time for step in steps)])  # a clue may cite an earlier change of leaders
        faults = in_force(record.faults, max(since, self._begin - _BEFORE_NS), self._end)
        touching, story.coinciding = split_faults(faults, regions, stores)
        story.touching = [*(request_faults(record, cited) if requests.all else story.touching), *touching]

        words = [*map(str, self._timestamps), *(f"key={records.encoded}" for _, records in saved if records.encoded)]
        named = [line for line in lines_naming(self._logs, words, self._end + SECOND) if line.time >= self._begin]
        during = [line for line in lines if self._begin <= line.time <= self._end]
        story.logs = sorted(dict.fromkeys([*named[:_LINES], *during[-_LINES:]]), key=lambda line: line.time)
        if self._logs is None:
            story.missing.append("This run has no logs of its servers.")
        return Place(regions or {request.region for request in requests.all}, requests.key)

    def _read_records(self) -> list[tuple[Capture, KeyRecords]]:
        try:
            captures = read_captures(self._folder)
        except UsageError as error:
            self._story.missing.append(f"The MVCC records cannot be shown: {error}.")
            return []
        reasons = dict.fromkeys(capture.missing.rstrip(".") for capture in captures if capture.missing)
        self._story.missing += [f"MVCC records were not saved: {reason}." for reason in reasons]
        if not captures:
            self._story.missing.append("This run has no MVCC records.")
        return [(capture, records) for capture in captures for records in capture.keys]

    def _own_records(self) -> list[tuple[Capture, KeyRecords]]:
        """Return the records of the story's keys, each from the first capture after the anomaly that has any."""

        def rank(saved: tuple[Capture, KeyRecords]) -> tuple[bool, bool]:
            capture, records = saved
            return all(replica.missing for replica in records.replicas), capture.time < self._end

        key = self._requests.key
        found: dict[bytes, tuple[Capture, KeyRecords]] = {}
        for capture, records in sorted(self._saved, key=rank):
            if records.key == key or (key is None and not self._timestamps.isdisjoint(records.around)):
                found.setdefault(records.key, (capture, records))
        if self._saved and not found:
            self._story.missing.append("records.json has only the keys of other anomalies.")
        return list(found.values())[:_TABLES]

    def _event_steps(self, record: Record, clues: Sequence[Clue], regions: set[int]) -> list[Step]:
        """Return the events of the regions during the story; without logs, the changes of leaders that PD reported."""
        if not record.events:
            groups = {f"region {region}" for region in regions}
            return [
                Step(change.time, change.node, "is leader, says PD (up to a second late)", change.what)
                for change in read_leaders(self._folder)
                if change.node and change.what in groups and self._begin <= change.time <= self._end + SECOND
            ][-_ELECTIONS:]
        during = [
            event for event in record.events if event.region in regions and self._begin <= event.time <= self._end
        ]
        central = [event for event in record.events if any(event in clue.cites for clue in clues)]
        central += [event for event in during if event.change is Change.LEADS][-_ELECTIONS:]
        return [event.step(is_central=event in central) for event in dict.fromkeys([*during[-_EVENTS:], *central])]
