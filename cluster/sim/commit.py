"""A commit from the client's side, and what the client may conclude about the outcome.

**Two phases.** The client prewrites all regions at the same time. Then it takes the commit timestamp, and commits the
region of the primary key: this decides the transaction. The other regions are committed in the background, or by
clients that meet their locks. Only the Commit of the primary can commit the transaction, so every error before it is
sent is definite. Afterwards:

- Done: committed. A repeated Commit gets this answer too, if an earlier one was executed.
- TxnLockNotFound at the primary: rolled back for good. The leader has applied everything committed before, and found
  neither the lock nor a commit record, so no earlier Commit was executed. A delayed one will fail: it needs the lock,
  and the rollback record stops prewrites that would restore it.
- No such answer: a definite abort if no Commit can have been executed (refused connections, region errors before
  anything was proposed), otherwise Undetermined.

**Async commit.** The transaction is committed as soon as all keys are prewritten. The client, or another one that meets
the locks after their TTL, then commits them in the background.

**One phase.** If all keys are in one region, the prewrite commits them at once.

In both cases the prewrite is the commit. So an error is definite only if every prewrite was answered, or if the answer
proves that a key can never be prewritten. Otherwise it is Undetermined, and the client must not roll back. A server
that cannot choose a commit_ts locks the keys as in the first phase of two, and the client continues from there.
"""

from typing import Any, Final

from quorumquake.cluster.api import CommitMode
from quorumquake.cluster.api.errors import Aborted, KeyExists, RolledBack, Undetermined, WriteConflict
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_locks import PessimisticLocks, commit_ttl_ms, resolve_locks
from quorumquake.cluster.sim.client_rpc import LOCK_ON_PREWRITE, Budget, ClusterConnection
from quorumquake.cluster.sim.states import (
    ABORTED_BY_OTHER,
    ASYNC_GIVEN_UP,
    COMMIT_REPEATED,
    LATE_PREWRITE,
    UNKNOWN_OUTCOME,
)
from quorumquake.harness.core.time import MILLISECOND

# As in client-go, an async commit has at most so many keys, and commits at most so long after now.
ASYNC_COMMIT_KEYS: Final = 256
SAFE_WINDOW_MS: Final = 2000


