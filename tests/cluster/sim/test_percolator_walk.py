"""Interleaved transactions with lost responses, repeated requests, and clients that resolve locks.

The invariants do not mention how data is stored: snapshots never change, transactions are atomic, and no increment is
lost. Each planted bug breaks one of them.
"""

from collections.abc import Iterator
from typing import Any

import pytest

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.bugs.bug import Bug, planted
from quorumquake.cluster.sim.bugs.reads import READ_SKIPS_LOCK
from quorumquake.cluster.sim.bugs.transactions import ROLLBACK_IGNORED, SKIP_WRITE_CONFLICT
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.sim.percolator import evaluate
from quorumquake.harness.core.rng import Stream, Streams
from tests.support import properties

KEYS = (b"a", b"b", b"c", b"d")
FOREVER = wire.compose_ts(10**9, 0)


class World:
    def __init__(self, stream: Stream) -> None:
        self.mvcc = Mvcc()
        self.stream = stream
        self.clock = 1000
        self.sent: list[wire.Command] = []
        self.snapshots: list[tuple[int, tuple[tuple[bytes, bytes], ...]]] = []
        self.committed: dict[int, tuple[bytes, ...]] = {}  # by start_ts: the keys of acknowledged transactions

    def now(self) -> int:
        self.clock += 1 + self.stream.below(400)
        return wire.compose_ts(self.clock, 0)

    def execute(self, command: wire.Command) -> Any:
        evaluation = evaluate(self.mvcc, command)
        if evaluation.batch is not None:
            self.mvcc.apply(evaluation.batch)
        return evaluation.answer

    def send(self, command: wire.Command) -> Any:
        """Execute a command. Sometimes return None, as if a message was lost, or repeat an old command first."""
        self.sent.append(command)
        if self.stream.chance(1, 6):
            self.execute(self.stream.choice(self.sent))
        if self.stream.chance(1, 6):
            return None
        return self.execute(command)

    def resolve(self, lock: wire.Locked) -> None:
        status = self.execute(wire.CheckTxnStatus(lock.primary, lock.start_ts, self.now(), rollback_if_not_exist=True))
        assert not isinstance(status, wire.TxnNotFound)
        assert isinstance(status, wire.TxnStatus)
        if not status.ttl_ms:
            own = tuple(key for key, other in self.mvcc.lock.items() if other.start_ts == lock.start_ts)
            keys = (lock.key,) if self.stream.chance(1, 2) else own
            self.execute(wire.ResolveLock(lock.start_ts, status.commit_ts, keys))

    def ask(self, command: wire.Command) -> Iterator[Any]:
        """Send a command and resolve locks until there is an answer; after 12 tries, return None."""
        for _ in range(12):
            answer = self.send(command)
            if isinstance(answer, wire.Locked):
                self.resolve(answer)
            elif answer is not None:
                return answer
            yield
        return None

    def reader(self) -> Iterator[Any]:
        at = self.now()
        yield
        answer = yield from self.ask(wire.BatchGet(KEYS, at))
        if isinstance(answer, wire.PairsResult):
            self.snapshots.append((at, answer.pairs))

    def optimistic(self, keys: tuple[bytes, ...]) -> Iterator[Any]:
        start_ts = self.now()
        values = {}
        for key in keys:
            answer = yield from self.ask(wire.Get(key, start_ts))
            if not isinstance(answer, wire.GetResult):
                return
            values[key] = int(answer.value or b"0") + 1
        yield from self.commit(start_ts, values, 0)

    def pessimistic(self, keys: tuple[bytes, ...]) -> Iterator[Any]:
        start_ts = for_update_ts = self.now()
        values = {}
        for key in sorted(keys):
            for _ in range(5):
                answer = yield from self.ask(wire.PessimisticLock((key,), min(keys), start_ts, for_update_ts, 1500))
                if not isinstance(answer, wire.WriteConflictAnswer):
                    break
                for_update_ts = self.now()
            if not isinstance(answer, wire.PairsResult):
                self.send(wire.Rollback(keys, start_ts))
                return
            values[key] = int(dict(answer.pairs).get(key, b"0")) + 1
        yield from self.commit(start_ts, values, for_update_ts)

    def commit(self, start_ts: int, values: dict[bytes, int], for_update_ts: int) -> Iterator[Any]:
        primary = min(values)
        for key in self.stream.shuffle(sorted(values)):
            mutation = wire.Mutation("put", key, b"%d" % values[key], for_update_ts > 0)
            answer = yield from self.ask(wire.Prewrite((mutation,), primary, start_ts, 1500, for_update_ts))
            if not isinstance(answer, wire.Done):
                self.send(wire.Rollback(tuple(values), start_ts))
                return
        commit_ts = self.now()
        answer = yield from self.ask(wire.Commit((primary,), start_ts, commit_ts))
        if isinstance(answer, wire.Done):
            self.committed[start_ts] = tuple(values)
            for key in sorted(values):
                if key != primary:
                    yield
                    self.send(wire.Commit((key,), start_ts, commit_ts))

    def run(self) -> None:
        scripts: list[Iterator[Any]] = []
        for _ in range(40):
            keys = tuple(self.stream.sample(KEYS, 1 + self.stream.below(3)))
            make = self.stream.choice([self.optimistic, self.pessimistic, lambda _: self.reader()])
            scripts.append(make(keys))
        running, waiting = scripts[:5], scripts[5:]
        while running:
            script = self.stream.choice(running)
            try:
                next(script)
            except StopIteration:
                running.remove(script)
                if waiting:
                    running.append(waiting.pop())

    def finish(self) -> None:
        self.clock += 10_000
        while isinstance(answer := self.execute(wire.BatchGet(KEYS, self.now())), wire.Locked):
            self.resolve(answer)
        for key, lock in sorted(self.mvcc.lock.items()):
            self.resolve(wire.Locked(key, lock.primary, lock.start_ts, lock.ttl_ms, lock.kind))

    def broken(self) -> set[str]:
        """Return the broken invariants."""
        found = set()
        for at, pairs in self.snapshots:
            if any(self.mvcc.value(key, at) != dict(pairs).get(key) for key in KEYS):
                found.add("a snapshot that was read has changed")
        for start_ts, keys in self.committed.items():
            if not all(self.mvcc.outcome(key, start_ts) for key in keys):
                found.add("a transaction was acknowledged and is not committed everywhere")
        for key in KEYS:
            records = self.mvcc.write.get(key, [])
            fates = [record.start_ts for record in records]
            if len(fates) != len(set(fates)):
                found.add("a transaction is both committed and rolled back on a key")
            puts = sum(record.kind == "put" for record in records)
            if int(self.mvcc.value(key, FOREVER) or b"0") != puts:
                found.add("an increment was lost")
        return found


