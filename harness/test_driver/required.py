"""The tests of what every driver has: frames, time limits, and optimistic transactions in two phases."""

import asyncio
import random
from typing import Final

from quorumquake.harness.test_driver.dialogue import ContractTest, Dialogue, delete, put

COMMITTED: Final = "A transaction reads what was committed before it began, and `nil` for an absent key."
OWN_WRITES: Final = "A request's `writes` are applied in order, before its operation, and reads see them."
_LARGE_BYTES: Final = 300_000  # more than a pipe holds, and more than a length of 16 bits can express
_YEAR_2001_MS: Final = 10**12
_SHORT_MS: Final = 300
_WAITING: Final = 40  # requests; a driver that serves them one by one misses their deadlines by far


async def _timestamp(talk: Dialogue) -> None:
    latest = 0
    for _ in range(10):  # timestamps of one millisecond differ only in the bits that a float loses
        ts = await talk.timestamp()
        talk.require(ts >> 18 > _YEAR_2001_MS, "`ts` is PD's whole timestamp: `physical << 18 | logical`.")
        talk.require(ts > latest, f"Each timestamp is new, and keeps all 64 bits. The one before was {latest}.")
        latest = ts


async def _commit(talk: Dialogue) -> None:
    a, b, c = talk.keys("abc")
    await talk.commit(put(a, b"1"), put(b, b"2"))
    await talk.expect_stored(COMMITTED, {a: b"1", b: b"2", c: None})
    await talk.commit(put(a, b"3"), delete(b))
    await talk.expect_stored(COMMITTED, {a: b"3", b: None})


async def _transaction_timestamps(talk: Dialogue) -> None:
    before = await talk.timestamp()
    txn = await talk.begin()
    between = await talk.timestamp()
    commit = talk.post("commit", txn=txn, writes=[put(talk.prefix, b"1")])
    reply = await talk.success(commit)
    if start_ts := reply.get("start_ts"):
        talk.require(before < start_ts < between, f"`start_ts` is a new timestamp: between {before} and {between}.")
    if commit_ts := reply.get("commit_ts"):
        talk.require(commit_ts > between, f"`commit_ts` is the timestamp of the commit, which came after {between}.")
        talk.require(await talk.timestamp() >= commit_ts, f"No timestamp is below an earlier `commit_ts`: {commit_ts}.")


async def _order_of_values(talk: Dialogue) -> None:
    a, b, c, d = talk.keys("abcd")
    await talk.commit(put(a, b"1"), put(c, b"3"), put(d, b"4"))
    rule = "`values` has one value for each key, in their order, and `nil` for an absent key."
    for op in ("get", "batch-get"):
        await talk.expect_stored(rule, {c: b"3", b: None, a: b"1", d: b"4"}, op)


async def _own_writes(talk: Dialogue) -> None:
    a, b, c = talk.keys("abc")
    await talk.commit(put(b, b"old"))
    txn = await talk.begin()
    await talk.ask("get", txn=txn, keys=[a, b], writes=[put(a, b"1"), put(a, b"2"), delete(b)])
    talk.expect(OWN_WRITES, values=[b"2", None])
    await talk.ask("batch-get", txn=txn, keys=[a, b, c], writes=[delete(c), put(c, b"3")])
    talk.expect(OWN_WRITES, values=[b"2", None, b"3"])
    await talk.ask("commit", txn=txn)
    await talk.expect_stored("A commit includes the `writes` of earlier requests.", {a: b"2", b: None, c: b"3"})


async def _isolation(talk: Dialogue) -> None:
    a, b = talk.keys("ab")
    txn = await talk.begin()
    await talk.commit(put(a, b"later"), put(b, b"later"))
    for op, key in (("get", a), ("batch-get", b)):
        await talk.ask(op, txn=txn, keys=[key])
        talk.expect("A transaction reads at the timestamp of its `begin`, and sees no later commit.", values=[None])
    await talk.ask("rollback", txn=txn)


