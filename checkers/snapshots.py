"""Checks what timestamps promise: a read at a timestamp returns exactly the versions committed at or before it.

Most workloads note in ``ext`` which version of each key a transaction read, at which timestamp, and when it committed
(``workloads.parts.client``). So no order of versions has to be inferred. The anomalies:

- ``G1a``: a read returned a version of an operation that failed.
- ``stale-read``: a read missed a version that was committed at or before its timestamp.
- ``future-read``: a read returned a version that was committed after its timestamp.
- ``commit-before-start``: a transaction committed at a timestamp that is not above the one at which it read.
- ``duplicate-commit-ts``: two versions of one key have the same commit timestamp. For different keys this is legal.
- ``commit-order``: a transaction replaced one version of a key, but by their timestamps another one was there.

The outcome of some writes is unknown, so their commit timestamps are, too. Such a version was committed at or before
the earliest timestamp at which a read returned it. If no read did, nothing is concluded from it. If such a write may
have deleted a key, a later read may find the key absent.

tikv-client reveals no timestamps of reads, only those of commits.
"""

from __future__ import annotations

import functools
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.history import History

Key = int | str

_NEVER: Final = 2**64  # above all timestamps


class Version(NamedTuple):
    """A version of a key: when it was committed, where its writer completed, and whether this deleted the key."""

    commit_ts: int
    position: int
    deleted: bool = False


class SeenTxn(msgspec.Struct):
    """What the history notes of a transaction that succeeded.

    Attributes:
        position: the position of its completion.
        read_ts: the timestamp at which all its reads were made; None if the client does not reveal it.
        commit_ts: its commit timestamp; None if it wrote nothing.
        reads: the key and the writer of each version that it read.
        scanned: whether all keys without a read were absent.
        written: the keys that it wrote.
        deleted: those of them that it deleted.
    """

    position: int
    read_ts: int | None
    commit_ts: int | None
    reads: list[tuple[Key, str | None]]
    scanned: bool
    written: list[Key]
    deleted: frozenset[Key]

    @staticmethod
    def of(position: int, notes: Mapping[str, Any]) -> SeenTxn:
        """Read the notes of a transaction.

        A pessimistic one reads each key when it locks it. Only a commit proves that it still held all locks at its last
        for_update_ts, so that nothing it had read had changed by then.
        """
        commit_ts = notes.get("commit_ts")
        read_ts = notes.get("start_ts")
        if locked_at := notes.get("for_update_ts"):
            read_ts = locked_at if commit_ts else None
        return SeenTxn(
            position,
            read_ts,
            commit_ts,
            notes.get("reads", []),
            notes.get("scanned", False),
            list(dict.fromkeys(notes.get("written", []))),  # older versions named a key once for each write
            frozenset(notes.get("deleted", ())),
        )


class Timelines:
    """The versions of all keys in the order of their commit timestamps."""

    def __init__(self) -> None:
        self.versions: dict[Key, list[Version]] = defaultdict(list)
        self._times: dict[Key, list[int]] = {}  # the commit timestamps of the versions
        self._of_writer: dict[str, Version] = {}
        self._seen_at: dict[tuple[Key, str], int] = {}  # of versions without a timestamp: the earliest read

    def add(self, txn: SeenTxn, writer: str) -> None:
        """Add the versions that a transaction has committed."""
        if txn.commit_ts is not None:
            version = self._of_writer[writer] = Version(txn.commit_ts, txn.position)
            for key in txn.written:
                self.versions[key].append(version._replace(deleted=True) if key in txn.deleted else version)

    def sort(self, txns: list[SeenTxn]) -> None:
        """Sort the versions, after all were added. If one has no commit_ts, note the earliest read that returned it."""
        for key, versions in self.versions.items():
            versions.sort()
            self._times[key] = [version.commit_ts for version in versions]
        for txn in txns:
            if txn.read_ts is None:
                continue
            for key, writer in txn.reads:
                if writer and writer not in self._of_writer:
                    self._seen_at[key, writer] = min(self._seen_at.get((key, writer), _NEVER), txn.read_ts)

    def has_commit(self, writer: str | None) -> bool:
        """Return whether an operation that succeeded has the commit of this writer."""
        return writer in self._of_writer

    def committed(self, key: Key, writer: str | None) -> int | None:
        """Return the commit_ts of a version, or else the latest that it can have; None if nothing is known of it."""
        if not writer:
            return -1
        version = self._of_writer.get(writer)
        return version.commit_ts if version else self._seen_at.get((key, writer))

    def newest(self, key: Key, ts: int) -> Version | None:
        """Return the newest version of a key that was committed at or before ``ts``."""
        place = bisect_right(self._times.get(key, ()), ts)
        return self.versions[key][place - 1] if place else None


