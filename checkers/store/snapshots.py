"""Checks what timestamps promise: a read at a timestamp returns exactly the versions committed at or before it.

The history says which version each read saw (``checkers.seen``), so no order has to be inferred. The anomalies:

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

import functools
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise
from typing import Any, Final, NamedTuple

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.invariants import Finding
from quorumquake.checkers.mentions import naming
from quorumquake.checkers.seen import Key, SeenTxn
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import NEMESIS, transactions_in
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.history import History

_NEVER: Final = 2**64  # above all timestamps


class CommittedVersion(NamedTuple):
    """A version of a key: when it was committed, where its writer completed, and whether this deleted the key."""

    commit_ts: int
    position: int
    deleted: bool = False


class CommitTimelines:
    """The versions of all keys in the order of their commit timestamps."""

    def __init__(self) -> None:
        self.versions: dict[Key, list[CommittedVersion]] = defaultdict(list)
        self._times: dict[Key, list[int]] = {}  # the commit timestamps of the versions
        self._of_writer: dict[str, CommittedVersion] = {}
        self._seen_at: dict[tuple[Key, str], int] = {}  # of versions without a timestamp: the earliest read

    def add(self, txn: SeenTxn) -> None:
        """Add the versions that a transaction has committed."""
        if txn.commit_ts is not None:
            version = self._of_writer[txn.writer or ""] = CommittedVersion(txn.commit_ts, txn.position)
            for key in txn.written:
                self.versions[key].append(version._replace(deleted=True) if key in txn.deleted else version)

    def sort(self, txns: list[SeenTxn]) -> None:
        """Sort each key's versions by commit_ts; call it after all were added.

        For each version without a known commit_ts, record the lowest timestamp at which one of ``txns`` read it.
        """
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
        """Return whether the transaction named ``writer`` has an acknowledged commit with a known timestamp."""
        return writer in self._of_writer

    def committed(self, key: Key, writer: str | None) -> int | None:
        """Return the commit_ts of a version, or else the latest that it can have; None if nothing is known of it."""
        if not writer:
            return -1
        version = self._of_writer.get(writer)
        return version.commit_ts if version else self._seen_at.get((key, writer))

    def newest(self, key: Key, ts: int) -> CommittedVersion | None:
        """Return the newest version of a key that was committed at or before ``ts``."""
        place = bisect_right(self._times.get(key, ()), ts)
        return self.versions[key][place - 1] if place else None


class UnknownDeletions:
    """The keys that operations of unknown outcome may have deleted. Few histories need them, so they are read late."""

    def __init__(self, history: History) -> None:
        self._history = history

    def explain(self, key: Key, txn: SeenTxn) -> bool:
        """Whether a deletion of unknown outcome can explain that ``txn`` found ``key`` absent."""
        return min(self._since.get(key, _NEVER), self._since.get(None, _NEVER)) < txn.position

    @functools.cached_property
    def _since(self) -> dict[Key | None, int]:
        """Where the first operation began that may have deleted each key; None stands for any key.

        An operation that did not get as far as its commit, or whose client died, does not say what it wrote. It may
        have deleted something if another one of its name has, or if none of its name has succeeded. A successful
        deletion counts too if its timestamp is unknown, as when TiDB died right after the commit.
        """
        history = self._history
        since: dict[Key | None, int] = {}
        deleting = set()
        successful = set()
        for op in history.ops(OK_CODE):
            successful.add(op.f)
            for notes in transactions_in(op):
                for key in notes.get("deleted", ()):
                    deleting.add(op.f)
                    if not notes.get("commit_ts"):
                        since[key] = min(since.get(key, _NEVER), int(history.pair[op.index]))
        calls = calls_of(history)
        for invoked, completed in zip(*calls.where(calls.outcome == INFO_CODE)[:2], strict=True):
            op = history.op(int(max(invoked, completed)))
            keys = {key for notes in transactions_in(op) for key in notes.get("deleted", ())}
            if "writer" not in (op.ext or {}) and (op.f in deleting or op.f not in successful):
                keys.add(None)
            for key in keys:
                since[key] = min(since.get(key, _NEVER), int(invoked))
        return since


class _Shared(dict[Any, Any]):
    def __missing__(self, value: Any) -> Any:
        self[value] = value
        return value


class Snapshots:
    """Checks that a read at a timestamp returns exactly the versions committed at or before that timestamp."""

    name = "snapshots"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Compare all reads with the commit timestamps. Anomalies that the requested models allow are no failure."""
        timelines = CommitTimelines()
        txns = []
        named = False
        shared = _Shared().__getitem__
        for op in history.ops(OK_CODE):
            if op.process == NEMESIS:
                continue
            for notes in transactions_in(op):
                txns.append(txn := SeenTxn.of(op.index, notes, shared))
                timelines.add(txn)
                named |= "writer" in notes  # older versions noted neither writers nor timestamps of reads
        timelines.sort(txns)
        evidence = FoundAnomalies(history.pair)
        for name, ops, text, *facts in _Contradictions(history, timelines, txns):
            evidence.add_stated(name, ops, text, *facts)
        dated = sum(txn.read_ts is not None for txn in txns)
        broken = {model for name in evidence.counts for model in rules_out(name)}
        is_allowed = bool(context.models) and broken.isdisjoint(context.models)
        return evidence.verdict(
            self.name,
            valid=not evidence.counts or is_allowed,
            details={"transactions": len(txns), "with_read_timestamp": dated},
            note="" if dated or not named else "the client library reveals no timestamps of reads",
        )


