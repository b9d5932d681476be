"""Every Percolator command, compared with a simple model, in any order and with equal timestamps.

The model has no column families and no batches: only a set of rollbacks, a dictionary of commits and one of locks.
"""

from dataclasses import dataclass, field
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.sim.percolator import Evaluation, evaluate, latch_keys
from tests.support.properties import examples

KEYS = (b"a", b"b", b"c")


def ts(number: int) -> int:
    return wire.compose_ts(number * 1000, 0)


@dataclass
class ModelLock:
    kind: str
    value: bytes | None
    primary: bytes
    start: int
    ttl: int
    for_update: int
    min_commit: int = 0
    secondaries: tuple[bytes, ...] = ()


@dataclass
class Model:
    """The outcome of each transaction, by (key, start_ts)."""

    commits: dict[tuple[bytes, int], tuple[int, str, bytes | None]] = field(default_factory=dict)
    rollbacks: set[tuple[bytes, int]] = field(default_factory=set)
    locks: dict[bytes, ModelLock] = field(default_factory=dict)

    def read(self, key: bytes, at: int) -> bytes | None:
        found = [(c, kind, v) for (k, _), (c, kind, v) in self.commits.items() if k == key and c <= at]
        values = [entry for entry in found if entry[1] in ("put", "delete")]
        return max(values)[2] if values else None

    def newest(self, key: bytes, *, with_rollbacks: bool) -> tuple[int, int] | None:
        """Return (commit_ts, start_ts) of the newest record. At equal timestamps, a commit hides a rollback."""
        found = [(c, 1, s) for (k, s), (c, _, _) in self.commits.items() if k == key]
        if with_rollbacks:
            found += [(s, 0, s) for k, s in self.rollbacks if k == key]
        return (max(found)[0], max(found)[2]) if found else None

    def mine(self, key: bytes, start: int) -> ModelLock | None:
        lock = self.locks.get(key)
        return lock if lock is not None and lock.start == start else None

    def locked(self, key: bytes) -> wire.Locked:
        lock = self.locks[key]
        return wire.Locked(key, lock.primary, lock.start, lock.ttl, lock.kind, lock.for_update)  # type: ignore[arg-type]

    # Commands. Each returns the answer, and a function that changes the model accordingly.

    def do(self, command: wire.Command) -> tuple[object, Any]:
        return getattr(self, "do_" + type(command).__name__)(command)

    def do_Get(self, c: wire.Get) -> tuple[object, Any]:  # noqa: N802
        answer, _ = self.do_BatchGet(wire.BatchGet((c.key,), c.ts))
        if isinstance(answer, wire.Locked):
            return answer, None
        return wire.GetResult(dict(answer.pairs).get(c.key)), None

    def do_BatchGet(self, c: wire.BatchGet, limit: int = 99) -> tuple[Any, Any]:  # noqa: N802
        pairs: list[tuple[bytes, bytes]] = []
        for key in sorted(c.keys):
            lock = self.locks.get(key)
            if len(pairs) == limit:
                break
            if lock and lock.kind in ("put", "delete") and max(lock.start, lock.min_commit) <= c.ts:
                return self.locked(key), None
            value = self.read(key, c.ts)
            if value is not None:
                pairs.append((key, value))
        return wire.PairsResult(tuple(pairs)), None

    def do_Scan(self, c: wire.Scan) -> tuple[object, Any]:  # noqa: N802
        within = tuple(k for k in KEYS if k >= c.start and (not c.end or k < c.end))
        return self.do_BatchGet(wire.BatchGet(within, c.ts), c.limit)

    def do_Prewrite(self, c: wire.Prewrite) -> tuple[object, Any]:  # noqa: N802
        new: dict[bytes, ModelLock] = {}
        waits: list[wire.Locked] = []
        for m in c.mutations:
            at = (m.key, c.start_ts)
            mine, lock = self.mine(m.key, c.start_ts), self.locks.get(m.key)
            if mine and mine.kind != "pessimistic":
                continue
            ended = None if mine else self.why_ended(c, at, m.pessimistic)
            if ended is not None:
                return ended, None
            if lock and not mine:
                waits.append(self.locked(m.key))
                continue
            newest = self.newest(m.key, with_rollbacks=not c.for_update_ts)
            if not m.pessimistic and newest and newest[0] > (c.for_update_ts or c.start_ts):
                if c.for_update_ts:
                    return wire.PessimisticLockNotFound(*at), None
                return wire.WriteConflictAnswer(*at, newest[1], newest[0]), None
            if m.kind in ("insert", "check_not_exists") and self.read(m.key, ts(1000)) is not None:
                return wire.AlreadyExists(m.key), None
            if m.kind != "check_not_exists":
                kind = "put" if m.kind == "insert" else m.kind
                ttl = max(c.ttl_ms, mine.ttl) if mine else c.ttl_ms
                new[m.key] = ModelLock(kind, m.value, c.primary, c.start_ts, ttl, c.for_update_ts)
        if waits:
            return waits[0], None
        return (wire.Done(), lambda: self.locks.update(new)) if c.early is None else self.commit_early(c, c.early, new)

    def why_ended(self, c: wire.Prewrite, at: tuple[bytes, int], pessimistic: bool) -> object:
        if at in self.commits:
            return wire.Committed(c.primary, c.start_ts, self.commits[at][0])
        if at in self.rollbacks:
            return wire.AlreadyRolledBack(*at)
        return wire.PessimisticLockNotFound(*at) if pessimistic else None

    def commit_early(self, c: wire.Prewrite, early: wire.EarlyCommit, new: dict[bytes, ModelLock]) -> tuple[Any, Any]:
        def commit() -> None:
            self.locks.update(new)
            for key in new:
                self.commit(key, early.lowest_ts)

        if early.one_phase and early.lowest_ts and len(new) == len(c.mutations):
            return wire.Committed(c.primary, c.start_ts, early.lowest_ts), commit
        if early.one_phase:
            return wire.Done(), lambda: self.locks.update(new)
        for key, lock in new.items():
            lock.min_commit = early.lowest_ts
            lock.secondaries = early.secondaries if key == c.primary and early.lowest_ts else ()
        lowest = [(new.get(m.key) or self.locks[m.key]).min_commit for m in c.mutations]
        return wire.Prewritten(max(lowest)) if all(lowest) else wire.Done(), lambda: self.locks.update(new)

    def do_CheckSecondaryLocks(self, c: wire.CheckSecondaryLocks) -> tuple[object, Any]:  # noqa: N802
        lowest: list[int] = []
        for key in c.keys:
            mine = self.mine(key, c.start_ts)
            if mine and mine.kind != "pessimistic":
                lowest.append(mine.min_commit)
            elif (key, c.start_ts) in self.commits:
                return wire.SecondaryLocks(self.commits[key, c.start_ts][0]), None
            else:
                return wire.SecondaryLocks(0), lambda key=key: self.roll_back(key, c.start_ts)
        return wire.SecondaryLocks(None, max(lowest) if all(lowest) else 0), None

    def commit(self, key: bytes, commit_ts: int) -> None:
        lock = self.locks.pop(key)
        kind = "lock" if lock.kind == "pessimistic" else lock.kind
        self.commits[key, lock.start] = commit_ts, kind, lock.value

    def do_Commit(self, c: wire.Commit) -> tuple[object, Any]:  # noqa: N802
        todo = [key for key in c.keys if self.mine(key, c.start_ts)]
        for key in c.keys:
            if key not in todo and (key, c.start_ts) not in self.commits:
                return wire.TxnLockNotFound(key, c.start_ts), None
        return wire.Done(), lambda: [self.commit(key, c.commit_ts) for key in todo]

    def roll_back(self, key: bytes, start: int) -> None:
        if self.mine(key, start):
            del self.locks[key]
        if (key, start) not in self.commits:
            self.rollbacks.add((key, start))

    def do_Rollback(self, c: wire.Rollback) -> tuple[object, Any]:  # noqa: N802
        for key in c.keys:
            if (key, c.start_ts) in self.commits:
                return wire.Committed(key, c.start_ts, self.commits[key, c.start_ts][0]), None
        return wire.Done(), lambda: [self.roll_back(key, c.start_ts) for key in c.keys]

    def do_PessimisticLock(self, c: wire.PessimisticLock) -> tuple[object, Any]:  # noqa: N802
        new: dict[bytes, ModelLock] = {}
        for key in sorted(c.keys):
            mine = self.mine(key, c.start_ts)
            if key in self.locks and not mine:
                return self.locked(key), None
            newest = self.newest(key, with_rollbacks=True)
            if not mine and (key, c.start_ts) in self.rollbacks:
                return wire.AlreadyRolledBack(key, c.start_ts), None
            if not mine and (key, c.start_ts) in self.commits:
                return wire.WriteConflictAnswer(key, c.start_ts, c.start_ts, self.commits[key, c.start_ts][0]), None
            if not mine and newest and newest[0] > c.for_update_ts:
                return wire.WriteConflictAnswer(key, c.start_ts, newest[1], newest[0]), None
            if not mine or (mine.kind == "pessimistic" and mine.for_update < c.for_update_ts):
                ttl = max(c.ttl_ms, mine.ttl) if mine else c.ttl_ms
                new[key] = ModelLock("pessimistic", None, c.primary, c.start_ts, ttl, c.for_update_ts)
        pairs = [(key, self.read(key, c.for_update_ts)) for key in sorted(c.keys)]
        found = tuple((key, value) for key, value in pairs if value is not None)
        return wire.PairsResult(found), lambda: self.locks.update(new)

    def do_PessimisticRollback(self, c: wire.PessimisticRollback) -> tuple[object, Any]:  # noqa: N802
        def gone(key: bytes) -> bool:
            mine = self.mine(key, c.start_ts)
            return mine is not None and mine.kind == "pessimistic" and mine.for_update <= c.for_update_ts

        todo = [key for key in c.keys if gone(key)]
        return wire.Done(), lambda: [self.locks.pop(key) for key in todo]

    def do_TxnHeartBeat(self, c: wire.TxnHeartBeat) -> tuple[object, Any]:  # noqa: N802
        mine = self.mine(c.primary, c.start_ts)
        if mine is None:
            return wire.TxnLockNotFound(c.primary, c.start_ts), None
        ttl = max(mine.ttl, c.ttl_ms)
        return wire.TtlResult(ttl), lambda: setattr(mine, "ttl", ttl)

    def do_CheckTxnStatus(self, c: wire.CheckTxnStatus) -> tuple[object, Any]:  # noqa: N802
        at = (c.primary, c.lock_ts)
        mine = self.mine(*at)
        if mine and mine.primary != c.primary:
            return wire.PrimaryMismatch(*at), None
        if mine and mine.min_commit and not c.force_two_phase:
            return wire.TxnStatus(0, mine.ttl, mine.min_commit, mine.secondaries), None
        if mine and (c.lock_ts >> 18) + mine.ttl >= c.current_ts >> 18:
            return wire.TxnStatus(ttl_ms=mine.ttl), None
        if not mine and at in self.commits:
            return wire.TxnStatus(commit_ts=self.commits[at][0]), None
        if not mine and at not in self.rollbacks and not c.rollback_if_not_exist:
            return wire.TxnNotFound(*at), None
        return wire.TxnStatus(), lambda: self.roll_back(*at)

    def do_ResolveLock(self, c: wire.ResolveLock) -> tuple[object, Any]:  # noqa: N802
        def make() -> None:
            for key in c.keys:
                if not c.commit_ts:
                    self.roll_back(key, c.start_ts)
                elif self.mine(key, c.start_ts):
                    self.commit(key, c.commit_ts)

        return wire.Done(), make


