"""Subscriptions of the change feed, and the events of the store between two stretches of a program."""

from quorumquake.harness.fuzz.requests.clients.locks import await_locks, wake_all
from quorumquake.harness.fuzz.requests.clients.upkeep import has_shared_locks, read_records, resolve_up_to
from quorumquake.harness.fuzz.requests.clients.world import Client, Play, Stop, World, require
from quorumquake.harness.records.fuzz.request_steps import INDEX, KEYS, ROWS, flags_of
from quorumquake.harness.records.fuzz.requests import FIRST, Message, after_pause
from quorumquake.harness.records.fuzz.steps import Step


def subscribe(world: World, step: Step) -> Play[None]:
    """Follow a range from the beginning of the program, from now, or from a timestamp of the client ``of``.

    TiCDC mostly follows whole regions, whose rows the store does not filter. So a ``wide`` range reaches the borders of
    its region where this adds none of the program's keys. A ``brief`` subscriber leaves during the first scan.
    """
    require(step.txn and step.txn not in world.subscriptions and world.used.isdisjoint(("pipelined", "flashback")))
    flags, (start, end) = flags_of(step), world.range_of(step.keys)
    require("unforgiving" in flags or not any(map(_may_cover_commit, world.clients.values())))
    checkpoint = world.moment(step, world.clock if "from-now" in flags else world.safe_point) or 1
    request = {"id": step.txn, "start_key": start, "end_key": end, "checkpoint_ts": checkpoint}
    if "wide" in flags:
        request |= {"from_region_start": start == FIRST, "to_region_end": end > KEYS[-1]}
    if "brief" in flags:
        yield from world.ask("abandon-scan", request, start)
        return
    yield from _ask_feed(world, "subscribe", request | {"filter_loop": "filter-loop" in flags}, start)
    world.subscriptions[step.txn] = "".join(key for key in KEYS if start <= key < end)


def _may_cover_commit(client: Client) -> bool:
    """Return whether a client's index may be locked above a newer commit, as after the loss of its row's lock.

    The first scan of a subscription then makes a store panic, unless it has tikv#19291.
    """
    plan = client.commit
    return bool(plan and client.is_pessimistic and INDEX in plan.mutations and plan.state != "committed")


def unsubscribe(world: World, step: Step) -> Play[None]:
    """End a subscription, once it has received all events so far."""
    require(step.txn in world.subscriptions)
    yield from _catch_up(world, step.txn, close=True)


def unsubscribe_all(world: World) -> Play[None]:
    """End all subscriptions."""
    for number in list(world.subscriptions):
        yield from _catch_up(world, number, close=True)


def _catch_up(world: World, number: int, *, close: bool) -> Play[None]:
    """Write a marker into the subscription's range, and wait for its row. The marker is a harmless rollback record."""
    key, marker = f"{world.subscriptions[number][0]}~", world.tso()
    yield from world.ask("KvBatchRollback", {"start_version": marker, "keys": [key]}, key)
    yield from _ask_feed(world, "drain", {"id": number, "marker": marker, "close": close})
    if close:
        del world.subscriptions[number]


def _ask_feed(world: World, call: str, request: Message, at: str = FIRST) -> Play[None]:
    answer = yield from world.ask(call, request, at)
    if answer.get("stalled") or (
        "ended" not in request and any("error" in event for event in answer.get("events", ()))
    ):
        raise Stop


def pause(world: World, *, lets_pd_pass: bool) -> Play[None]:
    """End the waiting lock requests and the current stretch. With ``lets_pd_pass``, wait until PD's time is past it."""
    yield from wake_all(world)
    yield from world.ask("pause", {"clock": world.clock + 1, "pass": lets_pd_pass})


def resume(world: World) -> Play[None]:
    """Begin the next stretch, in which all earlier locks have expired."""
    world.clock = world.stretch = after_pause(world.clock + 1)
    yield from world.ask("resume", {})


def wait(world: World, step: Step) -> Play[None]:
    """Let PD's time pass the program's. Each resolved timestamp must then reach the oldest write, or else the clock."""
    yield from wake_all(world)
    yield from await_locks(world)
    reachable = world.tso()
    if "unforgiving" not in flags_of(step):
        reachable = min([
            reachable,
            *(client.start - 1 for client in world.clients.values() if _may_block_resolved_ts(world, client)),
        ])
    for start, end in world.regions() if world.subscriptions else ():
        locks = yield from world.scan_locks(reachable, start, end)
        changes = (lock for lock in locks if lock.get("lock_type", "Put") in ("Put", "Del"))
        reachable = min([reachable, *(lock["lock_version"] - 1 for lock in changes)])
    yield from pause(world, lets_pd_pass=True)
    for number in world.subscriptions if reachable else ():
        yield from _ask_feed(world, "drain", {"id": number, "resolved": reachable})
    yield from resume(world)


def _may_block_resolved_ts(world: World, client: Client) -> bool:
    """Return whether a lock of this client can be rolled back without a new record, so the feed never drops it.

    That happens to a secondary key that has a record at the start_ts already (docs/findings/stuck-resolved-ts.md):
    the commit of another transaction, or the rollback that the first prewrite of an index ignores.
    """
    plan = client.commit
    if plan is None or plan.state == "committed":
        return False
    secondaries = world.prewritten.get(client.start, set()) - {client.primary}
    is_covered = any(ts == client.start and secondaries & world.prewritten[other] for ts, other in world.computed)
    may_follow_rollback = client.start in world.resent or client.start in world.recovered
    return is_covered or (client.is_pessimistic and INDEX in secondaries and may_follow_rollback)


def compact(world: World, step: Step) -> Play[None]:
    """Move the keys from memory into files, and compact these."""
    yield from pause(world, lets_pd_pass=False)
    yield from world.ask("compact", {"bottommost": "bottommost" in flags_of(step)})
    yield from resume(world)


def safe_point(world: World, step: Step) -> Play[None]:
    """Collect the garbage up to a timestamp. The records are read first, because the judge needs all versions."""
    require(not any(has_shared_locks(world, key) for key in KEYS))
    ts = world.moment(step, 0) or world.tso()
    if (yield from resolve_up_to(world, ts)):
        raise Stop
    yield from unsubscribe_all(world)
    yield from read_records(world, world.written)
    world.safe_point, world.held = ts, []
    for client in world.clients.values():
        client.met = {}
    yield from pause(world, lets_pd_pass=True)
    yield from world.ask("safe-point", {"safe_point": ts})
    yield from world.ask("compact", {"bottommost": True})
    yield from resume(world)


def change_regions(world: World, step: Step) -> Play[None]:
    """Split, merge, change the leader or restart it. The store must then end each subscription by an error.

    No held request arrives afterwards. Most would be refused for their epoch, and TiKV's ``txn_status_cache.rs``
    disclaims a late prewrite at another leader.
    """
    if step.call == "split":
        require(not world.border and len(step.keys) == 1 and step.keys in ROWS[1:] + KEYS[-1])
    require(step.call != "merge" or world.border)
    yield from wake_all(world)
    yield from await_locks(world)
    for number in list(world.subscriptions):
        yield from _catch_up(world, number, close=step.call == "restart")
    world.held = []
    yield from pause(world, lets_pd_pass=step.call != "split")
    yield from world.ask(step.call, {"key": step.keys if step.call == "split" else ""})
    world.border = {"split": step.keys, "merge": ""}.get(step.call, world.border)
    while world.subscriptions:
        yield from _ask_feed(world, "drain", {"id": world.subscriptions.popitem()[0], "ended": True, "close": True})
    yield from resume(world)