async def _rollback(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    txn = await talk.begin()
    await talk.ask("get", txn=txn, keys=[key], writes=[put(key, b"1")])
    read = talk.request("get", txn=txn, keys=talk.keys("b"))
    rollback = talk.request("rollback", txn=txn)
    talk.link.send(read, rollback)
    await talk.link.reply_to(read, "A request that a `rollback` cancels still needs its reply.")
    await talk.success(rollback)
    await talk.expect_stored("A `rollback` discards the transaction's writes.", {key: None})


async def _conflict(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    loser = await talk.begin()
    await talk.commit(put(key, b"first"))
    rule = "If another transaction wrote a key first, the `error` is `write-conflict`. A driver retries no transaction."
    await talk.failure(talk.post("commit", txn=loser, writes=[put(key, b"second")]), rule, ["write-conflict"])
    await talk.expect_stored("After `write-conflict`, nothing was committed.", {key: b"first"})


async def _binary_keys(talk: Dialogue) -> None:
    stored = {
        talk.prefix + suffix: suffix for suffix in (b"\x00", b"\x00\x00", b"\xff", b"\xfe", b"\r\n\x1a", b"\xc3\x28")
    }
    await talk.commit(*(put(key, value) for key, value in stored.items()))
    for op in ("get", "batch-get"):
        await talk.expect_stored("Keys and values are any bytes, not text.", {**stored}, op)


async def _large_values(talk: Dialogue) -> None:
    stored = {talk.prefix + b"large": random.Random(0).randbytes(_LARGE_BYTES)}
    stored |= {talk.prefix + b"%d" % size: b"v" * size for size in range(240, 270)}  # around a length of 8 bits
    await talk.commit(*(put(key, value) for key, value in stored.items()))
    await talk.expect_stored("Values stay whole: a frame has up to 64 MiB.", {**stored}, "batch-get")
    await talk.commit(*map(delete, stored))


async def _batched_frames(talk: Dialogue) -> None:
    """Send several whole transactions in one frame."""
    keys = {next(talk.numbers): key for key in talk.keys("abcdefgh")}
    begins = [talk.request("begin", id=0, txn=txn) for txn in keys]
    reads = [talk.request("get", txn=txn, keys=[key]) for txn, key in keys.items()]
    commits = [talk.request("commit", txn=txn, writes=[put(key, key)]) for txn, key in keys.items()]
    talk.link.send(*begins, *reads, *commits)
    rule = "The requests of one transaction are carried out in order, also if they arrive in one frame."
    for read, commit in zip(reads, commits, strict=True):
        await talk.success(read, rule)
        talk.expect(rule, values=[None])
        await talk.success(commit, rule)
    await talk.expect_stored(COMMITTED, {key: key for key in keys.values()})


async def _split_frames(talk: Dialogue) -> None:
    requests = [talk.request("timestamp") for _ in range(3)]
    data = b"".join(map(talk.link.frame_of, requests))
    for piece in (data[:2], data[2:9], data[9:-1], data[-1:]):
        talk.link.write(piece)
        await asyncio.sleep(0.02)
    for request in requests:
        await talk.link.reply_to(request, "Only its length ends a frame: one read may give a part of it, or several.")


async def _ids(talk: Dialogue) -> None:
    talk.post("rollback", id=0, txn=await talk.begin())
    talk.post("timestamp", id=0)
    for bits in (16, 32):
        await talk.ask("timestamp", id=(1 << bits) + next(talk.numbers))


async def _unknown_fields(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    unknown = {"not_in_version_1": {"list": [1, "word", b"\xff", True]}}
    commit = talk.post("commit", txn=await talk.begin(), **unknown, writes=[unknown | put(key, b"1")])
    rule = "A driver ignores fields that it does not know."
    await talk.success(commit, rule)
    await talk.expect_stored(rule, {key: b"1"})


async def _unknown_operation(talk: Dialogue) -> None:
    await talk.failure(talk.post("not-in-version-1"), "For an unknown `op`, the `error` is `refused`.", ["refused"])
    await talk.timestamp()


async def _commit_time_limit(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    commit = talk.post("commit", txn=await talk.begin(), writes=[put(key, b"1")], timeout_ms=1)
    error = (await talk.outcome(commit)).get("error")
    if error and error != "undetermined":
        await asyncio.sleep(0.2)  # for a commit that goes on in the background
        rule = f"A commit that reaches its time limit is `undetermined`. This key's was `{error}`, yet it took effect."
        txn = await talk.begin()
        reply = await talk.outcome(talk.post("get", txn=txn, keys=[key], timeout_ms=1000))  # a lock may be left
        talk.require(reply.get("values") != [b"1"], rule)
        await talk.ask("rollback", txn=txn)


async def _close(talk: Dialogue) -> None:
    other = next(talk.numbers)
    txn = await talk.begin()
    await talk.ask("timestamp", client=other)
    await talk.ask("close", client=other)
    commit = talk.post("commit", txn=txn, writes=[put(talk.prefix, b"1")])
    await talk.success(commit, "`close` ends only its own client, also if clients share one object.")


async def _end_of_input(talk: Dialogue) -> None:
    await talk.timestamp()  # now the library has threads and connections
    await talk.link.end_input()


REQUIRED: Final = (
    ContractTest("timestamp", _timestamp, is_basic=True),
    ContractTest("commit", _commit, is_basic=True),
    ContractTest("start-and-commit-ts", _transaction_timestamps),
    ContractTest("order-of-values", _order_of_values, is_basic=True),
    ContractTest("own-writes", _own_writes),
    ContractTest("isolation", _isolation),
    ContractTest("rollback", _rollback),
    ContractTest("conflict", _conflict),
    ContractTest("binary-keys", _binary_keys),
    ContractTest("large-values", _large_values),
    ContractTest("batched-frames", _batched_frames),
    ContractTest("split-frames", _split_frames),
    ContractTest("ids", _ids),
    ContractTest("unknown-fields", _unknown_fields),
    ContractTest("unknown-operation", _unknown_operation),
    ContractTest("commit-time-limit", _commit_time_limit),
    ContractTest("close", _close),
)
END_OF_INPUT: Final = ContractTest("end-of-input", _end_of_input)  # the last test of its process


# In these tests the driver's PD never answers. They need no cluster, and show how a driver waits.
async def _time_limit(talk: Dialogue) -> None:
    rule = "If the cluster does not answer within `timeout_ms`, the `error` is `unavailable`."
    await talk.failure(talk.post("timestamp", timeout_ms=_SHORT_MS), rule, ["unavailable"])


async def _failed_begin(talk: Dialogue) -> None:
    txn = next(talk.numbers)
    talk.post("begin", id=0, txn=txn, timeout_ms=_SHORT_MS)
    read = talk.post("get", txn=txn, keys=talk.keys("a"), timeout_ms=2 * _SHORT_MS)
    rule = "If `begin` fails, the transaction's next request gets its error: here `unavailable`."
    await talk.failure(read, rule, ["unavailable"])
    await talk.outcome(talk.post("rollback", txn=txn))


async def _concurrency(talk: Dialogue) -> None:
    talk.post("timestamp", timeout_ms=60_000)
    for request in [talk.post("timestamp", timeout_ms=_SHORT_MS) for _ in range(_WAITING)]:
        rule = "Requests run concurrently, also those of one client: each keeps its time limit while others wait."
        await talk.link.reply_to(request, rule)


WITHOUT_CLUSTER: Final = (
    ContractTest("time-limit", _time_limit),
    ContractTest("failed-begin", _failed_begin),
    ContractTest("concurrency", _concurrency),
)