class _Contradictions:
    """Yields what contradicts the timestamps, one kind of anomaly after the other."""

    def __init__(self, history: History, timelines: CommitTimelines, txns: list[SeenTxn]) -> None:
        self._history = history
        self._timelines = timelines
        self._txns = txns
        self._deletions = UnknownDeletions(history)
        self._names: dict[int, str] = {}

    def __iter__(self) -> Iterator[Finding]:
        for find in (self._early_commits, self._duplicates, self._misordered, self._aborted_reads, self._misreads):
            yield from find()

    def _name(self, position: int) -> str:
        if position not in self._names:
            op = self._history.op(position)
            self._names[position] = f"the {op.f} by process {op.process} (index {self._history.number(position)})"
        return self._names[position]

    def _early_commits(self) -> Iterator[Finding]:
        for txn in self._txns:
            if txn.read_ts is not None and txn.commit_ts is not None and txn.commit_ts <= txn.read_ts:
                text = f"{self._name(txn.position)} read at timestamp {txn.read_ts}, but committed at {txn.commit_ts}"
                yield "commit-before-start", [txn.position], text, naming(at=[txn.read_ts, txn.commit_ts])

    def _duplicates(self) -> Iterator[Finding]:
        for key, versions in self._timelines.versions.items():
            for one, two in pairwise(versions):
                if one.commit_ts == two.commit_ts:
                    text = f"{self._name(one.position)} and {self._name(two.position)} both wrote key {key!r}"
                    text += f" and committed at timestamp {one.commit_ts}"
                    yield "duplicate-commit-ts", [one.position, two.position], text, naming(key, at=[one.commit_ts])

    def _misordered(self) -> Iterator[Finding]:
        """Find transactions that read one version of a key and, by the timestamps, replaced another."""
        for txn in self._txns:
            written = set(txn.written) if txn.commit_ts is not None else ()
            if not written:
                continue
            for key, writer in txn.reads:
                seen = self._timelines.committed(key, writer) if key in written else None
                if seen is None or txn.commit_ts is None:
                    continue
                other = self._missed(txn, key, seen, txn.commit_ts - 1)
                if not other and seen < txn.commit_ts:
                    continue
                text = f"{self._name(txn.position)} committed at {txn.commit_ts}, and replaced the version of key "
                text += f"{key!r} that was committed at {seen}" if seen >= 0 else f"{key!r} that did not exist yet"
                facts = naming(key, at=[txn.commit_ts, seen, other and other.commit_ts])
                if other:
                    text += f", although {self._name(other.position)} had written the key at {other.commit_ts}"
                    yield "commit-order", [txn.position, other.position], text, facts
                else:
                    yield "commit-order", [txn.position], f"{text}, which is not earlier", facts

    def _aborted_reads(self) -> Iterator[Finding]:
        """Find reads of what a failed operation wrote."""
        failed = {
            (key, notes.get("writer")): op.index
            for op in self._history.ops(FAIL_CODE)
            for notes in transactions_in(op)
            for key in notes.get("written", ())
        }
        # In older histories, a client that was restarted used its names again.
        reused = {notes.get("writer") for op in self._history.ops(INFO_CODE) for notes in transactions_in(op)}
        if not failed:
            return
        for txn in self._txns:
            for key, writer in txn.reads:
                if (key, writer) in failed and not self._timelines.has_commit(writer) and writer not in reused:
                    failure = failed[key, writer]
                    text = f"{self._name(txn.position)} read the version of key {key!r} that {self._name(failure)}"
                    text += " wrote, although that operation failed"
                    yield "G1a", [txn.position, failure], text, naming(key)

    def _misreads(self) -> Iterator[Finding]:
        """Find reads that do not fit their timestamps: first the stale ones, then those of the future."""
        future: list[Finding] = []
        for txn in self._txns:
            ts = txn.read_ts
            if ts is None:
                continue
            own = {key for key, _ in txn.reads} if txn.scanned else ()
            absent = [(key, None) for key in self._timelines.versions if key not in own] if txn.scanned else []
            for key, writer in (*txn.reads, *absent):
                seen = self._timelines.committed(key, writer)
                if seen is None:
                    continue
                if seen > ts:
                    text = f"{self._read(txn, key)}, and got a version that was committed later, at {seen}"
                    future.append(("future-read", [txn.position], text, naming(key, at=[ts, seen])))
                elif missed := self._missed(txn, key, seen, ts):
                    got = f"got the version committed at {seen}" if seen >= 0 else "found it absent"
                    other = f"although {self._name(missed.position)} had written it at {missed.commit_ts}"
                    text = f"{self._read(txn, key)} and {got}, {other}"
                    facts = naming(key, at=[ts, seen, missed.commit_ts])
                    yield "stale-read", [txn.position, missed.position], text, facts
        yield from future

    def _read(self, txn: SeenTxn, key: Key) -> str:
        return f"{self._name(txn.position)} read key {key!r} at timestamp {txn.read_ts}"

    def _missed(self, txn: SeenTxn, key: Key, seen: int, ts: int) -> CommittedVersion | None:
        """Return the version that was there at ``ts``, if it is newer than the one that was committed at ``seen``.

        ``seen`` is -1 if the transaction found the key absent, which a deletion explains.
        """
        version = self._timelines.newest(key, ts)
        if version is None or version.commit_ts <= seen:
            return None
        return version if seen >= 0 or not (version.deleted or self._deletions.explain(key, txn)) else None