class Committer:
    """The commit of one transaction.

    Args:
        mutations: the changes by key; the first key is the primary.
        began: when the transaction took its start_ts, in nanoseconds of the run.
        locks: None in an optimistic transaction.
        mode: how to commit, if that is possible.

    Attributes:
        committed_by: how the transaction was committed; None if it was not, or has no locks.
    """

    def __init__(  # noqa: PLR0917 (the parts of a transaction, all of different types)
        self,
        connection: ClusterConnection,
        mutations: dict[bytes, wire.Mutation],
        start_ts: int,
        began: int,
        locks: PessimisticLocks | None,
        mode: CommitMode,
    ) -> None:
        self._connection = connection
        self._mutations = mutations
        # ``check_not_exists`` leaves no lock, so the second phase skips it.
        self._to_commit = [key for key, mutation in mutations.items() if mutation.kind != "check_not_exists"]
        self._primary = next(iter(self._to_commit or mutations))
        self._start_ts = start_ts
        self._for_update_ts = 0 if locks is None else locks.for_update_ts
        self._began = began
        size = sum(len(key) + len(mutation.value or b"") for key, mutation in mutations.items())
        self._ttl_ms = commit_ttl_ms(size) + (connection.loop.now() - began) // MILLISECOND  # from start_ts on
        self._mode = mode
        self._lowest_ts = 0  # possible commit_ts, in an async or one-phase commit
        self._early_ts = 0  # commit_ts of a transaction that its prewrite has committed
        self._prewrite_commits = False  # whether a prewrite that was sent may commit the transaction
        self.committed_by: CommitMode | None = None

    async def run(self) -> int | None:
        """Commit; return the commit_ts, or None if the transaction only checked that keys are absent.

        Raises:
            Aborted: the transaction did not happen. Its locks are rolled back in the background.
            Undetermined: it may have happened, or may happen later.
        """
        budget = self._connection.budget()
        try:
            if self._mode != "two-phase":
                await self._begin_early_commit(budget)
            await self._prewrite(list(self._mutations), budget)
            if not self._to_commit:
                return None
            if self._mode == "async" or self._early_ts:
                return self._finish_early_commit()
            commit_ts = await self._connection.pd.timestamp(budget)
            left = await self._commit_primary(commit_ts, budget)
        except Aborted:
            self._connection.in_background(self._roll_back)
            raise
        except Undetermined:
            self._connection.reached[UNKNOWN_OUTCOME] += 1
            raise
        if left:
            self._connection.in_background(self._commit_secondaries, left, commit_ts)
        self.committed_by = "two-phase"
        return commit_ts

    async def _begin_early_commit(self, budget: Budget) -> None:
        """Prepare an async or one-phase commit: set its lowest commit_ts just above a new timestamp from PD.

        That keeps commits in real-time order. Switch to a two-phase commit instead if some keys are only checked, or an
        async commit has too many keys.
        """
        # Nothing in the store would show that such a key was checked.
        only_checks = len(self._to_commit) < len(self._mutations)
        if only_checks or (self._mode == "async" and len(self._to_commit) > ASYNC_COMMIT_KEYS):
            self._mode = "two-phase"
        else:
            self._lowest_ts = await self._connection.pd.timestamp(budget) + 1

    def _finish_early_commit(self) -> int:
        """Return the commit_ts of an async or one-phase commit whose prewrites have succeeded.

        For an async commit, also start committing its locks in the background.
        """
        commit_ts = self._early_ts or self._lowest_ts
        if self._mode == "async":
            self._connection.in_background(self._commit_secondaries, self._to_commit, commit_ts)
        self.committed_by = "async" if self._mode == "async" else "one-phase"
        return commit_ts

    def _early_commit(self, share: list[bytes]) -> wire.EarlyCommit | None:
        """Return the async or one-phase commit parameters for a prewrite of the keys ``share``; None for two phases.

        A one-phase commit falls back to two phases here unless ``share`` has all its keys.
        """
        if self._mode == "one-phase" and len(share) < len(self._mutations):
            self._mode = "two-phase"  # the keys are in several regions
        if self._mode == "two-phase":
            return None
        self._prewrite_commits = True
        highest_ts = self._now() + wire.compose_ts(SAFE_WINDOW_MS, 0)
        others = tuple(key for key in self._to_commit if key != self._primary) if self._primary in share else ()
        return wire.EarlyCommit(self._lowest_ts, highest_ts, self._mode == "one-phase", others)

    def _now(self) -> int:
        """Estimate the current timestamp, without asking PD."""
        return self._start_ts + wire.compose_ts((self._connection.loop.now() - self._began) // MILLISECOND, 0)

    async def _prewrite(self, keys: list[bytes], budget: Budget) -> None:
        try:
            while keys:
                answers = await self._connection.send_by_region(keys, self._prewrite_request, budget)
                keys, locks = self._take_answers(answers)
                if locks:
                    await resolve_locks(self._connection, locks, budget, LOCK_ON_PREWRITE)
        except Aborted as error:
            if self._prewrite_commits and budget.unanswered:
                raise Undetermined(f"no response to a prewrite that may have committed: {error}") from error
            raise

    def _prewrite_request(self, share: list[bytes]) -> wire.Prewrite:
        changes = tuple(self._mutations[key] for key in share)
        early = None if self._mode == "two-phase" else self._early_commit(share)
        return wire.Prewrite(changes, self._primary, self._start_ts, self._ttl_ms, self._for_update_ts, early)

    def _take_answers(self, answers: list[tuple[list[bytes], Any]]) -> tuple[list[bytes], list[wire.Locked]]:
        """Return the keys to prewrite again, and the locks of other transactions that prevented it."""
        again: list[bytes] = []
        locks: list[wire.Locked] = []
        for share, answer in answers:
            if isinstance(answer, wire.Locked):
                if not self._for_update_ts and _must_give_way(answer, self._start_ts, self._now()):
                    raise WriteConflict(f"{answer.key!r} is locked by the transaction of {answer.start_ts}")
                locks.append(answer)
                again += share
            elif isinstance(answer, wire.Done):
                if self._prewrite_commits:
                    self._connection.reached[ASYNC_GIVEN_UP] += 1
                self._mode = "two-phase"
                self._prewrite_commits = False  # this lock needs the second phase
            elif isinstance(answer, wire.Prewritten):
                self._lowest_ts = max(self._lowest_ts, answer.min_commit_ts)
            elif isinstance(answer, wire.Committed):
                self._early_ts = answer.commit_ts if self._prewrite_commits else 0
            else:
                if isinstance(answer, wire.AlreadyRolledBack | wire.PessimisticLockNotFound):
                    self._connection.reached[LATE_PREWRITE] += 1
                self._prewrite_commits = False  # this key can never be prewritten
                raise _prewrite_error(answer)
        return again, locks

    async def _commit_primary(self, commit_ts: int, budget: Budget) -> list[bytes]:
        """Commit all keys in the region of the primary; return the other keys."""
        connection = self._connection
        budget.unanswered = False
        try:
            while True:
                route = await connection.cache.locate(self._primary, budget)
                share = tuple(key for key in self._to_commit if route.region.contains(key))
                answer = await connection.try_once(route, wire.Commit(share, self._start_ts, commit_ts), budget)
                if answer is not None:
                    break
        except Aborted as error:
            if budget.unanswered:
                raise Undetermined(f"no response to the commit of the primary key: {error}") from error
            raise
        if isinstance(answer, wire.TxnLockNotFound) and answer.key == self._primary:
            connection.reached[ABORTED_BY_OTHER] += 1
            raise RolledBack(f"another client rolled back the transaction of {self._start_ts} before its commit")
        if not isinstance(answer, wire.Done):
            raise Undetermined(f"unexpected response to the commit of the primary key: {answer}")
        if budget.unanswered:
            connection.reached[COMMIT_REPEATED] += 1
        return [key for key in self._to_commit if key not in share]

    async def _commit_secondaries(self, keys: list[bytes], commit_ts: int) -> None:
        await self._connection.send_by_region(
            keys, lambda share: wire.Commit(tuple(share), self._start_ts, commit_ts), self._connection.budget()
        )

    async def _roll_back(self) -> None:
        """Roll back all keys, whether or not they were prewritten or locked."""
        await self._connection.send_by_region(
            list(self._mutations), lambda share: wire.Rollback(tuple(share), self._start_ts), self._connection.budget()
        )


def _must_give_way(lock: wire.Locked, start_ts: int, now: int) -> bool:
    """Return whether an optimistic transaction aborts at this lock instead of waiting.

    It aborts at the lock of a younger transaction, as in client-go. Otherwise two transactions could wait for each
    other until a TTL expires. It also aborts at a pessimistic lock, because the holder may wait for a lock of this
    transaction. In both cases there will be a conflict anyway once the holder commits. But a pessimistic lock that has
    expired may belong to a dead client, and must be resolved.
    """
    is_held = lock.kind == "pessimistic" and not wire.is_expired(lock.start_ts, lock.ttl_ms, now)
    return lock.start_ts > start_ts or is_held


def _prewrite_error(answer: Any) -> Aborted:
    if isinstance(answer, wire.WriteConflictAnswer):
        return WriteConflict(f"{answer.key!r} was written at {answer.conflict_commit_ts}, after {answer.start_ts}")
    if isinstance(answer, wire.AlreadyExists):
        return KeyExists(f"{answer.key!r} exists")
    if isinstance(answer, wire.AlreadyRolledBack | wire.PessimisticLockNotFound):
        return RolledBack(f"the transaction of {answer.start_ts} has lost its lock on {answer.key!r}")
    return Aborted(f"the server refused the prewrite: {answer}")
