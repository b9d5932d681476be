"""Writes, and the ways to commit them (``transaction/2pc.go``, ``prewrite.go``, ``commit.go``, ``cleanup.go``)."""

from typing import Final

from quorumquake.harness.fuzz.requests.clients.locks import FAIR, SHARED, release
from quorumquake.harness.fuzz.requests.clients.world import Client, Commit, Play, World, locks_in, require
from quorumquake.harness.records.fuzz.request_steps import INDEX, INDEXED, flags_of, further_keys
from quorumquake.harness.records.fuzz.requests import CHECK, LONG, LONGEST_TTL_MS, MILLISECOND_TS, Ask, Message
from quorumquake.harness.records.fuzz.steps import Step

_OPS: Final = frozendict({"delete": "Del", "insert": "Insert", "check": CHECK, "lock-only": "Lock"})
_MOST_ASYNC_KEYS: Final = 256
_WINDOW_MS: Final = 2  # for the commit timestamp that a store computes


def write(_world: World, client: Client, step: Step) -> Play[None]:
    """Put mutations into the client's buffer, for the step's keys and ``step.of`` filler keys.

    No client locks the index, because TiDB guards it by the lock of its row (TiKV's ``txn_status_cache.rs``). So each
    transaction writes the index only together with that row.
    """
    flags, keys = flags_of(step), [*step.keys, *further_keys(step.of)]
    require(step.keys and INDEX not in keys and not client.is_reader)
    require(client.commit is None or (client.is_pipelined and client.commit.state == "writing"))
    op = next((op for flag, op in _OPS.items() if flag in flags), "Put")
    require(all(_may_write(client, key, op) for key in keys))
    if "index" in flags:
        require(INDEXED in keys and op != CHECK and (INDEXED in client.locked or not client.is_pessimistic))
    generation = f".{client.commit.common['generation'] + 1}" if client.commit else ""
    assertion = "Exist" if "exists" in flags else "NotExist" if "absent" in flags else ""
    for key in [*keys, INDEX] if "index" in flags else keys:
        mutation = {"key": key}
        key_op = "Put" if key == INDEX and op != "Del" else op
        if key_op != "Put":
            mutation["op"] = key_op
        if key_op in ("Put", "Insert"):
            mutation["value"] = f"{key[0]}{client.start}{generation}{LONG if 'long' in flags else ''}"
        if assertion and client.assertion_level != "Off":
            mutation["assertion"] = assertion
        client.buffer[key] = mutation
    yield from ()


def _may_write(client: Client, key: str, op: str) -> bool:
    if key in client.buffer or client.asked.get(key) == SHARED:
        return False
    if client.is_pipelined:
        return op in ("Put", "Del") or (op == "Insert" and not (client.commit and key in client.commit.mutations))
    if client.is_pessimistic:  # the prewrite of a locked key does not check whether the key exists
        return op != CHECK and (op != "Insert" or key not in client.locked or key in client.absent)
    return True


def stamp(world: World, client: Client, _step: Step) -> Play[None]:
    """Take the timestamps for the first prewrite, or for the commit. Others can then overtake that request."""
    plan = client.commit
    if plan is None:
        require(not client.is_pipelined and not client.is_reader)
        client.commit = _plan(world, client)
    else:
        require(plan.state == "writing" and not plan.missing and not client.buffer)
        plan.state, plan.ts = "deciding", world.tso()
    yield from ()


