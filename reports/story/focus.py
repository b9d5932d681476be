"""Finds in the history the key of a story's anomaly, and the few transactions that matter."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from quorumquake.checkers.deep.cold_keys import CHANGED, steps_of
from quorumquake.checkers.incidents.bank import is_bank, read_bank
from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.checkers.incidents.sources import calls_at, read_versions
from quorumquake.checkers.incidents.versions import Key, TracedTxn, TracedVersions, ancestors
from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.core.text import printable, upper_first
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.story.model import StoryTxn
from quorumquake.reports.words.operations import views

_TRANSACTIONS: Final = 4  # of one story
_CONTEXT: Final = 600  # how many entries before a transaction are searched for the writers of its versions
_EXPLANATION: Final = 400  # characters; a longer one is left to the proof


@dataclass
class Focus:
    """The part of a history that a story is about.

    Attributes:
        key: as sentences name it, ``account 7``; empty if the history singles out none.
        reader: the transaction that got a wrong version of the key.
        writer: the transaction whose write the reader missed.
        source: the transaction whose version the reader got instead.
        written_after: a timestamp from just before the writer began, if the history lacks the writer's timestamps.
    """

    sentence: str
    transactions: list[StoryTxn] = field(default_factory=list)
    key: str = ""
    reader: StoryTxn | None = None
    writer: StoryTxn | None = None
    source: StoryTxn | None = None
    written_after: int = 0


def find_focus(anomaly: Anomaly, results: Results, history: History) -> Focus:
    """Return the transactions of an anomaly and, if one of them missed a write, their roles and the key."""
    if anomaly.name == CHANGED:
        return _cold_key_focus(anomaly, history)
    own = upper_first(anomaly.text)
    general = gist_sentence(anomaly) if anomaly.cycle or len(own) > _EXPLANATION else own
    positions = [op.position for op in views(history, anomaly.ops[:_TRANSACTIONS]).values()]
    if not positions:
        return Focus(general)
    versions = _versions_around(positions, results, history)
    by_position = {txn.begin: txn for txn in versions.txns}
    txns = [by_position.get(position, TracedTxn(position)) for position in positions]
    miss = next(_missed_writes(txns, versions), None) if anomaly.rules_out else None
    if miss:
        return _miss_focus(history, *miss)
    story_txns = [_story_txn(history, txn) for txn in txns]
    if txns[0].absent:
        key = _key_name(history, min(txns[0].absent))
        return Focus(
            f"{story_txns[0].label} found no record of {key}, which exists.", story_txns, key, reader=story_txns[0]
        )
    shared = [key for txn in txns for key, version in txn.reads.items() if version in txns]
    return Focus(general, story_txns, _key_name(history, shared[0]) if shared and not anomaly.cycle else "")


def _versions_around(positions: Sequence[int], results: Results, history: History) -> TracedVersions:
    if history.implied.any() or history.times is not None:  # the entries may not be in the order of time
        return TracedVersions([], {})
    spans = [np.arange(max(at - _CONTEXT, 0), at + 1) for at in positions]
    near = np.unique(np.concatenate(spans))
    calls = calls_at(history, near[(history.type[near] == INVOKE_CODE) & (history.process[near] >= 0)].tolist())
    if is_bank(history):
        return read_bank(history, calls)
    return read_versions(history, calls, results.kind or results.workload, is_run=bool(results.workload), whole=False)


def _missed_writes(txns: Sequence[TracedTxn], versions: TracedVersions) -> Iterator[tuple[TracedTxn, TracedTxn, Key]]:
    """Yield (reader, writer, key) for the writes that one of ``txns`` missed; writers among ``txns`` come first."""
    readers = sorted((txn for txn in txns if txn.outcome != FAIL), key=lambda txn: -txn.end)
    pairs = [
        (reader, writer, key)
        for reader in readers
        for writer in txns
        for key in writer.writes
        if writer is not reader and key in reader.reads and reader.reads[key] in list(ancestors(key, writer))[1:]
    ]
    for reader, writer, key in pairs:
        if reader.must_see(writer) or writer in reader.reads.values():
            yield reader, writer, key
    for reader, writer, key in pairs:
        if key in reader.writes and reader.reads[key] is writer.writes[key]:  # a lost update
            yield reader, writer, key
    for reader in readers:
        for key, version in reader.reads.items():
            if key not in reader.absent:
                yield from (
                    (reader, successor, key)
                    for successor in versions.successors(key, version)
                    if reader.must_see(successor)
                )
        yield from _torn_transfers(reader)


def _torn_transfers(reader: TracedTxn) -> Iterator[tuple[TracedTxn, TracedTxn, Key]]:
    """Yield the transfers that a read saw in only one of their accounts, even if their client died unrecorded."""
    lines = {key: list(ancestors(key, version)) for key, version in reader.reads.items() if key not in reader.absent}
    for writer in dict.fromkeys(txn for line in lines.values() for txn in line):
        for key in writer.money:
            line = lines.get(key, [])
            if writer not in line and any(ancestor.outcome == OK and ancestor.end < writer.begin for ancestor in line):
                yield reader, writer, key


def _miss_focus(history: History, reader: TracedTxn, writer: TracedTxn, key: Key) -> Focus:
    name = _key_name(history, key)
    missing = _story_txn(history, reader, "missed the write")
    missed = _story_txn(history, writer, "wrote the version that was due")
    version = reader.reads[key]
    source = _story_txn(history, version, "wrote the version that was read") if version.begin >= 0 else None
    start = f"{missing.label} read {name} and missed the write of {missed.label}"
    if key in reader.writes and version is writer.writes.get(key):
        sentence = f"{missed.label} and {missing.label} both replaced the same version of {name}."
    elif writer.outcome == OK and reader.fresh and writer.end < reader.begin:
        sentence = f"{start}, which was acknowledged before {missing.label} began."
    elif reader.must_see(writer):
        sentence = f"{start}, whose commit_ts is not above the timestamp of the read."
    else:
        sentence = f"{start}, although its snapshot includes another write of {missed.label}."
    return Focus(sentence, [missing, missed], name, missing, missed, source)


def _key_name(history: History, key: Key) -> str:
    return f"{'account' if is_bank(history) else 'key'} {printable(key, 60)}"


def _story_txn(history: History, txn: TracedTxn, role: str = "") -> StoryTxn:
    [op] = views(history, [history.number(txn.begin)]).values()
    title = ", ".join([op.title, *op.facts]) if op.has_result else op.title
    return StoryTxn(op.index, op.label, title, role, op.outcome, op.begin_ns, op.end_ns, txn.start_ts, txn.commit_ts)


def _cold_key_focus(anomaly: Anomaly, history: History) -> Focus:
    """Return the focus on a cold key. Its operations are steps of the nemesis: the last write, and the read."""
    story_txns: list[StoryTxn] = []
    steps = steps_of(history)
    ids = {entry.value["id"] for entry in steps if history.number(entry.index) in anomaly.ops}
    ops = [entry for entry in steps if entry.value["id"] in ids and "ts" in entry.value]
    for op in reversed(ops):
        step = op.value
        began = next(entry for entry in steps if entry.value["id"] == step["id"])
        start_ts = None if story_txns else step["ts"]
        role = "wrote the version that was due" if story_txns else "got a wrong version"
        label, title = f"step {step['id']}", f"{step['do']} of cold keys"
        index = history.number(began.index)
        story_txns.append(StoryTxn(index, label, title, role, OK, began.time, op.time, start_ts, is_of_client=False))
    key = next((f"cold key {number}" for number in anomaly.about.keys), "")
    sentence = anomaly.explanation.replace(f"{CHANGED}: the", "The", 1)
    writer = story_txns[1] if len(story_txns) > 1 else None
    return Focus(sentence, story_txns, key, story_txns[0], writer, written_after=ops[0].value["ts"])
