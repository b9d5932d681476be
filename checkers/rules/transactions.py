"""Checks the rules of Percolator and of safe timestamps on the writes that regions have applied."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from quorumquake.checkers.rules.applied import Step
from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.group import Logged
from quorumquake.checkers.rules.replay import HeldLock, RegionState
from quorumquake.checkers.rules.wording import key_name
from quorumquake.harness.core.broken_rule import FORGOTTEN_LOCK, Sighting
from quorumquake.harness.history.store_message import Command, Lock, Message, Write

_PREWRITES: Final = ("P", "D", "L")
_SHARED: Final = "H"
_ROLLBACK: Final = "R"
_ON_COMMITS: Final = ("one-commit-ts", "commit-stays", "min-commit-ts", "safe-ts")


class Transactions:
    """The applied writes of all regions.

    Attributes:
        prewrites: the first entry that prewrote a key, by the key and the start_ts.
        commits: likewise the first commit record, with its entry.
        doubtful_prewrites: the prewrites that may only rewrite a lock whose first entry the record lacks.
        timed_by_stores: the start_ts of the transactions with an async or one-phase commit.
    """

    def __init__(self, cases: Cases) -> None:
        self.prewrites: dict[tuple[bytes, int], Logged] = {}
        self.doubtful_prewrites: set[tuple[bytes, int]] = set()
        self.commits: dict[tuple[bytes, int], tuple[Write, Logged]] = {}
        self.timed_by_stores: set[int] = set()
        self._cases = cases
        self._held = cases.held
        self._undecided = cases.undecided
        self._records: dict[tuple[bytes, int], tuple[Write, Logged]] = {}  # of commits, by key and commit timestamp
        self._first_commits: dict[int, tuple[Write, Logged]] = {}  # by start_ts
        self._applied: dict[int, dict[int, Logged]] = defaultdict(dict)  # by region and index
        self._primaries: dict[int, bytes] = {}
        self._rollbacks: dict[tuple[bytes, int], Logged] = {}  # also those that were removed later

    def check(self, writes: Iterable[tuple[Step, RegionState]]) -> None:
        """Check and apply what ``replay`` yields."""
        for step, state in writes:
            logged, command = step.logged, step.logged.entry.command
            if not step.is_current:
                self._forget(command, state)
                continue
            self._applied[logged.message.region][logged.entry.index] = logged
            for write in command.writes:
                self._write(write, logged, state)
            for lock in command.locks:
                self._lock(lock, logged, state)
        self._check_primaries()

    def _forget(self, command: Command, state: RegionState) -> None:
        """Handle a write that TiKV may have skipped."""
        state.has_gap = True
        for lock in command.locks:
            state.locks.pop(lock.key, None)
            self._undecided["one-lock"] += bool(lock.kind)
            self._undecided["rollback-blocks"] += lock.kind in _PREWRITES
        for write in command.writes:
            state.rollbacks.pop((write.key, write.ts), None)
            if write.kind == _ROLLBACK:
                state.locks.pop(write.key, None)
                self._undecided["rollback-protected"] += 1
            for rule in _ON_COMMITS if write.kind in _PREWRITES else ():
                self._undecided[rule] += 1

    def _lock(self, lock: Lock, logged: Logged, state: RegionState) -> None:
        key = lock.key
        if not lock.kind:
            state.locks[key] = None
            return
        if lock.kind == _SHARED:
            state.locks.pop(key, None)
            return
        is_known, old = key in state.locks, state.locks.get(key)
        if old and old.lock.start_ts != lock.start_ts:
            self._breach("one-lock", lock, logged, f"replaced the lock of {old.lock.start_ts}", old.logged)
            old = None
        else:
            (self._held if is_known else self._undecided)["one-lock"] += 1
        if old and old.lock.kind in _PREWRITES:  # a new lifetime or min_commit_ts
            state.locks[key] = old._replace(lock=lock, logged=logged)
            return
        held = state.locks[key] = HeldLock(lock, logged, follows_gap=state.has_gap and not is_known)
        if held.follows_gap:
            self.doubtful_prewrites.add((key, lock.start_ts))
        if lock.kind in _PREWRITES:
            self._prewrite(lock, logged, state)

    def _prewrite(self, lock: Lock, logged: Logged, state: RegionState) -> None:
        place = (lock.key, lock.start_ts)
        self.prewrites.setdefault(place, logged)
        self._primaries.setdefault(lock.start_ts, lock.primary)
        if lock.is_async:
            self.timed_by_stores.add(lock.start_ts)
        rollback = state.rollbacks.get(place)
        if rollback is None:
            self._held["rollback-blocks"] += 1
        elif lock.for_update_ts or lock.start_ts <= logged.safe_point:
            # A pessimistic transaction may skip this check, and a compaction may have removed the record.
            self._undecided["rollback-blocks"] += 1
        else:
            self._breach("rollback-blocks", lock, logged, "prewrote although its rollback record was there", rollback)

    def _write(self, write: Write, logged: Logged, state: RegionState) -> None:
        place = (write.key, write.ts)
        if write.kind == _ROLLBACK or write.marks_rollback:
            state.rollbacks[place] = logged
            self._rollbacks.setdefault(place, logged)
        else:
            state.rollbacks.pop(place, None)
        if not write.kind:
            return
        self._check_overwrite(write, logged)
        if write.kind == _ROLLBACK:
            self._roll_back(write, logged, state)
        elif not write.is_rewritten:
            self._commit(write, logged, state)

    def _check_overwrite(self, write: Write, logged: Logged) -> None:
        old, earlier = self._records.get((write.key, write.ts), (write, logged))
        if (old.kind, old.start_ts) == (write.kind, write.start_ts):
            self._held["commit-stays"] += 1
        elif write.ts <= logged.safe_point or _position(earlier) > _position(logged):
            self._undecided["commit-stays"] += 1
        else:
            what = f"overwrote the commit record of {old.start_ts} at {old.ts}"
            self._breach("commit-stays", write, logged, what, earlier)

    def _roll_back(self, write: Write, logged: Logged, state: RegionState) -> None:
        key, held = write.key, state.locks.get(write.key)
        if held and held.lock.start_ts != write.start_ts:
            if not held.foreign_rollbacks and (claim := state.claim_on(key)):
                held = held._replace(safe_before=claim.safe_ts)
            state.locks[key] = held._replace(foreign_rollbacks=(*held.foreign_rollbacks, logged))
        elif write.is_protected or (held and held.lock.primary != key):
            self._held["rollback-protected"] += 1
        elif Lock(key) in logged.entry.command.locks:
            if held and held.lock.kind in _PREWRITES:
                what = "lost its primary lock to an unprotected rollback, which a later rollback may remove"
                self._breach("rollback-protected", write, logged, what, held.logged)
            else:  # a newer pessimistic lock with another primary may have been in the leader's memory
                self._undecided["rollback-protected"] += 1

    def _commit(self, write: Write, logged: Logged, state: RegionState) -> None:
        self._records[write.key, write.ts] = record = (write, logged)
        self.commits.setdefault((write.key, write.start_ts), record)
        first, earlier = self._first_commits.setdefault(write.start_ts, record)
        if first.ts == write.ts:
            self._held["one-commit-ts"] += 1
        else:
            what = f"committed at {write.ts}, but on {key_name(first.key)} at {first.ts}"
            self._breach("one-commit-ts", write, logged, what, earlier.line(first.key))
        held = state.locks.get(write.key)
        if held and (held.lock.start_ts != write.start_ts or held.lock.kind not in _PREWRITES):
            held = None
        if logged.entry.command.is_one_phase:
            self.timed_by_stores.add(write.start_ts)
        elif held is None:
            self._undecided["min-commit-ts"] += 1
        elif write.ts >= held.lock.min_commit_ts:
            self._held["min-commit-ts"] += 1
        else:
            what = f"committed at {write.ts}, below the min_commit_ts {held.lock.min_commit_ts} of its lock"
            self._breach("min-commit-ts", write, logged, what, held.logged)
        if write.kind != "L":  # such a commit changes no value, so TiKV does not wait for it
            self._check_safe_ts(write, logged, state.claim_on(write.key), held)

    def _check_safe_ts(self, write: Write, logged: Logged, claim: Message | None, held: HeldLock | None) -> None:
        if claim is None or write.ts > claim.safe_ts:
            (self._held if claim else self._undecided)["safe-ts"] += 1
            return
        if not logged.entry.command.is_one_phase and (held is None or held.lock.is_pipelined):
            # A store passes the locks of a pipelined transaction on purpose, once it knows the outcome.
            self._undecided["safe-ts"] += 1
            return
        what = (
            f"committed at {write.ts} by entry {logged.entry.index}, although the leader of region {claim.region} "
            f"announced {claim.safe_ts} as safe at index {claim.index}"
        )
        if held and held.safe_before < write.ts and (rollback := self._rollback_behind(claim, held)):
            what += ". Before that, another transaction was rolled back on this key, and the lock stayed"
            prewrite = self.prewrites.get((write.key, write.start_ts), held.logged)
            self._breach("safe-ts", write, logged, what, prewrite, rollback, claim, cause=FORGOTTEN_LOCK)
        elif held:
            self._breach(
                "safe-ts", write, logged, what, held.logged, claim, is_in_gap=self._lacks_cause(claim, held, write)
            )
        else:
            self._breach("safe-ts", write, logged, f"{what}. It committed in one phase", claim)

    def _rollback_behind(self, claim: Message, held: HeldLock) -> Logged | None:
        """Return the rollback that made a leader forget the lock before it computed this safe timestamp."""
        last = self._applied[claim.region].get(claim.index)
        earlier = (rollback for rollback in held.foreign_rollbacks if rollback.entry.index <= claim.index)
        return next((rollback for rollback in earlier if last and _tracker(rollback) == _tracker(last)), None)

    def _lacks_cause(self, claim: Message, held: HeldLock, write: Write) -> bool:
        """Return whether the record lacks an entry that could prove that the leader had forgotten the lock."""
        if held.follows_gap:
            return True
        may_be_forgotten = bool(held.foreign_rollbacks) and held.safe_before < write.ts
        return may_be_forgotten and claim.index not in self._applied[claim.region]

    def _check_primaries(self) -> None:
        for start_ts, (write, logged) in self._first_commits.items():
            if logged.entry.command.is_one_phase:  # no lock names its primary
                continue
            primary = self._primaries.get(start_ts, b"")
            rollback = self._rollbacks.get((primary, start_ts))
            if primary and rollback is None:
                self._held["primary-decides"] += 1
            elif rollback is None or start_ts <= max(rollback.safe_point, logged.safe_point):
                self._undecided["primary-decides"] += 1  # a compaction may have removed the first of the two records
            else:
                what = f"committed at {write.ts}, although it was rolled back on its primary {key_name(primary)}"
                self._breach("primary-decides", write, logged, what, rollback.line(primary))

    def _breach(
        self,
        rule: str,
        change: Lock | Write,
        logged: Logged,
        what: str,
        *before: Logged | Message | Sighting,
        cause: str = "",
        is_in_gap: bool = False,
    ) -> None:
        key, start_ts = change.key, change.start_ts
        evidence = [part.line(key) if isinstance(part, Logged) else part for part in (*before, logged)]
        text = f"On {key_name(key)}, transaction {start_ts} {what}."
        self._cases.breach(
            rule, logged.message.region, text, evidence, key=key, start_ts=start_ts, cause=cause, is_in_gap=is_in_gap
        )


def _tracker(logged: Logged) -> tuple[int, int, int]:
    """Identify the list of locks that an entry changes. A leader reads them anew in each term and for each version."""
    return logged.message.region, logged.entry.term, logged.entry.command.version


def _position(logged: Logged) -> tuple[int, int]:
    """Return what orders the applied entries of one key: each split or merge raises the version of its region."""
    return logged.entry.command.version, logged.entry.index
