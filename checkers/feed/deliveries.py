"""Compares the commits that subscriptions delivered with those that the clients attempted."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping

from quorumquake.checkers.commits import COMMIT_TS, Commits, Write, shown
from quorumquake.checkers.feed.findings import Findings
from quorumquake.checkers.feed.subscriptions import Subscription
from quorumquake.checkers.mentions import naming, of_write
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.records.commits import ABSENT, Outcome
from quorumquake.harness.records.feed import Row


class Deliveries:
    """Compares rows with a ledger. A transaction has committed if its client or the feed says so."""

    def __init__(self, commits: Commits, found: Findings) -> None:
        self._commits = commits
        self._txns = commits.txns
        self._found = found

    def conclude(self, outcome: Outcome) -> None:
        """Record the outcome that a client saw. The feed may already have sent the transaction."""
        txn = self._txns.get(outcome.start_ts)
        if txn is None:
            return
        if txn.commit_ts and txn.commit_ts != outcome.commit_ts:
            name = "feed-wrong-write" if outcome.commit_ts else "feed-phantom-write"
            told = f"committed at {outcome.commit_ts}" if outcome.commit_ts else "failed"
            sent = f"the feed sent the transaction with start_ts {outcome.start_ts} as committed at {txn.commit_ts}"
            facts = Facts(transactions=(outcome.start_ts,)) | naming(at=[txn.commit_ts, outcome.commit_ts])
            sentence = f"{sent}, but its client saw that it {told}."
            self._found.report(name, outcome.start_ts, self._commits.now_ns, sentence, facts)
        txn.end(outcome.commit_ts)

    def deliver(self, row: Row, source: Subscription) -> None:
        """Compare a commit that a subscription received with what its transaction wrote."""
        value = ABSENT if row.is_delete else row.value
        txn = self._txns.get(row.start_ts)
        write = txn.writes.get(row.key) if txn else None
        if txn and write and not txn.has_failed and txn.commit_ts in (0, row.commit_ts):  # nearly every row
            txn.commit_ts = row.commit_ts
        else:
            write = self._write_of_odd_row(row, value, source)
        if write is None:
            return
        if row.kind == "commit":
            source.unusable[row.key, row.start_ts] = "Its commit came without a prewrite."
        elif row.commit_ts <= source.position:
            source.unusable[row.key, row.start_ts] = f"It came only after the resolved timestamp {source.position}."
        else:
            write.deliveries += ((source, row.old_value),)
            if value != write.value or row.is_delete != (write.value == ABSENT):
                wrong = f"with {shown(value)}, but the transaction wrote {shown(write.value)}"
                self._report("feed-wrong-write", row, source, wrong)

    def _write_of_odd_row(self, row: Row, value: str, source: Subscription) -> Write | None:
        """Return the write that a row commits, and report it if there is none or the timestamp is wrong."""
        commits = self._commits
        if row.start_ts not in self._txns and row.commit_ts <= max(commits.taken_ts, commits.first_ts):
            return None  # a repeat of a commit that was judged and forgotten
        if row.start_ts < commits.first_ts:
            if row.kind == "commit":
                return None
            commits.add_set_up(row.start_ts, row.key, value)
        txn = self._txns.get(row.start_ts)
        if txn is not None and txn.has_failed:
            self._report("feed-phantom-write", row, source, "but that transaction failed")
            return None
        if txn is None or not (row.key in txn.writes or (row.is_delete and row.key in txn.optional)):
            self._report("feed-phantom-write", row, source, "but no client committed such a write")
            return None
        txn.commit_ts = txn.commit_ts or row.commit_ts
        if txn.commit_ts != row.commit_ts:
            self._report("feed-wrong-write", row, source, f"but that transaction committed at {txn.commit_ts}")
        return txn.writes.get(row.key)

    def _report(self, name: str, row: Row, source: Subscription, objection: str) -> None:
        sent = f"{source} sent key {row.key} (start_ts {row.start_ts}) as committed at {row.commit_ts}"
        facts = source.facts | of_write(row.key, row.start_ts, row.commit_ts)
        self._found.report(name, row.start_ts, self._commits.now_ns, f"{sent}, {objection}.", facts)


def origin_of(undecided: Write | None) -> tuple[str, Facts]:
    """Return a sentence and the facts on the write of unknown outcome that has a wrong value, if there is one."""
    if undecided is None:
        return "", Facts()
    return (
        f" The first value is that of {undecided}, which had an unknown outcome and is not in the feed.",
        undecided.facts,
    )


def check_old_value(
    write: Write, before: str, found: Findings, undecided: Mapping[tuple[str, str], Write] | None = None
) -> None:
    """Report a write that came with another old value than ``before``.

    ``undecided`` has the writes of unknown outcome, by key and value.
    """
    for source, old_value in write.deliveries:
        if old_value != before:
            origin, of_origin = origin_of(undecided.get((write.key, old_value)) if undecided else None)
            sentence = (
                f"{source} sent {write} with {shown(old_value)} as its old value, but the version before it has "
                f"{shown(before)}.{origin}"
            )
            facts = write.facts | of_origin | (source.facts if isinstance(source, Subscription) else Facts())
            found.report("feed-wrong-old-value", write.start_ts, write.time_ns, sentence, facts)
            return


def report_missing(writes: list[Write], subscriptions: Iterable[Subscription], found: Findings) -> None:
    """Report each write that a subscription had not delivered when the resolved timestamp passed the commit."""
    by_key = group_by(writes, lambda write: write.key)
    keys = sorted(by_key)
    missing: dict[tuple[int, str], tuple[Write, Subscription]] = {}
    for source in subscriptions:
        for key in keys[bisect_left(keys, source.opened.start) : bisect_left(keys, source.opened.end)]:
            for write in _missed_by(source, by_key[key]):
                missing.setdefault((write.commit_ts, key), (write, source))
    for _, (write, source) in sorted(missing.items()):
        passed = f"{source} went from the checkpoint {source.opened.checkpoint} to the resolved timestamp"
        why = source.unusable.get((write.key, write.start_ts), "Its commit never came.")
        sentence = f"{passed} {source.position} without {write}. {why}"
        facts = source.facts | write.facts | naming(at=[source.opened.checkpoint, source.position])
        found.report("feed-missing-write", write.start_ts, write.time_ns, sentence, facts)


def _missed_by(source: Subscription, writes: list[Write]) -> Iterator[Write]:
    """Yield those of a key's writes, which are in order, that the subscription owed and did not deliver."""
    first = bisect_right(writes, source.opened.checkpoint, key=COMMIT_TS)
    for write in writes[first : bisect_right(writes, source.position, key=COMMIT_TS)]:
        for sender, _ in write.deliveries:
            if sender is source:
                break
        else:
            yield write