def prewrite(world: World, client: Client, step: Step) -> Play[None]:
    """Prewrite the step's keys, or else all that remain in one region. A retry repeats its batch."""
    require(not client.is_pipelined and not client.is_reader)
    plan = client.commit = client.commit or _plan(world, client)
    require(plan.state == "writing")
    keys = world.first_batch(key for key in plan.missing if not step.keys or key in step.keys)
    keys = world.beside(keys[0], plan.batches.get(keys[0]) or [key for key in keys if key not in plan.batches])
    if len(keys) < len(plan.mutations) and plan.is_one_phase:
        require(not plan.unanswered)  # client-go would report a wrong timestamp (docs/findings/wrong-commit-ts.md)
        plan.is_one_phase = plan.common["try_one_pc"] = False
    # The index falls back to two phases once a resolver has rolled it back, and the transaction may then commit in part
    # (docs/findings/overdue-index.md).
    is_overdue = INDEX in keys and client.is_pessimistic and client.start in world.recovered
    require(not is_overdue or "overdue" in flags_of(step))
    plan.batches |= dict.fromkeys(keys, keys)
    world.written.update(keys)
    answer = yield from world.attempt(step, client, Ask("KvPrewrite", _prewrite(client, plan, keys), keys[0]))
    if not is_accepted(world, client, keys, answer):
        return
    assert answer is not None
    if plan.is_one_phase and (ts := answer.get("one_pc_commit_ts")):
        plan.ts, plan.open = ts, set()
        _succeed(world, plan)
    elif plan.is_async and not plan.is_one_phase and (ts := answer.get("min_commit_ts")):
        plan.ts = max(plan.ts, ts)
        if not plan.missing:
            _succeed(world, plan)
    else:
        plan.is_async, plan.is_one_phase, plan.ts = False, False, 0


def _plan(world: World, client: Client) -> Commit:
    """Decide how a transaction commits. A locked key that it does not write gets a mutation too."""
    only_locked = {key: "SharedLock" if client.asked[key] == SHARED else "Lock" for key in client.locked}
    mutations = {key: {"key": key, "op": op} for key, op in only_locked.items()} | client.buffer
    stored = sorted(key for key, mutation in mutations.items() if mutation.get("op") != CHECK)
    require(stored)
    client.primary = client.primary or stored[0]
    for_update = (client.for_update or client.start) if client.is_pessimistic else 0
    may_compute = "SharedLock" not in only_locked.values() and (not for_update or client.start > world.stretch)
    # An async commit does not list a key that is only checked (docs/findings/unlisted-check.md).
    is_async = may_compute and "async" in client.flags and len(mutations) == len(stored) <= _MOST_ASYNC_KEYS
    is_one_phase = may_compute and "one-phase" in client.flags
    common = {
        "primary_lock": client.primary,
        "start_version": client.start,
        "for_update_ts": for_update,
        "min_commit_ts": max(client.start, for_update) + 1,
        "lock_ttl": world.ttl_of(client),
        "assertion_level": client.assertion_level,
        "use_async_commit": is_async,
        "try_one_pc": is_one_phase,
    }
    if is_async or is_one_phase:
        common |= _computed_commit(world, client, common)
    client.buffer = {}
    return Commit(common, mutations, set(mutations), open=set(mutations), is_async=is_async, is_one_phase=is_one_phase)


def _computed_commit(world: World, client: Client, common: Message) -> Message:
    """Return the bounds for a commit timestamp that the store computes, and a lifetime that fits them.

    The first prewrite of an index ignores a rollback. So the locks of a pessimistic async commit live until its
    ``max_commit_ts`` has passed, and that prewrite then falls back to two phases (``buildPrewriteRequest``).
    """
    least = common["min_commit_ts"] if "causal" in client.flags else world.tso() + 1
    now_ms = world.clock // MILLISECOND_TS
    most = world.clock + 2 if "tight" in client.flags else (now_ms + _WINDOW_MS) * MILLISECOND_TS
    safe_ttl = most // MILLISECOND_TS - client.start // MILLISECOND_TS + 1 if client.is_pessimistic else 0
    require(safe_ttl <= LONGEST_TTL_MS)
    return {"min_commit_ts": least, "max_commit_ts": most, "lock_ttl": max(common["lock_ttl"], safe_ttl)}


def _prewrite(client: Client, plan: Commit, keys: list[str]) -> Message:
    request = {"mutations": [plan.mutations[key] for key in keys], **plan.common, "txn_size": len(plan.mutations)}
    if plan.common["use_async_commit"] and client.primary in keys:
        request["secondaries"] = sorted(plan.mutations.keys() - {client.primary})
    if client.is_pessimistic:
        request["pessimistic_actions"] = [_action(client, key) for key in keys]
        request["for_update_ts_constraints"] = [
            {"index": index, "expected_for_update_ts": client.locked[key]}
            for index, key in enumerate(keys)
            if key in client.locked and client.asked[key] == FAIR
        ]
    return request | {"context": retry_context(client, keys)}


