"""Checks what the timestamps of the bank's transactions promise.

A read at timestamp ts must return the state at ts: of each account the newest version with commit_ts <= ts. Otherwise
it is one of

- ``future-read``: it returned a version that was committed after ts;
- ``stale-read``: it returned a version that another one had replaced at or before ts.

A sound TiKV has no stale reads: it chooses a commit_ts after it has locked all keys of the transaction, and timestamps
only rise. So when ts >= commit_ts was drawn, the locks or the commit were in place, and a read that meets a lock waits
for the outcome or looks it up.

The commit timestamps themselves must rise along the versions of an account, and each must be above the timestamp at
which its transfer read: ``commit-order``, ``duplicate-commit-ts`` and ``commit-before-start``.

The commit timestamps are what clients recorded, and most ``info`` transfers have none. But they rise along the versions
of an account, since a transfer reads at or after the commit that it replaces. So a version without a timestamp was
committed before any later version that has one, and after any earlier one. This does not hold where two transfers
replaced the same version; there only recorded timestamps count.
"""

from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import running_maximum
from quorumquake.checkers.bank.columns import READ_LATER
from quorumquake.checkers.bank.explain import BankNarrator
from quorumquake.checkers.bank.transactions import SENTINELS
from quorumquake.checkers.bank.versions import BankFacts
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.graph.dsg import children_of
from quorumquake.checkers.mentions import mention, naming
from quorumquake.harness.core.arrays import Integers, Longs
from quorumquake.harness.core.interfaces import HistoryLike

_UNKNOWN: Final = -1


class Misread(NamedTuple):
    """A read of ``version`` at timestamp ``ts``, which the ``commit_ts`` of the version ``witness`` contradicts."""

    reader: int
    version: int
    ts: int
    witness: int
    commit_ts: int


class WrongCommit(NamedTuple):
    """A transfer whose commit_ts is not above another timestamp: that of its reads, or of an earlier ``version``."""

    txn: int
    commit_ts: int
    other_ts: int
    version: int = _UNKNOWN


def report_timestamps(history: HistoryLike, facts: BankFacts, narrator: BankNarrator, evidence: FoundAnomalies) -> None:
    """Add to ``evidence`` the reads and commits whose timestamps contradict each other."""
    for name, cases in contradictions(history, facts).items():
        explain = _explain_misread if name in ("future-read", "stale-read") else _explain_commit
        evidence.add_all(name, cases, partial(explain, name, facts, narrator))


def contradictions(history: HistoryLike, facts: BankFacts) -> dict[str, list[Any]]:
    """Return a ``Misread`` or ``WrongCommit`` for each timestamp that contradicts others, by the anomaly's name."""
    if not len(facts.txns.completion):
        return {}
    ts, commit_ts, flags = (_of_completion(history, facts, name) for name in ("ts", "commit_ts", "flags"))
    times = _CommitTimes.of(facts, commit_ts)
    early = np.flatnonzero((ts >= 0) & (commit_ts >= 0) & (commit_ts <= ts))
    found = {
        "commit-before-start": [WrongCommit(int(txn), int(commit_ts[txn]), int(ts[txn])) for txn in early],
        **_misordered_commits(facts, times),
        **_misreads(facts, times, np.where(flags & READ_LATER, _UNKNOWN, ts)),
    }
    return {name: cases for name, cases in found.items() if cases}


class _CommitTimes(NamedTuple):
    """The commit timestamps along the accounts.

    Attributes:
        of_version: the commit_ts of each version; -1 if it is unknown.
        latest_before: for each version, which one has the latest commit_ts among it and those before it.
        earliest_after: for each version, which one has the earliest commit_ts among it and those after it.
    """

    of_version: Longs
    latest_before: Longs
    earliest_after: Longs

    @staticmethod
    def of(facts: BankFacts, commit_ts: Longs) -> _CommitTimes:
        """Index each version's commit timestamp, and the versions of its account that bound this timestamp.

        These are the one that committed last up to this version, and the one that committed first from it on.
        ``commit_ts`` has one entry per transaction.
        """
        of_version = np.append(commit_ts, [_UNKNOWN] * SENTINELS)[facts.versions.writer]
        slots = facts.slots
        before = np.arange(len(of_version), dtype=np.int64)
        after = before.copy()
        count = slots.count
        account = np.searchsorted(slots.initial, before[:count], side="right") - 1
        chained = np.flatnonzero(~np.isin(account, account[facts.version_slot[count:]]))  # not of forked accounts
        # Each account gets its own range of ranks, so that one pass serves thousands of accounts.
        times = of_version[:count]
        rank = np.unique(times, return_inverse=True)[1]
        base = account * (count + 1)
        before[chained] = running_maximum(base + rank)[1][chained]
        ahead = base + np.where(times == _UNKNOWN, count, rank)
        after[chained] = (count - 1 - running_maximum(-ahead[::-1])[1])[::-1][chained]
        return _CommitTimes(of_version, before, after)