class UnknownDeletions:
    """The keys that operations of unknown outcome may have deleted. Few histories need them, so they are read late."""

    def __init__(self, history: History) -> None:
        self._history = history

    def explain(self, key: Key, txn: SeenTxn) -> bool:
        """Whether such an operation began before the end of a transaction, which found the key absent."""
        return min(self._since.get(key, _NEVER), self._since.get(None, _NEVER)) < txn.position

    @functools.cached_property
    def _since(self) -> dict[Key | None, int]:
        """Where the first operation began that may have deleted each key; None stands for any key.

        An operation that did not get as far as its commit, or whose client died, does not say what it wrote. It may
        have deleted something if another one of its name has, or if none of its name has succeeded.
        """
        history, since = self._history, {}
        deleting, successful = set(), set()
        for op in history.ops(OK_CODE):
            successful.add(op.f)
            if any(notes.get("deleted") for notes in _transactions(op)):
                deleting.add(op.f)
        calls = calls_of(history)
        for invoked, completed in zip(*calls.where(calls.outcome == INFO_CODE)[:2], strict=True):
            op = history.op(int(max(invoked, completed)))
            keys = {key for notes in _transactions(op) for key in notes.get("deleted", ())}
            if "writer" not in (op.ext or {}) and (op.f in deleting or op.f not in successful):
                keys.add(None)
            for key in keys:
                since.setdefault(key, int(invoked))
        return since


def _transactions(op: Op) -> Iterator[Mapping[str, Any]]:
    """Return the notes of each transaction of an operation, the last one at the end."""
    if op.ext:
        yield from op.ext.get("earlier", ())
        yield op.ext


