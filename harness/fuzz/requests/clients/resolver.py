"""What a client does about the lock of another transaction (``txnlock/lock_resolver.go``), and late requests."""

from typing import Final

from quorumquake.harness.fuzz.requests.clients.locks import await_locks
from quorumquake.harness.fuzz.requests.clients.world import NO_LIMIT, Client, Inquiry, Play, World, require
from quorumquake.harness.records.fuzz.request_steps import INDEX, flags_of
from quorumquake.harness.records.fuzz.requests import HIGHEST, MILLISECOND_TS, Ask, Message
from quorumquake.harness.records.fuzz.steps import Step

_DECIDING: Final = (None, "TTLExpireRollback", "LockNotExistRollback")  # the actions after which the outcome is final
_LATE_FLAGS: Final = frozendict({
    "KvPessimisticLock": "of-lock",
    "KVPessimisticRollback": "of-unlock",
    "KvPrewrite": "of-prewrite",
    "KvFlush": "of-prewrite",
    "KvCommit": "of-decision",
    "KvBatchRollback": "of-decision",
    "KvResolveLock": "of-decision",
})


def scan_lock(world: World, client: Client, step: Step) -> Play[None]:
    """Look for the locks of older transactions, as TiCDC does, up to the limit ``of``."""
    require(client.start != HIGHEST and client.commit is None and not client.asked)
    start, end = world.range_of(step.keys)
    if world.settings & {"pipelined-locks", "memory-locks"}:
        yield from await_locks(world)
    client.meet((yield from world.scan_locks(client.start, start, end, step.of or NO_LIMIT)), 0)