# Transaction i starts at 10 i and commits at 10 (i + 1), when the next one starts. So the rollback of one and the
# commit of another have the same timestamp. Each command is made from 8 bytes, which Hypothesis draws and shrinks fast.

SUBSETS = ((b"a",), (b"b",), (b"c",), (b"a", b"b"), (b"c", b"b"), (b"a", b"c"), (b"a", b"b", b"c"))
KINDS = ("put", "delete", "lock", "insert", "check_not_exists")


def pick(choices: Any, byte: int) -> Any:
    return choices[byte % len(choices)]


def mutations(bytes_: bytes, *, pessimistic: bool) -> tuple[wire.Mutation, ...]:
    found = []
    for n, key in enumerate(pick(SUBSETS, bytes_[0])):
        kind = pick(KINDS[: 4 if pessimistic else 5], bytes_[1] >> n)
        value = b"%d" % bytes_[1] if kind in ("put", "insert") else None
        found.append(wire.Mutation(kind, key, value, pessimistic and bool(bytes_[2] >> n & 1)))
    return tuple(found)


def early_prewrite(b: bytes, start: int, end: int, ttl: int) -> wire.Prewrite:
    """Return a prewrite for async commit or one-phase commit; a commit_ts of 0 stands for one that is too high."""
    changes = tuple(change for change in mutations(b[1:], pessimistic=False) if change.kind != "check_not_exists")
    early = wire.EarlyCommit(pick((end, end, 0), b[0] >> 1), end, bool(b[0] & 1), (b"b", b"c"))
    return wire.Prewrite(changes, b"a", start, ttl, early=early if changes else None)


