"""The beginning of a client, and its reads (``txnsnapshot/snapshot.go`` and ``scan.go``)."""

from quorumquake.harness.fuzz.requests.clients.world import NO_LIMIT, Client, Play, World, locks_in, require
from quorumquake.harness.records.fuzz.request_steps import OF_READERS, flags_of
from quorumquake.harness.records.fuzz.requests import HIGHEST, Message
from quorumquake.harness.records.fuzz.steps import Step


def begin(world: World, step: Step) -> Play[None]:
    """Begin a transaction, or a reader of an earlier snapshot or of the highest timestamp."""
    flags = frozenset(flags_of(step))
    require(step.txn not in world.clients)
    require("pipelined" not in flags or "subscribe" not in world.used)  # TiCDC does not support both together
    is_reader = not flags.isdisjoint(OF_READERS)
    latest = world.clock if "at-latest" in flags else 0
    start = HIGHEST if "highest" in flags else (world.moment(step, latest) or world.tso())
    world.clients[step.txn] = Client(start, flags, is_reader)
    yield from ()


def get(world: World, client: Client, step: Step) -> Play[None]:
    """Read one key."""
    require(len(step.keys) == 1)
    request = {"key": step.keys, **_snapshot(client, step), "need_commit_ts": "commit-ts" in flags_of(step)}
    _note_locks(client, (yield from world.ask("KvGet", request, step.keys)))


def batch_get(world: World, client: Client, step: Step) -> Play[None]:
    """Read several keys of one region."""
    require(client.start != HIGHEST)  # TiDB reads only single keys there
    keys = world.first_batch(step.keys)
    request = {"keys": keys, **_snapshot(client, step), "need_commit_ts": "commit-ts" in flags_of(step)}
    _note_locks(client, (yield from world.ask("KvBatchGet", request, keys[0])))


def scan(world: World, client: Client, step: Step) -> Play[None]:
    """Read a range of one region, up to the limit ``of``."""
    require(client.start != HIGHEST)
    flags, (start, end) = flags_of(step), world.range_of(step.keys)
    bounds = {"start_key": end, "end_key": start} if "reverse" in flags else {"start_key": start, "end_key": end}
    options = {"limit": step.of or NO_LIMIT, "reverse": "reverse" in flags, "key_only": "key-only" in flags}
    _note_locks(client, (yield from world.ask("KvScan", {**bounds, **_snapshot(client, step), **options}, start)))


def buffer_get(world: World, client: Client, step: Step) -> Play[None]:
    """Read what a pipelined transaction has flushed."""
    require(client.is_pipelined and client.commit and client.commit.state == "writing")
    keys = world.first_batch(step.keys)
    yield from world.ask("KvBufferBatchGet", {"keys": keys, "version": client.start}, keys[0])


def _snapshot(client: Client, step: Step) -> Message:
    """Return the timestamp and the context of a read. A pipelined transaction passes its own locks."""
    require(client.commit is None or (client.is_pipelined and client.commit.state == "writing"))
    flags = flags_of(step)
    context: Message = {}
    if ignored := client.ignored | ({client.start} if client.commit else set()):
        context["resolved_locks"] = sorted(ignored)
    if client.accessible:
        context["committed_locks"] = sorted(client.accessible)
    if "read-committed" in flags:
        context["isolation_level"] = "RC"
    elif "check-ts" in flags:
        require(client.start != HIGHEST)
        context["isolation_level"] = "RCCheckTS"
    return {"version": client.start, "context": context}


def _note_locks(client: Client, answer: Message) -> None:
    errors = [message["error"] for message in (answer, *answer.get("pairs", ())) if "error" in message]
    client.meet(locks_in(errors), client.start)
