"""The rules of the commit protocol, for the facts that ``audit/rules.go`` of our Go program records."""

# ruff: noqa: D102 (the base class describes the one method of all rules)

from typing import ClassVar

from quorumquake.checkers.library.facts import Facts, Fate, Grant
from quorumquake.harness.records.library import PROTOCOL_BREACH


class Breach(Facts, frozen=True):
    """The facts of a request or a claim that may break a rule of Percolator."""

    accuses: ClassVar[str] = PROTOCOL_BREACH


class Start(Breach, frozen=True, tag="start"):
    """A transaction has used the timestamp of this grant as its start_ts."""

    grant: Grant

    def judge(self) -> str:
        return "stale-start" if self.grant.is_stale else ""


class Isolation(Breach, frozen=True, tag="isolation"):
    """A read has asked for this level of isolation."""

    level: str

    def judge(self) -> str:
        return "ignored-lock" if self.level == "RC" else ""


class PassedLock(Breach, frozen=True, tag="passed-lock"):
    """A read has asked the store to pass over the locks of ``owner``."""

    read_ts: int
    owner: Fate

    def judge(self) -> str:
        owner = self.owner
        is_later = any(ts > self.read_ts for ts in (*owner.commit_tss, *owner.min_commit_tss))
        is_hidden = owner.is_rolled_back or owner.pushed_above >= self.read_ts or is_later
        return "ignored-lock" if owner.start_ts < self.read_ts and not is_hidden else ""


class CommittedLock(Breach, frozen=True, tag="committed-lock"):
    """A read has asked the store to take the locks of ``owner`` as committed."""

    read_ts: int
    owner: Fate

    def judge(self) -> str:
        return "" if any(ts <= self.read_ts for ts in self.owner.proven_tss) else "ignored-lock"


class SecondLock(Breach, frozen=True, tag="second-lock"):
    """A key was locked at two values of for_update_ts. ``failed_tss`` has the values at which lock requests failed."""

    key: str
    first_ts: int
    first_value: str | None
    second_ts: int
    second_value: str | None
    failed_tss: list[int]

    def judge(self) -> str:
        is_held = 0 < self.first_ts < self.second_ts and self.first_ts not in self.failed_tss
        return "lost-lock" if is_held and self.first_value != self.second_value else ""


class Primaries(Breach, frozen=True, tag="primaries"):
    """Two prewrites of a transaction have named these primary keys."""

    first: str | None
    second: str | None

    def judge(self) -> str:
        return "wrong-prewrite" if self.first != self.second else ""


class Prewrite(Breach, frozen=True, tag="prewrite"):
    """The library has prewritten a key, for the first time unless it ``is_repeated``."""

    txn: Fate
    key: str | None
    is_repeated: bool

    def judge(self) -> str:
        return "commit-without-prewrite" if self.txn.has_sent_commit and not self.is_repeated else ""


class AsyncKeys(Breach, frozen=True, tag="async-keys"):
    """A key was prewritten with this ``mutation``, and ``is_listed`` if the primary key of an async commit names it."""

    txn: Fate
    key: str
    mutation: str
    is_listed: bool
    has_locks: bool

    def judge(self) -> str:
        is_locked = self.mutation != "CheckNotExists"
        return "wrong-prewrite" if self.has_locks and self.txn.has_open_async and self.is_listed != is_locked else ""


class OnePhaseKeys(Breach, frozen=True, tag="one-phase-keys"):
    """An open one-phase prewrite has ``sent`` keys, and all prewrites of its transaction have ``written`` keys."""

    sent: int
    written: int

    def judge(self) -> str:
        return "wrong-prewrite" if self.sent < self.written else ""


class Commit(Breach, frozen=True, tag="commit"):
    """The library has sent a commit at the timestamp of the grant. No store had accepted the key ``unaccepted``."""

    txn: Fate
    grant: Grant
    has_primary: bool
    unaccepted: str | None

    def judge(self) -> str:
        txn, ts = self.txn, self.grant.ts
        if ts and ts == txn.status_ts:  # it finishes what a store has reported as committed
            return ""
        if self.unaccepted is not None:
            return "commit-without-prewrite"
        if ts in txn.proven_tss:
            return ""
        is_async = txn.async_ts and not txn.has_fallen_back
        may_choose = self.has_primary and not is_async and (txn.refused_ts or txn.has_open_one_phase)
        if (is_async or txn.commit_tss) and not may_choose:
            return "wrong-commit-ts"
        if not self.has_primary:
            return "secondary-before-primary"
        return "wrong-commit-ts" if self.grant.is_stale else ""


class Success(Breach, frozen=True, tag="success"):
    """The library has reported a commit, at ``said_ts`` unless that is 0."""

    txn: Fate
    said_ts: int
    has_locks: bool
    unaccepted: str | None

    def judge(self) -> str:
        txn = self.txn
        if not self.has_locks:
            return ""
        if not txn.proven_tss or self.unaccepted is not None:
            return "success-without-commit"
        if self.said_ts in (0, txn.status_ts, txn.one_phase_ts):
            return ""
        if self.said_ts not in txn.proven_tss:
            return "wrong-commit-ts"
        return "repeated-prewrite" if txn.has_sent_commit and not txn.async_ts and txn.has_open_one_phase else ""


class Rollback(Breach, frozen=True, tag="rollback"):
    """The library has rolled back keys of its own transaction; secondary keys in a request without the primary."""

    txn: Fate
    rolls_back: bool
    rolls_secondaries_back: bool

    def judge(self) -> str:
        txn = self.txn
        tears_commit = self.rolls_secondaries_back and any(ts > txn.refused_ts for ts in txn.open_commits)
        tears_async = self.rolls_back and txn.has_open_async and not (txn.is_doomed or txn.has_fallen_back)
        return "unsafe-rollback" if (tears_commit or tears_async) and not txn.is_rolled_back else ""


class Resolve(Breach, frozen=True, tag="resolve"):
    """The library has resolved locks as committed at ``commit_ts``, or with 0 as rolled back."""

    txn: Fate
    commit_ts: int

    def judge(self) -> str:
        if self.commit_ts:
            return "" if self.commit_ts in self.txn.proven_tss else "unfounded-resolve"
        return "" if self.txn.is_rolled_back or self.txn.is_pipelined else "unfounded-rollback"


class ForcedSync(Breach, frozen=True, tag="forced-sync"):
    """A status check has asked the store to treat an async commit as one in two phases."""

    txn: Fate

    def judge(self) -> str:
        return "" if self.txn.has_fallen_back else "unfounded-resolve"


class Cleanup(Breach, frozen=True, tag="cleanup"):
    """The library has sent Cleanup, which rolls back any expired primary lock."""

    txn: Fate

    def judge(self) -> str:
        txn = self.txn
        return "unfounded-rollback" if txn.has_async_lock and not (txn.has_fallen_back or txn.is_rolled_back) else ""


AnyBreach = (
    Start | Isolation | PassedLock | CommittedLock | SecondLock | Primaries | Prewrite | AsyncKeys | OnePhaseKeys
    | Commit | Success | Rollback | Resolve | ForcedSync | Cleanup
)  # fmt: skip