def _misordered_commits(facts: BankFacts, times: _CommitTimes) -> dict[str, list[WrongCommit]]:
    found: dict[str, list[WrongCommit]] = {"duplicate-commit-ts": [], "commit-order": []}
    parent = facts.versions.parent
    witness = times.latest_before[parent]
    own = times.of_version
    other = times.of_version[witness]
    for version in np.flatnonzero((parent >= 0) & (own >= 0) & (other >= own)).tolist():
        name = "duplicate-commit-ts" if own[version] == other[version] else "commit-order"
        writer = int(facts.versions.writer[version])
        found[name].append(WrongCommit(writer, int(own[version]), int(other[version]), int(witness[version])))
    return found


def _misreads(facts: BankFacts, times: _CommitTimes, ts: Longs) -> dict[str, list[Misread]]:
    commit_ts = times.of_version
    at = np.flatnonzero(ts[facts.read_txn] >= 0)
    reader, version = facts.read_txn[at], facts.read_version[at]
    when = ts[reader]

    def misreads(places: Integers, witnesses: Integers) -> list[Misread]:
        columns = (reader[places], version[places], when[places], witnesses, commit_ts[witnesses])
        return [Misread(*row) for row in zip(*(column.tolist() for column in columns), strict=True)]

    witnesses = times.latest_before[version]
    future = np.flatnonzero(commit_ts[witnesses] > when)
    stale: list[Misread] = []
    children = children_of(facts.versions)
    pairs = [(np.arange(len(at)), children.first[version])]
    for parent, child in zip(children.extra_parent.tolist(), children.extra_child.tolist(), strict=True):
        of_parent = np.flatnonzero(version == parent)
        pairs.append((of_parent, np.full(len(of_parent), child, np.int32)))
    for places, child in pairs:
        witnesses = times.earliest_after[child]
        missed = (child >= 0) & (commit_ts[witnesses] >= 0) & (commit_ts[witnesses] <= when[places])
        stale += misreads(places[missed], witnesses[missed])
    return {"future-read": misreads(future, times.latest_before[version][future]), "stale-read": stale}


def _of_completion(history: HistoryLike, facts: BankFacts, field: str) -> Longs:
    completion = facts.txns.completion
    values = history.fields[field][completion]
    values[completion < 0] = _UNKNOWN
    return values


def _explain_commit(name: str, facts: BankFacts, narrator: BankNarrator, wrong: WrongCommit) -> Explained:
    mention(naming(at=[wrong.commit_ts, wrong.other_ts]))
    text = f"{narrator.describe(wrong.txn)} committed at timestamp {wrong.commit_ts}"
    if name == "commit-before-start":
        return [wrong.txn], f"{text}, but it had read at {wrong.other_ts}."
    writer = int(facts.versions.writer[wrong.version])
    same = "the same timestamp" if name == "duplicate-commit-ts" else f"the later timestamp {wrong.other_ts}"
    text += f", but the earlier {narrator.version(wrong.version)} has {same}, by {narrator.describe(writer)}."
    return [wrong.txn, writer], text


def _explain_misread(name: str, facts: BankFacts, narrator: BankNarrator, misread: Misread) -> Explained:
    mention(naming(at=[misread.ts, misread.commit_ts]))
    writer = int(facts.versions.writer[misread.witness])
    read = f"{narrator.describe(misread.reader)} read at timestamp {misread.ts} {narrator.version(misread.version)}"
    other = narrator.version(misread.witness)
    if name == "future-read":
        why = f"but {other} was committed later, at {misread.commit_ts}"
    else:
        why = f"although {other} had been committed by then, at {misread.commit_ts}"
    return [misread.reader, writer], f"{read}, {why}, by {narrator.describe(writer)}."