def walk(seed: int) -> World:
    world = World(Streams(seed)("walk"))
    world.run()
    world.finish()
    return world


def test_the_invariants_hold_with_lost_and_repeated_messages() -> None:
    worlds = [walk(seed) for seed in range(50 * properties.SEEDS)]
    assert not set().union(*(world.broken() for world in worlds))
    assert all(not world.mvcc.lock for world in worlds)
    assert sum(len(world.committed) for world in worlds) > len(worlds) * 8
    assert sum(len(world.snapshots) for world in worlds) > len(worlds) * 5


@pytest.mark.parametrize(
    ("bug", "invariant"),
    [
        (SKIP_WRITE_CONFLICT, "an increment was lost"),
        (READ_SKIPS_LOCK, "a snapshot that was read has changed"),
        (ROLLBACK_IGNORED, "a transaction is both committed and rolled back on a key"),
        (ROLLBACK_IGNORED, "a transaction was acknowledged and is not committed everywhere"),
    ],
)
def test_each_planted_bug_breaks_an_invariant(bug: Bug, invariant: str) -> None:
    with planted([bug]):
        assert any(invariant in walk(seed).broken() for seed in range(60))


def test_a_prewrite_fails_after_its_pessimistic_lock_expired() -> None:
    world = World(Streams(1)("walk"))
    start_ts = world.now()
    world.execute(wire.PessimisticLock((b"a",), b"a", start_ts, start_ts, 1500))
    world.execute(wire.CheckTxnStatus(b"a", start_ts, FOREVER, rollback_if_not_exist=False))
    answer = world.execute(wire.Prewrite((wire.Mutation("put", b"a", b"1", True),), b"a", start_ts, 1500, start_ts))
    assert not isinstance(answer, wire.Done | wire.PessimisticLockNotFound | wire.Locked)  # but AlreadyRolledBack
    assert world.mvcc.outcome(b"a", start_ts) == 0