def status(world: World, client: Client, step: Step) -> Play[None]:
    """Ask at its primary key for the status of the transaction ``of``. With ``expired``, wait for its lifetime first.

    A lock without a lifetime is TiKV's way to tell a pessimistic prewrite that it may remove the lock at once.
    """
    inquiry, flags = _inquiry(world, client, step), flags_of(step)
    start = inquiry.lock["lock_version"]
    if "expired" in flags and not world.is_expired(start, inquiry.ttl):
        world.reach_millisecond(start // MILLISECOND_TS + inquiry.ttl + 1)
    now = world.clock if inquiry.lock.get("lock_ttl") else HIGHEST
    is_expired = world.is_expired(start, inquiry.lock.get("lock_ttl", 0))
    if "cleanup" in flags:  # the call of older clients, which know no async commit
        require(is_expired and not inquiry.is_pessimistic and "async" not in world.clients[step.of].flags)
        request = {"key": inquiry.lock["primary_lock"], "start_version": start, "current_ts": now}
        answer = yield from world.attempt(step, client, Ask("KvCleanup", request, request["key"]))
        if answer is not None and "error" not in answer:
            inquiry.outcome = answer.get("commit_version", 0)
    else:
        ask = ask_status(inquiry, now, rolls_back=is_expired and "probe" not in flags)
        if (answer := (yield from world.attempt(step, client, ask))) is not None:
            take_status(inquiry, answer, is_expired=world.is_expired(start, answer.get("lock_ttl", 0)))
            if answer.get("action") == "MinCommitTSPushed" and inquiry.caller:
                client.ignored.add(start)
    _note_for_reads(client, inquiry)


def ask_status(inquiry: Inquiry, now: int, *, rolls_back: bool) -> Ask:
    """Return the request for a transaction's status. With ``rolls_back``, a missing primary lock is rolled back."""
    request = {
        "primary_key": inquiry.lock["primary_lock"],
        "lock_ts": inquiry.lock["lock_version"],
        "caller_start_ts": inquiry.caller,
        "current_ts": now,
        "rollback_if_not_exist": rolls_back,
        "force_sync_commit": inquiry.has_fallen_back,
        "resolving_pessimistic_lock": inquiry.is_pessimistic,
        "verify_is_primary": True,
    }
    return Ask("KvCheckTxnStatus", request, request["primary_key"])


def take_status(inquiry: Inquiry, answer: Message, *, is_expired: bool) -> None:
    """Note the status of a transaction. ``is_expired`` is about the primary lock that the answer may have."""
    primary = answer.get("lock_info", {})
    if "error" in answer:
        inquiry.is_stale |= inquiry.is_pessimistic and "primary_mismatch" in answer["error"]
    elif not answer.get("lock_ttl"):
        inquiry.is_stale = True
        if answer.get("action") in _DECIDING:
            inquiry.outcome = answer.get("commit_version", 0)
    elif primary.get("use_async_commit") and is_expired and not inquiry.has_fallen_back:
        inquiry.unchecked, inquiry.least_commit = list(primary.get("secondaries", ())), primary.get("min_commit_ts", 0)
        if not inquiry.unchecked:
            inquiry.outcome = inquiry.least_commit
    else:
        inquiry.ttl = max(inquiry.ttl, answer["lock_ttl"])


def secondaries(world: World, client: Client, step: Step) -> Play[None]:
    """Ask one region for the secondary keys of the expired async commit ``of``."""
    inquiry = _inquiry(world, client, step)
    ask = ask_secondaries(world, inquiry)
    if (answer := (yield from world.attempt(step, client, ask))) is not None:
        take_secondaries(inquiry, ask.request["keys"], answer)
        _note_for_reads(client, inquiry)


def ask_secondaries(world: World, inquiry: Inquiry) -> Ask:
    """Return the request that checks the next secondary keys."""
    keys = world.first_batch(inquiry.unchecked or ())
    world.written.update(keys)
    if INDEX in keys:
        world.recovered.add(inquiry.lock["lock_version"])
    return Ask("KvCheckSecondaryLocks", {"keys": keys, "start_version": inquiry.lock["lock_version"]}, keys[0])


def take_secondaries(inquiry: Inquiry, keys: list[str], answer: Message) -> None:
    """Note the answer for some secondary keys. A missing lock decides the transaction."""
    locks = answer.get("locks", [])
    if "error" in answer:
        inquiry.unchecked = None
    elif len(locks) < len(keys):
        inquiry.unchecked, inquiry.outcome = None, answer.get("commit_ts", 0)
    elif not all(lock.get("use_async_commit") for lock in locks):
        inquiry.unchecked, inquiry.has_fallen_back = None, True
    else:
        inquiry.unchecked = [key for key in inquiry.unchecked or () if key not in keys]
        inquiry.least_commit = max(inquiry.least_commit, *(lock.get("min_commit_ts", 0) for lock in locks))
        if not inquiry.unchecked:
            inquiry.outcome = inquiry.least_commit


def resolve(world: World, client: Client, step: Step) -> Play[None]:
    """Commit or remove a lock of the transaction ``of``, its primary lock, or all its locks in the region."""
    inquiry, flags = _inquiry(world, client, step), flags_of(step)
    start, key = inquiry.lock["lock_version"], inquiry.lock["primary_lock" if "primary" in flags else "key"]
    if inquiry.is_pessimistic and inquiry.is_stale:
        request = {"start_version": start, "for_update_ts": inquiry.lock.get("lock_for_update_ts", HIGHEST)}
        ask = Ask("KVPessimisticRollback", request | {"keys": [] if "unlock-region" in flags else [key]}, key)
    else:
        require(inquiry.outcome is not None)
        request = {"start_version": start, "commit_version": inquiry.outcome}
        ask = Ask("KvResolveLock", request | {"keys": [] if "whole-region" in flags else [key]}, key)
    world.written.add(key)
    yield from world.attempt(step, client, ask)


def _inquiry(world: World, client: Client, step: Step) -> Inquiry:
    """Return the inquiry about the lock of the client ``of`` on the step's key, or on any key."""
    require(step.of in world.clients)
    start = world.clients[step.of].start
    found = [
        inquiry
        for (key, owner), inquiry in client.met.items()
        if owner == start and (not step.keys or key in step.keys)
    ]
    require(found)
    return found[0]


def _note_for_reads(client: Client, inquiry: Inquiry) -> None:
    """Let the client's reads pass the locks of a decided transaction, or take their values."""
    if inquiry.outcome is not None and inquiry.caller:
        start, is_visible = inquiry.lock["lock_version"], 0 < inquiry.outcome <= client.start
        (client.accessible if is_visible else client.ignored).add(start)
        (client.ignored if is_visible else client.accessible).discard(start)


def late_flag(ask: Ask) -> str:
    """Return the flag by which a step ``late`` names a held request."""
    return _LATE_FLAGS.get(ask.call, "of-other")


def late(world: World, step: Step) -> Play[None]:
    """Deliver the oldest held request of a client that fits the step's flag and keys, also after the client's end."""
    client, flags = world.clients.get(step.txn), flags_of(step)
    for place, (sender, ask) in enumerate(world.held):
        if sender is client and (not flags or late_flag(ask) in flags) and (not step.keys or ask.at in step.keys):
            del world.held[place]
            if ask.call == "KvPessimisticLock" and world.may_feed:
                sender.cached.update(mutation["key"] for mutation in ask.request["mutations"])
            yield from world.ask(*ask, fate="late")
            return
    require(False)
