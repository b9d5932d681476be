"""The work on a whole range: garbage collection, flashback, old versions, and reads of the MVCC records."""

from collections.abc import Collection
from typing import Final

from quorumquake.harness.fuzz.requests.clients import commits, resolver
from quorumquake.harness.fuzz.requests.clients.locks import SHARED, await_locks, release, wake_all
from quorumquake.harness.fuzz.requests.clients.world import Client, Inquiry, Play, Stop, World, require
from quorumquake.harness.records.fuzz.request_steps import KEYS, ROWS, flags_of
from quorumquake.harness.records.fuzz.requests import HIGHEST, Message
from quorumquake.harness.records.fuzz.steps import Step

_ROUNDS: Final = 4  # a shared lock on a primary key hides that transaction's status until the shared lock is gone


def collect(world: World, step: Step) -> Play[None]:
    """Resolve all locks up to a timestamp, as the garbage collection does before it moves the safe point."""
    yield from resolve_up_to(
        world, world.moment(step, 0) or world.tso(), is_careful="unforgiving" not in flags_of(step)
    )


def resolve_up_to(
    world: World, ts: int, spared: Collection[int] = (), *, is_careful: bool = True
) -> Play[list[Message]]:
    """End the transactions up to ``ts``, and resolve their locks by force. Return the locks that stay.

    The safe point lies minutes behind all open transactions (``KVStore.GC``), so their requests have arrived. The steps
    are those of ``BatchResolveLocks``. The transactions ``spared`` keep their locks.

    One request for two holders of a shared lock makes the store panic (docs/findings/shared-lock-panic.md). With
    ``is_careful``, each holder gets its own request.
    """
    yield from wake_all(world)
    for client in world.clients.values():
        client.is_dead |= client.start <= ts
    world.held = [held for held in world.held if not held.client.is_dead]
    yield from await_locks(world)
    left: list[Message] = []
    for round_ in range(_ROUNDS + 1):
        left = []
        for start, end in world.regions():
            found = yield from world.scan_locks(ts, start, end)
            locks = [lock for lock in found if lock["lock_version"] <= ts and lock["lock_version"] not in spared]
            left += locks
            if round_ < _ROUNDS:
                is_shared = len({lock["key"] for lock in locks}) < len(locks)
                yield from _resolve_region(world, start, locks, one_by_one=is_careful and is_shared)
        if not left:
            break
    return left


def _resolve_region(world: World, region: str, locks: list[Message], *, one_by_one: bool) -> Play[None]:
    outcomes: dict[int, int] = {}
    groups: dict[tuple[int, str, bool], list[Inquiry]] = {}
    for lock in locks:
        inquiry = Inquiry(lock, 0, 0)
        groups.setdefault((lock["lock_version"], lock["primary_lock"], inquiry.is_pessimistic), []).append(inquiry)
    for (start, _, is_pessimistic), (inquiry, *others) in groups.items():
        yield from _force_status(world, inquiry)
        if is_pessimistic:
            yield from world.ask(*release(start, HIGHEST, [member.lock["key"] for member in (inquiry, *others)]))
            continue
        while inquiry.unchecked:
            ask = resolver.ask_secondaries(world, inquiry)
            resolver.take_secondaries(inquiry, ask.request["keys"], (yield from world.ask(*ask)))
        if inquiry.has_fallen_back:
            yield from _force_status(world, inquiry)
        if inquiry.outcome is not None:
            outcomes[start] = inquiry.outcome
    if outcomes:
        infos = [{"txn": start} | ({"status": ts} if ts else {}) for start, ts in outcomes.items()]
        for batch in [[info] for info in infos] if one_by_one else [infos]:
            yield from world.ask("KvResolveLock", {"txn_infos": batch}, region)


def _force_status(world: World, inquiry: Inquiry) -> Play[None]:
    answer = yield from world.ask(*resolver.ask_status(inquiry, HIGHEST, rolls_back=True))
    resolver.take_status(inquiry, answer, is_expired=True)


