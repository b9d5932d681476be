"""Pipelined transactions and heartbeats (``transaction/pipelined_flush.go``; ``keepAlive`` in ``2pc.go``)."""

from quorumquake.harness.fuzz.requests.clients.commits import is_accepted, retry_context
from quorumquake.harness.fuzz.requests.clients.world import Client, Commit, Play, World, require
from quorumquake.harness.records.fuzz.request_steps import flags_of
from quorumquake.harness.records.fuzz.requests import Ask
from quorumquake.harness.records.fuzz.steps import Step


def flush(world: World, client: Client, step: Step) -> Play[None]:
    """Flush the keys of one region. The buffer becomes the next generation only when the last one is complete."""
    require(client.is_pipelined and (client.buffer or client.commit))
    plan = client.commit = client.commit or Commit({"generation": 0})
    require(plan.state == "writing")
    if not plan.missing:
        require(client.buffer)
        client.primary = client.primary or min(client.buffer)
        plan.common["generation"] += 1
        plan.mutations |= client.buffer
        plan.open.update(client.buffer)
        plan.missing, plan.unanswered, client.buffer = set(client.buffer), set(), {}
    keys = world.first_batch(key for key in plan.missing if not step.keys or key in step.keys)
    world.written.update(keys)
    request = {
        "mutations": [plan.mutations[key] for key in keys],
        "primary_key": client.primary,
        "start_ts": client.start,
        "min_commit_ts": client.start + 1,
        "generation": plan.common["generation"],
        "lock_ttl": world.ttl_of(client),
        "assertion_level": client.assertion_level,
        "context": retry_context(client, keys),
    }
    is_accepted(world, client, keys, (yield from world.attempt(step, client, Ask("KvFlush", request, keys[0]))))


def heartbeat(world: World, client: Client, step: Step) -> Play[None]:
    """Prolong the primary lock. A pipelined transaction also raises its ``min_commit_ts``, before it commits."""
    state = client.commit.state if client.commit else "writing"
    require(client.primary and state in ("writing", "deciding"))
    is_pushing = "pushing" in flags_of(step)
    require(not is_pushing or (client.is_pipelined and state == "writing"))
    request = {
        "primary_lock": client.primary,
        "start_version": client.start,
        "advise_lock_ttl": world.ttl_of(client),
        "min_commit_ts": world.tso() if is_pushing else 0,
    }
    answer = yield from world.attempt(step, client, Ask("KvTxnHeartBeat", request, client.primary))
    if is_pushing and answer is not None and "error" not in answer:
        client.pushed = request["min_commit_ts"]


def broadcast(world: World, client: Client, _step: Step) -> Play[None]:
    """Send the status of a pipelined transaction to the store's cache."""
    plan = client.commit
    require(client.is_pipelined and plan and (client.pushed or plan.state in ("committed", "failed")))
    assert plan is not None
    status = {
        "start_ts": client.start,
        "min_commit_ts": client.pushed,
        "commit_ts": plan.ts if plan.state == "committed" else 0,
        "rolled_back": plan.state == "failed",
        "is_completed": not plan.open,
    }
    yield from world.ask(
        "BroadcastTxnStatus", {"txn_status": [{name: value for name, value in status.items() if value}]}
    )
