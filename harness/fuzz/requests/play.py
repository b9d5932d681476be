"""Turns the steps of a program into requests, without sending any: it yields each request, and gets its answer."""

from collections.abc import Callable, Collection
from typing import Final

from quorumquake.harness.fuzz.requests.clients import commits, events, locks, pipelined, raw, reads, resolver, upkeep
from quorumquake.harness.fuzz.requests.clients.world import Client, Play, Skip, Stop, World, require
from quorumquake.harness.records.fuzz.request_steps import KEYS, RAW, flags_of
from quorumquake.harness.records.fuzz.requests import MILLISECOND_TS, Ask, Message, Sent
from quorumquake.harness.records.fuzz.steps import Program, Step, StepOutcome


def _tick(world: World, step: Step) -> Play[None]:
    if "millisecond" in flags_of(step):
        world.reach_millisecond(world.clock // MILLISECOND_TS + 1)
    world.tso()
    yield from ()


def _set(world: World, step: Step) -> Play[None]:
    require(world.settings.issuperset(flags_of(step)))  # ``open_world`` has applied the settings
    yield from ()


_OF_CLIENTS: Final[frozendict[str, Callable[[World, Client, Step], Play[None]]]] = frozendict({
    "get": reads.get,
    "batch-get": reads.batch_get,
    "scan": reads.scan,
    "buffer-get": reads.buffer_get,
    "scan-lock": resolver.scan_lock,
    "lock": locks.lock,
    "wake": locks.wake,
    "unlock": locks.unlock,
    "lose-lock": locks.lose_lock,
    "write": commits.write,
    "stamp": commits.stamp,
    "prewrite": commits.prewrite,
    "flush": pipelined.flush,
    "commit": commits.commit,
    "rollback": commits.rollback,
    "heartbeat": pipelined.heartbeat,
    "broadcast": pipelined.broadcast,
    "status": resolver.status,
    "secondaries": resolver.secondaries,
    "resolve": resolver.resolve,
})
_OTHERS: Final[frozendict[str, Callable[[World, Step], Play[None]]]] = frozendict({
    "begin": reads.begin,
    "late": resolver.late,
    "subscribe": events.subscribe,
    "unsubscribe": events.unsubscribe,
    "set": _set,
    "tick": _tick,
    "versions": upkeep.versions,
    "records": upkeep.records,
    "collect": upkeep.collect,
    "flashback": upkeep.flashback,
    "raw-put": raw.put,
    "raw-get": raw.get,
    "raw-delete": raw.delete,
    "raw-scan": raw.scan,
    "raw-swap": raw.swap,
    "wait": events.wait,
    "compact": events.compact,
    "safe-point": events.safe_point,
    **dict.fromkeys(("split", "merge", "change-leader", "restart"), events.change_regions),
})


def settings_of(program: Program) -> frozenset[str]:
    """Return the flags of the program's steps ``set``."""
    return frozenset(flag for step in program.steps if step.call == "set" for flag in flags_of(step))


def store_settings(flags: Collection[str]) -> Message:
    """Return TiKV's settings for the flags of ``set``."""
    return {
        "pessimistic-txn.pipelined": "pipelined-locks" in flags or "memory-locks" in flags,
        "pessimistic-txn.in-memory": "memory-locks" in flags,
        "gc.enable-compaction-filter": "gc-rounds" not in flags,
        "gc.ratio-threshold": 0.9,  # below 1, the store collects however little garbage it has
        "cdc.old-value-cache-memory-quota": "1B" if "no-old-value-cache" in flags else "64MB",
        "cdc.min-ts-interval": "200ms",
        "split.region-cpu-overload-threshold-ratio": 0.0,  # it would sample all threads, and split a busy region
    }


def play(program: Program, world: World | None = None) -> Play[tuple[StepOutcome, ...]]:
    """Carry out a program, and return the outcomes of its steps and of its end.

    The first outcome also has the requests that set the store up. After a ``Stop``, the rest have the status ``info``.
    """
    world = world or World(settings_of(program))
    outcomes: list[StepOutcome] = []
    try:
        yield from open_world(world)
        for step in program.steps:
            is_taken = yield from take(world, step)
            outcomes.append(StepOutcome("ok" if is_taken else "fail", 0, 0, sent=tuple(world.sent)))
            world.sent, world.taken = [], len(outcomes)
        yield from _close(world)
    except Stop:
        outcomes.append(StepOutcome("info", 0, 0, sent=tuple(world.sent)))
        return (*outcomes, *[StepOutcome("info", 0, 0)] * (len(program.steps) + 1 - len(outcomes)))
    return (*outcomes, StepOutcome("ok", 0, 0, sent=tuple(world.sent)))


def cut_off(playing: Play[tuple[StepOutcome, ...]], world: World, unanswered: Ask, why: str) -> tuple[StepOutcome, ...]:
    """End a program at a request that has got no answer, and return its outcomes so far."""
    world.sent.append(Sent(unanswered.call, unanswered.request, {"error": why}, unanswered.at, world.clock))
    try:
        playing.throw(Stop())
    except StopIteration as ended:
        return ended.value
    raise AssertionError("a program ends at a Stop")


def open_world(world: World) -> Play[None]:
    """Give the store its settings, and begin the first stretch."""
    yield from world.ask("set", store_settings(world.settings))
    yield from world.ask("begin", {})


def take(world: World, step: Step) -> Play[bool]:
    """Carry out one step, and return whether it was lawful."""
    try:
        if step.call in _OTHERS:
            yield from _OTHERS[step.call](world, step)
        else:
            client = world.clients.get(step.txn)
            require(client and not client.is_dead and (not client.waiting or step.call in ("wake", "heartbeat")))
            assert client is not None
            yield from _OF_CLIENTS[step.call](world, client, step)
    except Skip:
        return False
    world.used |= step.kinds
    return True


def _close(world: World) -> Play[None]:
    """Resolve all locks, end the subscriptions, and read what is left."""
    if not world.used.isdisjoint(RAW):
        yield from raw.scan(world, Step(0, "raw-scan", KEYS))
    if not (world.written or world.subscriptions):
        return
    if (yield from upkeep.resolve_up_to(world, world.tso())):
        raise Stop
    yield from events.unsubscribe_all(world)
    yield from upkeep.read_records(world, world.written)
    reader = Client(world.tso(), frozenset())
    for start, _ in world.regions():
        yield from reads.scan(world, reader, Step(0, "scan", "".join(world.beside(start, KEYS))))


def answered_by[T](answer: Callable[[Ask], Message], playing: Play[T]) -> T:
    """Run to the end with a store that answers at once, and return the result."""
    try:
        ask = next(playing)
        while True:
            ask = playing.send(answer(ask))
    except StopIteration as ended:
        return ended.value