def has_shared_locks(world: World, key: str) -> bool:
    """Return whether a key may have a shared lock. Asking for its records would then make the store panic."""
    return any(client.asked.get(key) == SHARED for client in world.clients.values())


def records(world: World, step: Step) -> Play[None]:
    """Read the MVCC records of the step's keys, or those of the transaction ``step.of``."""
    require(not any(has_shared_locks(world, key) for key in (KEYS if "by-start" in flags_of(step) else step.keys)))
    if world.settings & {"pipelined-locks", "memory-locks"}:
        yield from await_locks(world)
    if "by-start" not in flags_of(step):
        yield from read_records(world, step.keys)
        return
    require(step.of in world.clients and not world.clients[step.of].is_reader and world.clients[step.of].commit)
    yield from world.ask("MvccGetByStartTs", {"start_ts": world.clients[step.of].start})


def read_records(world: World, keys: Collection[str]) -> Play[None]:
    """Ask for the MVCC records of each of ``keys``. Skip a key that is not in ``KEYS``."""
    for key in KEYS:
        if key in keys:
            yield from world.ask("MvccGetByKey", {"key": key}, key)


def versions(world: World, step: Step) -> Play[None]:
    """Add ``step.of`` records to a key, each by a new transaction. Long histories take other paths in TiKV."""
    require(len(step.keys) == 1 and step.keys in ROWS and step.of)
    world.written.add(step.keys)
    for _ in range(step.of):
        client = Client(world.tso(), frozenset({"one-phase", "causal"}))
        if "rolled-back" in flags_of(step):
            lock = {"primary_lock": step.keys, "lock_version": client.start}
            yield from _force_status(world, Inquiry(lock, 0, 0))
            continue
        yield from commits.write(world, client, Step(0, "write", step.keys, step.mode))
        yield from commits.prewrite(world, client, Step(0, "prewrite"))
        assert client.commit is not None
        if client.commit.missing:
            return
        if client.commit.open:
            yield from commits.commit(world, client, Step(0, "commit"))
        world.reach(client.commit.ts)


def flashback(world: World, step: Step) -> Play[None]:
    """Set all keys back to an earlier timestamp, in the two phases of TiDB's ``FLASHBACK CLUSTER``.

    That statement rolls every lock back, and so would tear a transaction that has committed in part. TiDB waits for the
    resolved timestamp; here the locks of such transactions are resolved first. TiCDC does not support a flashback.
    """
    require("subscribe" not in world.used)
    version = world.moment(step, 0)
    require(version)
    clients = world.clients.values() if "unforgiving" in flags_of(step) else _harmless_to_flashback(world)
    undecided = [client.start for client in clients if _cannot_have_committed(client)]
    if (yield from resolve_up_to(world, world.tso(), undecided)):
        raise Stop
    for client in world.clients.values():
        client.is_dead = True
    world.held = []
    request = {"start_ts": world.tso(), "version": version}
    for call in ("KvPrepareFlashbackToVersion", "KvFlashbackToVersion"):
        for start, end in world.regions() * (2 if "twice" in flags_of(step) else 1):  # TiDB repeats what times out
            if (yield from world.ask(call, request | {"start_key": start, "end_key": end}, start)).get("error"):
                raise Stop
        request |= {"commit_ts": world.tso()}


def _harmless_to_flashback(world: World) -> list[Client]:
    """Return the clients whose locks a flashback can roll back without meeting a known bug.

    A lock in memory can block the flashback (docs/findings/stuck-flashback.md), and two holders of a shared lock make
    the store panic (docs/findings/shared-lock-panic.md).
    """
    clients = [client for client in world.clients.values() if not (client.asked and "memory-locks" in world.settings)]
    sharing = [client for client in clients if SHARED in client.asked.values()]
    return [client for client in clients if client not in sharing[:-1]]


def _cannot_have_committed(client: Client) -> bool:
    plan = client.commit
    if plan is None:
        return not client.is_reader  # a reader may have the timestamp of a writer
    return plan.state in ("writing", "failed") and not plan.common.get("max_commit_ts")