def command_of(b: bytes) -> wire.Command:
    i = 1 + b[1] % 5
    start, end = ts(10 * i), ts(10 * (i + 1))
    later = ts(10 * i + pick((0, 5, 15, 25), b[2]))
    keys, key, ttl = pick(SUBSETS, b[3]), pick(KEYS, b[3]), pick((5000, 9000, 20_000), b[4])
    makers: Any = (
        lambda: wire.Get(key, later),
        lambda: wire.BatchGet(keys, later),
        lambda: wire.Scan(pick((b"", b"b"), b[3]), pick((b"", b"c"), b[4]), 2, later),
        *[lambda: wire.Prewrite(mutations(b[5:], pessimistic=False), b"a", start, ttl)] * 3,
        *[lambda: wire.Prewrite(mutations(b[5:], pessimistic=True), b"a", start, ttl, later)] * 2,
        *[lambda: early_prewrite(b[4:], start, end, ttl)] * 3,
        *[lambda: wire.Commit(keys, start, end)] * 3,
        lambda: wire.Rollback(keys, start),
        *[lambda: wire.PessimisticLock(keys, b"a", start, later, ttl)] * 2,
        lambda: wire.PessimisticRollback(keys, start, later),
        lambda: wire.TxnHeartBeat(key, start, ttl),
        lambda: wire.CheckTxnStatus(key, start, later, bool(b[4] & 1), force_two_phase=bool(b[5] & 1)),
        lambda: wire.CheckSecondaryLocks(keys, start),
        lambda: wire.ResolveLock(start, pick((0, end), b[4]), keys),
    )
    return pick(makers, b[0])()


