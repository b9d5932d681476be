"""Pessimistic locks (``KVTxn.LockKeys`` in ``transaction/txn.go``, and ``transaction/pessimistic.go``)."""

from typing import Final

from quorumquake.harness.fuzz.requests.clients.world import Client, Play, World, locks_in, require
from quorumquake.harness.records.fuzz.request_steps import INDEX, flags_of, further_keys
from quorumquake.harness.records.fuzz.requests import HIGHEST, Ask, Message
from quorumquake.harness.records.fuzz.steps import Step

FAIR: Final = "fair-lock"
SHARED: Final = "shared-lock"
_WAIT_MS: Final = 150
_NO_WAIT: Final = -1


def lock(world: World, client: Client, step: Step) -> Play[None]:
    """Lock keys of one region, and ``step.of`` filler keys. The first lock that is granted chooses the primary key."""
    require(client.is_pessimistic and not client.is_reader and client.commit is None)
    require(step.keys and INDEX not in step.keys)
    flags, keys = flags_of(step), world.first_batch([*step.keys, *further_keys(step.of)])
    mode = SHARED if SHARED in flags else FAIR if FAIR in flags else "plain"
    require(len(keys) == 1 or (mode != FAIR and "lock-if-exists" not in flags))
    require(all(_may_ask(world, client, key, mode) for key in keys))
    # A repeated shared lock returns no value (docs/findings/repeated-shared-lock.md), and TiDB asks for none.
    require(mode != SHARED or (client.primary and {*flags} <= {SHARED, "waits", "old-ts", "held", "lost"}))
    client.for_update = (client.for_update or client.start) if "old-ts" in flags else world.tso()
    for key in keys:
        client.asked[key] = mode
        client.locked.pop(key, None)  # the statement is tried again
    if not client.locked:
        client.primary = ""
    client.cached.update(keys if world.may_feed else ())
    world.written.update(keys)
    request = _request(world, client, flags, keys)
    if "waits" not in flags:
        answer = yield from world.attempt(step, client, Ask("KvPessimisticLock", request, keys[0]))
    elif (answer := (yield from world.ask("queue", request | {"wait_timeout": _WAIT_MS}, keys[0]))).get("waiting"):
        client.waiting = request
        return
    if answer is not None:
        _note_answer(world, client, request, answer)


def _may_ask(world: World, client: Client, key: str, mode: str) -> bool:
    """Return whether a client may request a lock of this mode on a key.

    client-go never asks again for a key that it holds, except when it retries a statement with fair locks, and never
    upgrades a shared lock. It may lock a key plainly after a fair lock, but then a late copy of the fair one can make
    TiKV panic (docs/findings/late-lock-panic.md). A second lock without the feed leaves the old value of the first in a
    cache (docs/findings/feed-stale-old-value.md).
    """
    earlier = client.asked.get(key, mode)
    if key in client.buffer or (key in client.cached and not world.subscriptions):
        return False
    if key in client.locked:
        return mode == earlier == FAIR and (key != client.primary or len(client.locked) == 1)
    return earlier == mode or (earlier, mode) == ("plain", FAIR)


def _request(world: World, client: Client, flags: list[str], keys: list[str]) -> Message:
    mutation = {"op": "SharedPessimisticLock" if SHARED in flags else "PessimisticLock"}
    if "absent" in flags and "lock-if-exists" not in flags:
        mutation["assertion"] = "NotExist"
    has_values = "values" in flags or "lock-if-exists" in flags
    return {
        "mutations": [mutation | {"key": key} for key in keys],
        "primary_lock": client.primary or keys[0],
        "start_version": client.start,
        "for_update_ts": client.for_update,
        "min_commit_ts": client.for_update + 1,
        "lock_ttl": world.ttl_of(client),
        "wait_timeout": _NO_WAIT,
        "is_first_lock": not client.locked and len(keys) == 1,
        "return_values": has_values,
        "check_existence": "existence" in flags,
        "lock_only_if_exists": "lock-if-exists" in flags,
        "wake_up_mode": "WakeUpModeForceLock" if FAIR in flags else "",
        "context": client.context,
    }


def _note_answer(world: World, client: Client, request: Message, answer: Message) -> None:
    """Note what the answer to a lock has granted."""
    if errors := answer.get("errors"):
        client.meet(locks_in(errors), 0)
        return
    result = (answer.get("results") or [{}])[0]
    exists = result.get("existence") if "results" in answer else not (answer.get("not_founds") or [False])[0]
    if result.get("type") == "LockResultFailed" or (request["lock_only_if_exists"] and not exists):
        return
    ts = max(request["for_update_ts"], result.get("locked_with_conflict_ts", 0))
    world.reach(ts)  # TiDB then tries the statement again at a new timestamp
    client.for_update = max(client.for_update, ts)
    client.primary = request["primary_lock"]
    for mutation in request["mutations"]:
        client.locked[mutation["key"]] = ts
        (client.absent.add if "assertion" in mutation else client.absent.discard)(mutation["key"])


def wake(world: World, client: Client, _step: Step | None = None) -> Play[None]:
    """Take the answer to a lock that has waited in the store."""
    require(client.waiting)
    request, client.waiting = client.waiting, {}
    answer = yield from world.ask("wake", {"start_version": client.start}, request["mutations"][0]["key"])
    _note_answer(world, client, request, answer)


def wake_all(world: World) -> Play[None]:
    """Take the answer to each lock request that still waits in the store."""
    for client in world.clients.values():
        if client.waiting:
            yield from wake(world, client)


def unlock(world: World, client: Client, step: Step) -> Play[None]:
    """Release the keys of a lock that has failed, or a fair lock whose statement is rolled back."""
    require(client.commit is None)
    keys = world.first_batch(key for key in step.keys if key in client.asked and key not in client.buffer)
    for key in keys:
        is_sole = key != client.primary or len(client.locked) == 1
        require(key not in client.locked or (client.asked[key] == FAIR and is_sole))
    for key in keys:
        client.locked.pop(key, None)
    if not client.locked:
        client.primary = ""
    yield from world.attempt(step, client, release(client.start, client.for_update, keys))


def lose_lock(world: World, client: Client, step: Step) -> Play[None]:
    """Let the store lose locks, as it may with pipelined locks and locks in memory. The client does not notice."""
    keys = world.first_batch(key for key in step.keys if key in client.locked)
    yield from world.ask(*release(client.start, HIGHEST, keys))


def release(start: int, for_update: int, keys: list[str]) -> Ask:
    """Return the request that removes a transaction's pessimistic locks up to a timestamp."""
    return Ask("KVPessimisticRollback", {"start_version": start, "for_update_ts": for_update, "keys": keys}, keys[0])


def await_locks(world: World) -> Play[None]:
    """Wait until the store has written its pipelined locks: send an idle write, which waits for their latches."""
    for start, _ in world.regions():
        if keys := world.beside(start, world.written):
            yield from world.ask(*release(world.tso(), HIGHEST, keys))
