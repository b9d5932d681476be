"""What TiKV promises for the calls of a small program, as one model. It knows versions and timestamps, but no locks.

A key is a list of versions. A commit adds its writes at its timestamp; one whose outcome is unknown does so at any
later timestamp, or never. A program is valid if one such choice keeps all rules. An error breaks none.

For example, a transaction writes the keys a and c, and its client is abandoned during the commit. A later batch get
returns the new a and the old c. If the commit lies before the timestamp of that read, c is wrong. If it lies after it,
or never happens, a is wrong. No choice explains both answers, so the program is invalid.

=====================  ==================================================  ============================================
call                   promise                                             where it is written
=====================  ==================================================  ============================================
every read             a committed value, or the transaction's own write   client-go: ``KVUnionStore``, ``KVTxn.Get``
get, batch get, scans  the newest version at the timestamp, in order       kvrpcpb: ``GetRequest``, ``ScanRequest``
... follower, stale    the same                                            TiDB's manual: Follower Read, Stale Read
get at the highest     no older than the last acknowledged commit          client-go: ``KVSnapshot.get``, maxTimestamp
read committed         only a committed value                              client-go: ``txnsnapshot.RC``
lock with values       no older than the version at its timestamp          kvrpcpb: ``PessimisticLockRequest``
insert                 the key is absent, if the transaction commits       kvrpcpb: ``Op``, ``AlreadyExist``
commit                 nobody else wrote its keys since it began, or       TiDB's manual: Transaction Isolation Levels,
                       since it locked them; later snapshots show it       Pessimistic Transaction Mode
failed commit          no effect, unless the error says "undetermined"     client-go: ``ErrResultUndetermined``
undone write           no effect, but its key stays locked                 client-go: ``MemBuffer.Cleanup``
repeated request       no effect                                           TiKV: ``txn_status_cache.rs``
every call             returns once the locks in its way have expired      client-go: ``LockResolver.ResolveLocks``
=====================  ==================================================  ============================================
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from quorumquake.checkers.fuzz.lost_locks import LOST_LOCK, find_lost_lock
from quorumquake.checkers.fuzz.program_replay import ProgramTxn, ReturnedValue, replay
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.records.fuzz.steps import ABSENT, INITIAL, LOCKS, OLD, READS, SCANS, StepOutcome, Trace
lazy from quorumquake.checkers.feed.of_programs import judge_streams

CHECKER: Final = "fuzz"
STUCK: Final = "stuck-call"
FEED_STALLED: Final = "feed-stalled"
WRONG_WRITE: Final = "feed-wrong-write"
CRASH: Final = "server-crash"

Time = tuple[int, int]  # a timestamp, and the rank among the unknown commits that follow it


class Violation(msgspec.Struct, frozen=True):
    """A broken rule.

    Attributes:
        rule: the name of the rule, which is also that of an anomaly.
        steps: the numbers of the steps that show it; the first is the call that broke the rule. A crash has none.
        explanation: in a sentence or two.
        by_library: whether the requests show that client-go gave the wrong answer, and not TiKV.
        about: for single requests, a build, a change or a cause. Violations that differ in it are separate findings.
        lacks_prewrite: whether the change feed sent a commit without its prewrite. That is also a wrong write.
        facts: the facts of a crash, or the kind of a hang; otherwise unset.
    """

    rule: str
    steps: tuple[int, ...]
    explanation: str
    by_library: bool = False
    about: str = ""
    lacks_prewrite: bool = False
    facts: Facts | msgspec.UnsetType = msgspec.UNSET

    @property
    def message(self) -> str:
        """The panic of a crash; otherwise empty."""
        return self.facts.message if self.facts else ""

    @property
    def likeness(self) -> tuple[str, bool, str]:
        """The key by which violations count as equal. Shrinking a program must not change it."""
        return WRONG_WRITE if self.lacks_prewrite else self.rule, self.by_library, self.about

    @property
    def needs_repeats(self) -> bool:
        """Whether a slow machine can be the cause, so that the violation counts only if it repeats."""
        return self.rule in (STUCK, FEED_STALLED)

    def anomaly_in(self, trace: Trace) -> str:
        """Return the name of the anomaly: ``wrong-retry`` if TiKV answered a retried call wrongly, else the rule.

        A shrunk program keeps a lost answer only if the retry causes the violation.
        """
        if not self.steps or self.rule == LOST_LOCK:
            return self.rule
        outcome = trace.outcomes[self.steps[0] - 1]
        return "wrong-retry" if outcome.repeated and outcome.status == "ok" and not self.by_library else self.rule


class _ModelVersion(NamedTuple):
    time: Time
    value: str
    txn: ProgramTxn | None = None

    @property
    def number(self) -> int:
        return self.txn.number if self.txn else 0

    def __str__(self) -> str:
        what = f"the value {self.value}" if self.value else "no value"
        return f"{what}, committed by step {self.number}" if self.txn else f"{what} from the start"


def judge(trace: Trace) -> Violation | None:
    """Return the first rule that a program has broken; None if it is valid."""
    for number, _, outcome in trace.rows():
        if outcome.stuck:
            why = f"Step {number} stayed open, although all other transactions had ended, their locks had expired,"
            return Violation(STUCK, (number,), f"{why} and its regions served other writes.")
    txns, reads = replay(trace)
    if found := next(itertools.chain(_wrong_scans(trace), _stale_snapshots(trace)), None):
        return found
    if found := _least_violations(trace, txns, reads):
        return _cause(trace, txns, reads, found)
    if found := next(_wrong_feeds(trace, txns), None):
        return found
    if trace.is_calm and (lost := find_lost_lock(trace)):
        why = f"Step {lost.commit} committed a write of {lost.key}, although step {lost.lock} had locked that key."
        calm = "No request had removed the lock, and no leader or region had changed."
        return Violation(LOST_LOCK, (lost.commit, lost.lock), f"{why} {calm}")
    return None


def _cause(
    trace: Trace, txns: Sequence[ProgramTxn], reads: Sequence[ReturnedValue], found: list[Violation]
) -> Violation:
    """Return the violation to report: a ``false-failure`` if failed commits that took effect explain all ``found``.

    Otherwise return the first violation that such commits do not explain.
    """
    seen = {(read.key, read.value) for read in reads if read.own is None and read.value != ABSENT}
    failed = [txn for txn in txns if txn.writes and txn.commit and txn.commit.status == "fail"]
    # Only its requests or its values point at a failed commit: an absent key does not say who has deleted it.
    failed = [txn for txn in failed if (txn.commit and txn.commit.committed) or seen & txn.writes.items()]
    for size in range(1, len(failed) + 1):
        for doubted in itertools.combinations(failed, size):
            by_library = all(txn.commit and txn.commit.committed for txn in doubted)
            # If client-go rolls back what its requests have committed, each write may show and vanish again.
            shown = {pair for txn in doubted for pair in txn.writes.items() if by_library}
            others = [read for read in reads if (read.key, read.value) not in shown]
            left = _least_violations(trace, txns, others, doubted)
            if not left:
                why = f"The commit of step {doubted[0].number} failed with a definite error, but step"
                why += f" {found[0].steps[0]} shows that it took effect."
                return Violation("false-failure", (doubted[0].number, found[0].steps[0]), why, by_library)
            if {violation.steps[0] for violation in left} < {violation.steps[0] for violation in found}:
                found = left  # a second bug: what a false failure explains must not get another name
    return found[0]


def _wrong_scans(trace: Trace) -> Iterator[Violation]:
    for number, step, outcome in trace.rows():
        keys = [key for key, _ in outcome.values]
        if step.call in SCANS and keys != sorted(set(keys) & set(step.keys), reverse="reverse" in step.call):
            yield Violation("wrong-scan", (number,), f"Step {number} scanned {step.keys} and returned {''.join(keys)}.")


def _wrong_feeds(trace: Trace, txns: Sequence[ProgramTxn]) -> Iterator[Violation]:
    for number, step, outcome in trace.rows():
        if outcome.streams:
            commits = [entry for txn in txns for entry in txn.feed_entries(step.keys)]
            for anomaly in judge_streams(step.keys, outcome.streams, commits, trace.outcomes[-1]):
                yield Violation(anomaly.name, (number,), f"In step {number}, {anomaly.text}")


def _stale_snapshots(trace: Trace) -> Iterator[Violation]:
    """Yield a violation for each snapshot that was taken after a commit had returned, but has a lower timestamp."""
    rows = trace.rows()
    first = {outcome.start_ts: number for number, _, outcome in reversed(rows) if outcome.start_ts}
    for number, step, outcome in rows:
        is_fresh = number in first.values() if step.txn else step.call in READS and step.mode in ("", "follower")
        ts = (outcome.start_ts or outcome.ts) if is_fresh else 0
        if not ts:
            continue
        for other, call, done in rows:
            if call.call == "commit" and done.status == "ok" and done.ended < outcome.began and done.ts > ts:
                why = f"Step {number} began after the commit of step {other} had returned, but at a lower timestamp."
                yield Violation("stale-snapshot", (number, other), why)


def _least_violations(
    trace: Trace, txns: Sequence[ProgramTxn], reads: Sequence[ReturnedValue], doubted: Sequence[ProgramTxn] = ()
) -> list[Violation]:
    """Try every outcome of the unknown commits, and return the shortest list of violations.

    The commits of the ``doubted`` transactions count as unknown, although they reported a failure.
    """
    known = {txn.id: (txn.commit.ts, 0) for txn in txns if txn.commit and txn.commit.status == "ok"}
    unknown = [txn for txn in txns if txn.writes and txn.commit and txn.commit.status == "info"] + list(doubted)
    least: list[Violation] | None = None
    for choice in _choices(unknown, trace.outcomes):
        found = list(itertools.islice(_violations(txns, reads, known | choice), len(least) if least else None))
        if least is None or len(found) < len(least):
            least = found
        if not least:
            break
    return least or []


def _choices(unknown: Sequence[ProgramTxn], outcomes: Sequence[StepOutcome]) -> Iterator[dict[int, Time]]:
    """Yield the possible commit times, by transaction number, for each subset and order of the unknown commits.

    A commit lies after every timestamp that a step had returned before the commit was called.
    """
    taken = [(ts, outcome.ended) for outcome in outcomes for ts in (outcome.ts, outcome.start_ts)]
    least = {txn.id: max(ts for ts, at in taken if txn.commit and at <= txn.commit.began) for txn in unknown}
    stamps = sorted({ts for ts, _ in taken if any(ts >= bound for bound in least.values())})
    for size in range(len(unknown) + 1):
        for order in itertools.permutations(unknown, size):
            for after in itertools.combinations_with_replacement(stamps, size):
                pairs = list(zip(order, after, strict=True))
                if all(ts >= least[txn.id] for txn, ts in pairs):
                    yield {txn.id: (ts, rank) for rank, (txn, ts) in enumerate(pairs, start=1)}


def _violations(
    txns: Sequence[ProgramTxn], reads: Sequence[ReturnedValue], commits: Mapping[int, Time]
) -> Iterator[Violation]:
    versions = {key: [_ModelVersion((0, 0), value)] for key, value in INITIAL.items()}
    committed = sorted((txn for txn in txns if txn.id in commits), key=lambda txn: commits[txn.id])
    for txn in committed:
        for key, value in txn.writes.items():
            versions[key].append(_ModelVersion(commits[txn.id], value, txn))
    yield from filter(None, (_judge_read(read, versions[read.key]) for read in reads))
    for txn in committed:
        yield from _judge_commit(txn, commits[txn.id], versions)


def _judge_read(read: ReturnedValue, versions: Sequence[_ModelVersion]) -> Violation | None:
    step = read.step
    outcome = read.outcome
    if read.own is not None:
        return None if read.value == read.own else _wrong(read, "internal", "although its transaction wrote otherwise")
    possible = [
        version for version in versions if not version.txn or (version.txn.commit or outcome).began < outcome.ended
    ]
    if read.value not in (ABSENT, OLD) and all(version.value != read.value for version in possible):
        return _wrong(read, "uncommitted-read", "which no transaction had committed")
    if step.mode.startswith("read-committed") or (step.mode == "highest" and step.call != "get"):
        return None
    if step.mode == "highest":
        *_, newest = (
            version for version in versions if not version.txn or _acknowledged(version.txn, before=outcome.began)
        )
    else:
        *_, newest = (version for version in versions if version.time <= (outcome.ts, 0))
    if step.mode == "highest" or step.call in LOCKS:
        right = [version.value for version in possible if version.time >= newest.time]
        rule = "outdated-answer"
        why = f"although that key had {newest}"
    else:
        right = [newest.value]
        rule = "wrong-snapshot"
        why = f"but at its timestamp that key had {newest}"
    return None if read.value in right else _wrong(read, rule, why, newest.number)


def _wrong(read: ReturnedValue, rule: str, why: str, *others: int) -> Violation:
    what = f"{read.key} = {read.value}" if read.value else f"no {read.key}"
    by_library = read.own is not None or (read.value == ABSENT and read.key in read.outcome.unasked)
    blame = " client-go never asked the region of that key." if by_library and read.own is None else ""
    steps = (read.number, *filter(None, others))
    return Violation(rule, steps, f"Step {read.number} returned {what}, {why}.{blame}", by_library)


def _acknowledged(txn: ProgramTxn, before: float = float("inf")) -> bool:
    return txn.commit is not None and txn.commit.status == "ok" and txn.commit.ended < before


def _judge_commit(txn: ProgramTxn, time: Time, versions: Mapping[str, Sequence[_ModelVersion]]) -> Iterator[Violation]:
    for key, since in txn.since.items():
        for other in versions[key]:
            if other.txn is not txn and (since, 0) < other.time <= time:
                why = f"Step {txn.number} committed, although step {other.number} had committed {key} since"
                why += " its transaction " + ("began." if since == txn.start_ts else "locked that key.")
                yield Violation("missed-conflict", (txn.number, other.number), why)
    for key in sorted(txn.inserts):
        if key in txn.writes or _acknowledged(txn):
            until = time if key in txn.writes else (txn.start_ts, 0)
            *_, before = (version for version in versions[key] if version.txn is not txn and version.time <= until)
            if before.value != ABSENT:
                why = f"Step {txn.number} committed an insert of {key}, although that key had {before}."
                yield Violation("duplicate-insert", (txn.number,), why)