def _action(client: Client, key: str) -> str:
    if key in client.locked:
        return "DO_PESSIMISTIC_CHECK"
    return "SKIP_PESSIMISTIC_CHECK" if key == INDEX else "DO_CONSTRAINT_CHECK"


def retry_context(client: Client, keys: list[str]) -> Message:
    """Return the context of a prewrite or a flush, which says whether an earlier attempt got no answer."""
    is_retry = client.commit and not client.commit.unanswered.isdisjoint(keys)
    return client.context | ({"is_retry_request": True} if is_retry else {})


def is_accepted(world: World, client: Client, keys: list[str], answer: Message | None) -> bool:
    """Note the answer to a prewrite or a flush, and return whether it was a success."""
    plan = client.commit
    assert plan is not None
    if answer is None:
        plan.unanswered.update(keys)
        return False
    errors = answer.get("errors", [])
    client.meet(locks := locks_in(errors), client.start)
    if len(locks) < len(errors):
        plan.state = "failed" if _may_give_up(plan) else "undetermined"
        if plan.state == "failed":
            world.tell(0)
    elif not errors:
        plan.missing.difference_update(keys)
    return not errors


def _may_give_up(plan: Commit) -> bool:
    """Return whether the client may roll its transaction back, because it certainly has not committed.

    An async or one-phase commit may have succeeded once each key's prewrite has succeeded or is unanswered.
    """
    return plan.state == "writing" and (not (plan.is_async or plan.is_one_phase) or not plan.missing <= plan.unanswered)


def _succeed(world: World, plan: Commit) -> None:
    plan.state = "committed"
    world.tell(plan.ts)


def commit(world: World, client: Client, step: Step) -> Play[None]:
    """Commit the step's keys, or else all that remain in one region. With two phases, the primary key comes first."""
    plan = client.commit
    require(plan and plan.state in ("writing", "deciding", "committed") and not plan.missing and not client.buffer)
    assert plan is not None
    wanted = [
        key for key in plan.open if plan.mutations[key].get("op") != CHECK and (not step.keys or key in step.keys)
    ]
    if plan.state == "committed":
        keys = world.first_batch(wanted)
    else:
        batch = plan.deciding or {client.primary, *(() if client.is_pipelined else wanted)}
        keys = plan.deciding = world.beside(client.primary, batch)
        plan.state, plan.ts = "deciding", plan.ts or world.tso()
    request = {"start_version": client.start, "commit_version": plan.ts, "context": client.context}
    if client.is_pipelined and plan.state == "committed":
        ask, keys = Ask("KvResolveLock", request, keys[0]), world.beside(keys[0], plan.open)
    else:
        ask = Ask("KvCommit", request | {"keys": keys}, keys[0])
    if (answer := (yield from world.attempt(step, client, ask))) is None:
        return
    if "commit_ts_expired" in answer.get("error", {}) and plan.state == "deciding":
        plan.ts = 0  # a reader has pushed the transaction, which takes a new timestamp
        return
    plan.open.difference_update(keys)
    if plan.state == "deciding" and "error" in answer:
        plan.state = "failed"
        world.tell(0)
    elif plan.state == "deciding":
        _succeed(world, plan)


def rollback(world: World, client: Client, step: Step) -> Play[None]:
    """Give a transaction up if it cannot have committed, and remove the locks on the step's keys, or on all."""
    if client.commit is None:
        require(client.locked)
        client.commit = Commit({}, open=set(client.locked), state="failed")
    plan = client.commit
    require(plan.state == "failed" or _may_give_up(plan))
    keys = world.first_batch(key for key in plan.open if not step.keys or key in step.keys)
    plan.state = "failed"
    if not plan.mutations:
        ask = release(client.start, client.for_update, keys)
    elif client.is_pipelined:
        ask, keys = Ask("KvResolveLock", {"start_version": client.start}, keys[0]), world.beside(keys[0], plan.open)
    else:
        ask = Ask("KvBatchRollback", {"start_version": client.start, "keys": keys}, keys[0])
    world.written.update(keys)
    if (yield from world.attempt(step, client, ask)) is not None:
        plan.open.difference_update(keys)
    world.tell(0)