def sequences(longest: int) -> st.SearchStrategy[list[wire.Command]]:
    drawn = st.integers(0, longest).flatmap(lambda n: st.binary(min_size=8 * n, max_size=8 * n))
    return drawn.map(lambda b: [command_of(b[at : at + 8]) for at in range(0, len(b), 8)])


def execute(mvcc: Mvcc, command: wire.Command) -> Evaluation:
    evaluation = evaluate(mvcc, command)
    if evaluation.batch is not None:
        mvcc.apply(evaluation.batch)
    return evaluation


def check_same(mvcc: Mvcc, model: Model) -> None:
    assert {k: lock.start_ts for k, lock in mvcc.lock.items()} == {k: lock.start for k, lock in model.locks.items()}
    for key in KEYS:
        for i in range(1, 6):
            start = ts(10 * i)
            known = model.commits.get((key, start), (0 if (key, start) in model.rollbacks else None,))[0]
            assert mvcc.outcome(key, start) == known
        for at in range(0, 80, 5):
            assert mvcc.value(key, ts(at)) == model.read(key, ts(at))


@settings(deadline=None, max_examples=examples(250), derandomize=True)
@given(sequences(30))
def test_every_command_agrees_with_the_model(sequence: list[wire.Command]) -> None:
    mvcc, model = Mvcc(), Model()
    for command in sequence:
        answer, make = model.do(command)
        evaluation = execute(mvcc, command)
        assert evaluation.answer == answer, command
        if make is not None:
            make()
    check_same(mvcc, model)


@settings(deadline=None, max_examples=examples(250), derandomize=True)
@given(sequences(25))
def test_commands_are_idempotent(sequence: list[wire.Command]) -> None:
    mvcc = Mvcc()
    for command in sequence:
        first = execute(mvcc, command)
        before = mvcc.snapshot()
        assert execute(mvcc, command).answer == first.answer
        assert mvcc.snapshot() == before


@settings(deadline=None, max_examples=examples(250), derandomize=True)
@given(sequences(25))
def test_commands_write_only_keys_that_they_latch(sequence: list[wire.Command]) -> None:
    mvcc = Mvcc()
    for command in sequence:
        latched = latch_keys(command)
        assert list(latched) == sorted(set(latched))
        evaluation = execute(mvcc, command)
        written = {key[0] if isinstance(key, tuple) else key for _, key, _ in evaluation.batch or ()}
        assert written <= set(latched)
