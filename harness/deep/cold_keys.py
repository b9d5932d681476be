"""Cold keys: a deep run in Docker keeps old data beside its workload, and reads it again.

A workload overwrites its keys before a bug in a compaction or in garbage collection can show. The cold keys are written
first. Filler data (ballast) then pushes them to RocksDB's lowest level, and fills a level above. So each later change
of a cold key lies above its older version, and passes compactions that see only one of the two.

Every few seconds, a few keys get a delete, an overwrite, a rollback or a commit of only a lock. The replicas take turns
to answer the reads. After the faults, all stores compact, and the keys are read again. After a write with an error,
both outcomes are allowed until the next successful write.
"""

import asyncio
import contextlib
import hashlib
import itertools
import secrets
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any, Final, NamedTuple, cast

from quorumquake.checkers.deep import cold_keys
from quorumquake.checkers.deep.cold_keys import ABSENT, DAMAGED, LONE_GET, LONE_KEY, LONE_PUT, ColdKeyLedger
from quorumquake.checkers.invariants import Invariant
from quorumquake.cluster.api import LOGICAL_BITS, Store
from quorumquake.cluster.api.errors import Aborted, KeyExists, LostValue, StoreError, TooOld
from quorumquake.cluster.api.store import Compacts, ReadsReplicas
from quorumquake.harness.check.whole_run import why_reads_may_lag
from quorumquake.harness.config.capabilities.deep import DeepOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.generators import each, phases, time_limit, unless
from quorumquake.harness.core.interfaces import PENDING, Checker, Generator
from quorumquake.harness.core.interpreter import words
from quorumquake.harness.core.op import COLD_KEYS, FINAL, NEMESIS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.deep.lone_key import get_at_safe_ts, put_in_one_phase, splitting_off
from quorumquake.harness.deep.safe_point import LEAST_REACH_MS, Interleaved
from quorumquake.harness.feature import CheckCase, Feature, NemesisOps, Phase, Stage
from quorumquake.harness.feature.services import KeepsColdKeys, RaisesSafePoint
from quorumquake.harness.records.results import Results
from quorumquake.nemesis.registry import RAFT
from quorumquake.workloads.parts.registry import traits_of
lazy from quorumquake.harness.workers.own_client import own_clients

Step = dict[str, Any]

KEYS: Final = LONE_KEY  # the lone key follows them
SIZES: Final = (16, 100, 255, 256, 600)  # of values; TiKV keeps one of more than 255 bytes apart from its version
# A change takes every 48th key, beginning with one of 1 to 41; the other keys are written once. 41 is no multiple of
# the number of changes, so a key gets the next kind of change in the next lap.
STRIDE: Final = 48
CHANGED_GROUPS: Final = 41
CHANGES: Final = ("delete", "put", "delete", "rollback", "lock")
READS: Final[tuple[Step, ...]] = (
    {"do": "get", "replica": 0},
    {"do": "scan", "from": "leader"},
    {"do": "get", "replica": 1},
    {"do": "scan", "from": "follower"},
    {"do": "get", "replica": 2},
)
# Numbers of ballast keys, with 255 bytes each. The first ballast exceeds ``max-bytes-for-level-base`` of
# tikv-deep.toml. The ballast of the rounds fills a level more slowly than the safe point passes a change, and then
# overwrites the oldest ballast.
FIRST_BALLAST: Final = (200,) * 8
ROUND_BALLAST: Final = 48
ALL_BALLAST: Final = 2_400
PAUSE_NS: Final = SECOND  # after a step
STEP_S: Final = 6.0  # the healing waits for the last step
LONE_STEPS: Final = (LONE_GET, LONE_GET, LONE_PUT)  # before each other step, without a pause
LONE_STEP_S: Final = 0.7  # short, so that they do not hold the other steps up
FINAL_NS: Final = 10 * SECOND  # in which the steps after the faults may begin


def value_of(key: int, version: int) -> bytes:
    """Return the incompressible value that the step with the id ``version`` writes to a cold key."""
    head = b"%d " % version
    return head + hashlib.shake_128(b"%d %d" % (key, version)).digest(SIZES[(key + version) % len(SIZES)] - len(head))


def version_of(key: int, value: bytes | None) -> int:
    """Return the id of the write that stored this value in a cold (rarely written) key.

    Return ``ABSENT`` for None, and ``DAMAGED`` if no write to this key can have made these bytes.
    """
    if value is None:
        return ABSENT
    head = value[:10].partition(b" ")[0]
    return int(head) if head.isdigit() and value == value_of(key, int(head)) else DAMAGED