class Snapshots:
    """The checker of timestamps."""

    name = "snapshots"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Judge a ``harness.history.history.History``. Anomalies that the requested models allow are no failure."""
        timelines, txns, named = Timelines(), [], False
        for op in history.ops(OK_CODE):
            for notes in _transactions(op) if op.process != NEMESIS else ():
                txns.append(txn := SeenTxn.of(op.index, notes))
                timelines.add(txn, notes.get("writer", ""))
                named |= "writer" in notes  # older versions noted neither writers nor timestamps of reads
        timelines.sort(txns)
        deletions = UnknownDeletions(history)
        evidence = FoundAnomalies(history.pair)
        narrator = _Narrator(history)
        for name, found in {
            "commit-before-start": _early_commits(txns),
            "duplicate-commit-ts": _duplicates(timelines),
            "commit-order": _misordered(timelines, txns, deletions),
        }.items():
            evidence.add_all(name, list(found), getattr(narrator, name.replace("-", "_")))
        evidence.add_all("G1a", list(_aborted_reads(history, timelines, txns)), narrator.aborted_read)
        misreads = list(_misreads(timelines, txns, deletions))
        for name in ("stale-read", "future-read"):
            evidence.add_all(name, [each for each in misreads if each.name == name], narrator.misread)
        dated = sum(txn.read_ts is not None for txn in txns)
        broken = {model for name in evidence.counts for model in rules_out(name)}
        is_allowed = bool(context.models) and broken.isdisjoint(context.models)
        return Verdict(
            self.name,
            valid=not evidence.counts or is_allowed,
            anomalies=evidence.anomalies,
            counts=dict(evidence.counts),
            details={"transactions": len(txns), "with_read_timestamp": dated},
            note="" if dated or not named else "the client library reveals no timestamps of reads",
            rest=True,
        )


def _aborted_reads(history: History, timelines: Timelines, txns: list[SeenTxn]) -> Iterator[tuple[SeenTxn, Key, int]]:
    """Find reads of what a failed operation wrote; yield the key and the position of the failure, too."""
    failed = {
        (key, notes.get("writer")): op.index
        for op in history.ops(FAIL_CODE)
        for notes in _transactions(op)
        for key in notes.get("written", ())
    }
    # In older histories, a client that was restarted used its names again.
    reused = {notes.get("writer") for op in history.ops(INFO_CODE) for notes in _transactions(op)}
    for txn in txns if failed else ():
        for key, writer in txn.reads:
            if (key, writer) in failed and not timelines.has_commit(writer) and writer not in reused:
                yield txn, key, failed[key, writer]


def _early_commits(txns: list[SeenTxn]) -> Iterator[SeenTxn]:
    for txn in txns:
        if txn.read_ts is not None and txn.commit_ts is not None and txn.commit_ts <= txn.read_ts:
            yield txn


def _duplicates(timelines: Timelines) -> Iterator[tuple[Key, Version, Version]]:
    for key, versions in timelines.versions.items():
        for one, two in pairwise(versions):
            if one.commit_ts == two.commit_ts:
                yield key, one, two


def _misordered(
    timelines: Timelines, txns: list[SeenTxn], deletions: UnknownDeletions
) -> Iterator[tuple[SeenTxn, Key, int, Version | None]]:
    """Find transactions that read one version of a key and, by the timestamps, replaced another."""
    for txn in txns:
        written = set(txn.written) if txn.commit_ts is not None else ()
        for key, writer in txn.reads if written else ():
            seen = timelines.committed(key, writer) if key in written else None
            if seen is None or txn.commit_ts is None:
                continue
            replaced = timelines.newest(key, txn.commit_ts - 1)
            if seen >= txn.commit_ts or _differs(replaced, key, seen, txn, deletions):
                yield txn, key, seen, replaced


def _differs(version: Version | None, key: Key, seen: int, txn: SeenTxn, deletions: UnknownDeletions) -> bool:
    """Whether a transaction should have seen this version, the newest one, instead of the one committed at ``seen``."""
    if version is None or version.commit_ts <= seen:
        return False
    return seen >= 0 or not (version.deleted or deletions.explain(key, txn))


class Misread(NamedTuple):
    """A read of a key that does not fit its timestamp, and the version that shows this."""

    name: str
    txn: SeenTxn
    key: Key
    seen: int  # when the version that was read was committed, at the latest; -1: the key was absent
    witness: Version | None


def _misreads(timelines: Timelines, txns: list[SeenTxn], deletions: UnknownDeletions) -> Iterator[Misread]:
    for txn in txns:
        ts = txn.read_ts
        if ts is None:
            continue
        own = {key for key, _ in txn.reads}
        absent = [(key, None) for key in timelines.versions if key not in own] if txn.scanned else []
        for key, writer in (*txn.reads, *absent):
            seen = timelines.committed(key, writer)
            newest = timelines.newest(key, ts)
            if seen is None:
                continue
            if seen > ts:
                yield Misread("future-read", txn, key, seen, None)
            elif _differs(newest, key, seen, txn, deletions):
                yield Misread("stale-read", txn, key, seen, newest)


class _Narrator:
    """Explains anomalies in sentences that name operations."""

    def __init__(self, history: HistoryLike) -> None:
        self._history = history

    def _name(self, position: int) -> str:
        op = self._history.op(position)
        return f"the {op.f} by process {op.process} (index {self._history.number(position)})"

    def aborted_read(self, found: tuple[SeenTxn, Key, int]) -> Explained:
        """Explain a read of what a failed operation wrote."""
        txn, key, failure = found
        text = f"{self._name(txn.position)} read the version of key {key!r} that {self._name(failure)} wrote"
        return [txn.position, failure], f"{text}, although that operation failed"

    def commit_before_start(self, txn: SeenTxn) -> Explained:
        """Explain a transaction that committed before it read."""
        text = f"{self._name(txn.position)} read at timestamp {txn.read_ts}, but committed at {txn.commit_ts}"
        return [txn.position], text

    def duplicate_commit_ts(self, found: tuple[Key, Version, Version]) -> Explained:
        """Explain two versions with one timestamp."""
        key, one, two = found
        text = f"{self._name(one.position)} and {self._name(two.position)} both wrote key {key!r}"
        return [one.position, two.position], f"{text} and committed at timestamp {one.commit_ts}"

    def commit_order(self, found: tuple[SeenTxn, Key, int, Version | None]) -> Explained:
        """Explain a transaction that replaced another version than the timestamps say."""
        txn, key, seen, replaced = found
        text = f"{self._name(txn.position)} committed at {txn.commit_ts}, and replaced the version of key {key!r} "
        text += f"that was committed at {seen}" if seen >= 0 else "that did not exist yet"
        if replaced is None or replaced.commit_ts <= seen:
            return [txn.position], f"{text}, which is not earlier"
        other = f"although {self._name(replaced.position)} had written the key at {replaced.commit_ts}"
        return [txn.position, replaced.position], f"{text}, {other}"

    def misread(self, found: Misread) -> Explained:
        """Explain a read that does not fit its timestamp."""
        text = f"{self._name(found.txn.position)} read key {found.key!r} at timestamp {found.txn.read_ts}"
        if found.witness is None:
            return [found.txn.position], f"{text}, and got a version that was committed later, at {found.seen}"
        got = f"got the version committed at {found.seen}" if found.seen >= 0 else "found it absent"
        other = f"although {self._name(found.witness.position)} had written it at {found.witness.commit_ts}"
        return [found.txn.position, found.witness.position], f"{text} and {got}, {other}"