class ColdStore:
    """Writes, changes and reads the cold keys and their ballast, under a prefix that no workload scans."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._prefix = b"qq/cold-keys/%b/" % secrets.token_hex(6).encode()
        self.keys = [self._prefix + b"key/%03d" % key for key in range(KEYS)]
        self._ballast = itertools.cycle(range(ALL_BALLAST))
        self.lone_key = self._prefix + b"lone/key/%d" % LONE_KEY

    async def carry_out(self, op: Op) -> Op:
        """Do the read or write of rarely used keys that ``op.value`` describes, and return the completion.

        The completion has the timestamp ``ts`` and what was read, or an error.
        """
        try:
            async with asyncio.timeout(LONE_STEP_S if op.value["do"] in LONE_STEPS else STEP_S):
                ts = await self._store.current_timestamp()
                found = await self._do(op.value, ts)
                ts = found.get("ts", ts)
                # The safe point stays that far behind PD's time, which a clock fault can move forward at once.
                if await self._store.current_timestamp() - ts >= LEAST_REACH_MS << LOGICAL_BITS:
                    raise TooOld(f"garbage collection may have passed the timestamp {ts}")
        except (StoreError, TimeoutError) as error:
            return op.replace(error=words(error) if isinstance(error, StoreError) else "timeout")
        return op.replace(value={**op.value, "ts": ts, **found})

    async def _do(self, step: Step, ts: int) -> Step:
        if step["do"] == LONE_PUT:
            return {"commit_ts": await put_in_one_phase(self._store, self.lone_key, value_of(LONE_KEY, step["id"]))}
        if step["do"] == LONE_GET:
            safe_ts, store, value = await get_at_safe_ts(self._store, self.lone_key, ts)
            return {"ts": safe_ts, "stores": [store], "version": version_of(LONE_KEY, value)}
        if step["do"] in ("get", "scan"):
            try:
                return await self._read(step, ts)
            except LostValue as error:
                return {"lost": str(error)}
        if step["do"] == "compact":
            await cast("Compacts", self._store).compact()
        elif step["do"] == "ballast":
            txn = await self._store.begin("optimistic", "one-phase")  # the cheapest way
            for slot in itertools.islice(self._ballast, step["count"]):
                await txn.put(self._prefix + b"load/%04d" % slot, secrets.token_bytes(255))
            await txn.commit()
        else:
            await self._change(step)
        return {}

    async def _change(self, step: Step) -> None:
        txn = await self._store.begin("optimistic")
        guard = self.keys[0]
        await txn.get(guard)  # now it has its start_ts, which the checker needs to be below those of all later steps
        for key in step["keys"]:
            if step["do"] == "lock":
                await txn.lock_keys([self.keys[key]])
            elif step["do"] == "delete":
                await txn.delete(self.keys[key])
            else:
                await txn.put(self.keys[key], value_of(key, step["id"]))
        if step["do"] != "rollback":
            await txn.commit()
            return
        with contextlib.suppress(KeyExists):  # the prewrite fails, and the client writes a rollback for each key
            await txn.insert(guard, value_of(0, step["id"]))
            await txn.commit()
            raise Aborted("the transaction has inserted a key that exists")  # the next read shows it

    async def _read(self, step: Step, ts: int) -> Step:
        values: Mapping[bytes, bytes]
        if step["do"] == "get":
            read = await cast("ReadsReplicas", self._store).read_replica(step["replica"], self.keys, ts)
            values = read.values
            stores = set(read.stores.values())
        else:
            snapshot = await self._store.snapshot(ts, step["from"])
            values = dict(await snapshot.scan(self.keys[0], self.keys[-1] + b"\0", 2 * KEYS))
            stores = {source.store for source in snapshot.read_sources}
        versions = [version_of(key, values.get(name)) for key, name in enumerate(self.keys)]
        return {"stores": sorted(stores), "versions": versions}


class QueuedStep(NamedTuple):
    """A step, and whether it is repeated until it succeeds."""

    step: Step
    must_succeed: bool = False


def main_steps() -> Iterator[QueuedStep]:
    """Yield, without end, the writes and reads that test cold (rarely written) keys during the main phase.

    The first steps write all these keys, and filler data that pushes them down RocksDB's levels. Then each round
    changes some keys, writes more filler, and reads.
    """
    yield QueuedStep({"do": "put", "keys": list(range(KEYS))}, must_succeed=True)
    for count in FIRST_BALLAST:
        yield QueuedStep({"do": "ballast", "count": count}, must_succeed=True)
    for number in itertools.count():
        keys = list(range(1 + number % CHANGED_GROUPS, KEYS, STRIDE))
        yield QueuedStep({"do": CHANGES[number % len(CHANGES)], "keys": keys})
        yield QueuedStep({"do": "ballast", "count": ROUND_BALLAST})
        yield QueuedStep(READS[number % len(READS)])


def with_lone_key(steps: Iterator[QueuedStep]) -> Iterator[QueuedStep]:
    """Yield the steps on the lone key before each of these steps, except before those of the set-up."""
    for step in steps:
        if not step.must_succeed:
            yield from (QueuedStep({"do": do}) for do in LONE_STEPS)
        yield step


class Steps(Interleaved):
    """Interleaves steps on the cold keys with a phase, and ends the phase when no step is left."""

    def __init__(self, phase: Generator, steps: Iterator[QueuedStep], ids: Iterator[int], pause_ns: int) -> None:
        super().__init__(unless(phase, lambda: not self._step), COLD_KEYS)
        self._steps = steps
        self._ids = ids
        self._pause_ns = pause_ns
        self._began = 0
        self._lone_ns = 0  # the duration of the last steps on the lone key; the next pause is shorter by it
        self._step, self._is_needed = next(steps)

    def value(self, now: int) -> Step:
        """Return the value of the next operation on the rarely written keys: a new ``id``, and what to do."""
        self._began = now
        return {"id": next(self._ids), **self._step}

    def complete(self, op: Op) -> int:
        """Move to the next step, unless this one failed and must succeed. Return the pause before it, in ns."""
        if op.error:
            pause_ns = PAUSE_NS
        elif self._is_needed:
            pause_ns = 0
        else:
            pause_ns = self._pause_ns
        if not (op.error and self._is_needed):
            self._step, self._is_needed = next(self._steps, QueuedStep({}))
        if op.value["do"] in LONE_STEPS:
            self._lone_ns += op.time - self._began
            return 0
        lone_ns, self._lone_ns = self._lone_ns, 0
        return max(pause_ns - lone_ns, 0)


class ColdKeys(Feature, KeepsColdKeys):
    """Adds the steps on cold keys and their checker. They use their own client, which client faults do not hit."""

    stage = Stage.OPERATIONS
    after = (RaisesSafePoint,)

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return DeepOptions.read(spec).deep and spec.docker is not None and spec.operations is None

    def join(self) -> bool:
        if not traits_of(self.run.workload).has_transactions:
            return False
        self._ledger = ColdKeyLedger()
        self._ids = itertools.count(1)
        self._has_lone_key = RAFT in self.spec.nemesis  # its faults let single replicas lag
        return True

    def nemesis_ops(self) -> NemesisOps:
        return {COLD_KEYS: lambda op: self._store.carry_out(op)}  # noqa: PLW0108 (there is no store yet)

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        async with own_clients(self.run) as stores, contextlib.AsyncExitStack() as stack:
            self._store = ColdStore(stores.open())
            if self._has_lone_key:
                await stack.enter_async_context(splitting_off(self._store.lone_key, self.run.cluster.faults))
                self.lone_key = self._store.lone_key
            self.cold_keys = {**dict(enumerate(self._store.keys)), LONE_KEY: self._store.lone_key}
            yield

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase == "main":
            queued = with_lone_key(main_steps()) if self._has_lone_key else main_steps()
            return Steps(generator, queued, self._ids, PAUSE_NS)
        if phase != "final":
            return generator
        last = (QueuedStep({**step, FINAL: True}) for step in ({"do": "compact"}, *READS))
        steps = Steps(each(lambda _: PENDING), last, self._ids, 0)
        return phases(generator, time_limit(steps, FINAL_NS))

    def observe(self, op: Op) -> None:
        if op.process == NEMESIS and op.f == COLD_KEYS:
            for name, ops, text, facts in self._ledger.observe(op):
                self.run.share_anomaly(Anomaly(name, list(ops), f"{name}: {text}.", facts=facts))

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        """Return ``checkers`` plus the one that verifies the rarely written keys, if the history uses these keys.

        A history that is only a part of a run does not get it, because it lacks the earlier writes.
        """
        if not case.is_whole or COLD_KEYS not in case.history.f_names:
            return checkers
        return [*checkers, Invariant(cold_keys.NAME, cold_keys.find_changed_keys)]

    def amend(self, results: Results, case: CheckCase) -> Results:
        for verdict in results.verdicts:
            if verdict.checker != cold_keys.NAME:
                continue
            if verdict.valid is False and (may_lag := why_reads_may_lag(self.spec, case.context.models)):
                verdict.valid = "unknown"
                verdict.note = f"a cold key has changed, but {may_lag}"
            if missed := cold_keys.what_was_missed(cold_keys.steps_of(case.history)):
                results.warnings.append(missed)
        return results
