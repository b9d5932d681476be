"""The tests of the optional capabilities of transactions."""

import asyncio
from functools import partial
from typing import Any, Final

from quorumquake.harness.test_driver.dialogue import ContractTest, Dialogue, delete, put
from quorumquake.harness.test_driver.required import COMMITTED, OWN_WRITES

_LOCKED_VALUES: Final = "`lock` replies with the transaction's own write, or else the newest committed value."


async def _insert(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    await talk.commit(put(key, b"1", "insert"))
    again = talk.post("commit", txn=await talk.begin(), writes=[put(key, b"2", "insert")])
    await talk.failure(again, "If the key of an `insert` exists, the `error` is `key-exists`.", ["key-exists"])
    await talk.expect_stored("An `insert` writes a key only if it is absent.", {key: b"1"})


async def check_ranges(talk: Dialogue, op: str, **fields: Any) -> None:
    """Scan the keys from a to e, each of which has itself as its value."""
    b, c, d, e, x, y = talk.keys("bcdexy")
    is_reverse = op == "scan-reverse"
    order = "the highest in falling order" if is_reverse else "the lowest in rising order"
    rule = f"`{op}` reads at most `limit` keys of `start <= key < end`: {order}."
    found = [d, c, b] if is_reverse else [b, c, d]
    for limit in (2, 10):
        await talk.ask(op, **fields, start=b, end=e, limit=limit)
        talk.expect(rule, keys=found[:limit], values=found[:limit])
    await talk.ask(op, **fields, start=x, end=y, limit=10)
    talk.expect(rule, keys=[], values=[])


async def _scan(op: str, talk: Dialogue) -> None:
    await talk.commit(*(put(key, key) for key in talk.keys("abcde")))
    txn = await talk.begin()
    await check_ranges(talk, op, txn=txn)
    e, f, g = talk.keys("efg")
    await talk.ask(op, txn=txn, start=e, end=g, limit=10, writes=[delete(e), put(f, b"own")])
    talk.expect(OWN_WRITES, keys=[f], values=[b"own"])
    await talk.ask("rollback", txn=txn)


async def _snapshot(read_from: str, talk: Dialogue) -> None:
    a, b = talk.keys("ab")
    await talk.commit(put(a, b"old"))
    ts = await talk.timestamp()
    await talk.commit(put(a, b"new"), put(b, b"new"))
    for op in ("get", "batch-get"):
        await talk.ask(op, ts=ts, keys=[a, b], read_from=read_from)
        talk.expect("A read with `ts` reads at that timestamp.", values=[b"old", None])


async def _snapshot_scan(op: str, talk: Dialogue) -> None:
    keys = talk.keys("abcde")
    await talk.commit(*(put(key, key) for key in keys))
    ts = await talk.timestamp()
    await talk.commit(*(put(key, b"written after ts") for key in keys))
    await check_ranges(talk, op, ts=ts)


async def _optimistic_lock(talk: Dialogue) -> None:
    a, b = talk.keys("ab")
    loser = await talk.begin()
    await talk.ask("lock", txn=loser, keys=[a])
    await talk.commit(put(a, b"1"))
    rule = "The commit also locks the keys of `lock`: if another transaction wrote one, it gets `write-conflict`."
    await talk.failure(talk.post("commit", txn=loser, writes=[put(b, b"2")]), rule, ["write-conflict"])

    (c,) = talk.keys("c")
    txn = await talk.begin()
    await talk.ask("lock", txn=txn, keys=[a])
    await talk.ask("commit", txn=txn, writes=[put(c, b"3")])
    await talk.expect_stored("`lock` does not write its keys.", {a: b"1", c: b"3"})


async def _pessimistic(talk: Dialogue, *, fair: bool = False) -> None:
    a, b, c = talk.keys("abc")
    txn = await talk.begin(pessimistic=True, fair=fair)
    await talk.commit(put(a, b"1"))
    await talk.commit(put(b, b"2"))
    await talk.ask("lock", txn=txn, keys=[a])
    talk.expect(_LOCKED_VALUES, values=[b"1"])
    await talk.ask("lock", txn=txn, keys=[c, b])
    talk.expect(_LOCKED_VALUES, values=[None, b"2"])
    await talk.ask("lock", txn=txn, keys=[a], writes=[put(a, b"own")])
    talk.expect(_LOCKED_VALUES, values=[b"own"])
    await talk.ask("commit", txn=txn)
    await talk.expect_stored(COMMITTED, {a: b"own", b: b"2", c: None})


async def _lock_wait(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    holder = await talk.begin(pessimistic=True)
    waiter = await talk.begin(pessimistic=True)
    await talk.ask("lock", txn=holder, keys=[key], writes=[put(key, b"1")])
    waiting = talk.post("lock", txn=waiter, keys=[key], timeout_ms=20_000)
    await asyncio.sleep(0.1)  # so that it meets the lock
    commit = talk.post("commit", txn=holder)
    await talk.success(commit, "A transaction can commit while another one waits for its lock.")
    if not (await talk.outcome(waiting)).get("error"):  # a library may give up
        talk.expect("`lock` locks its keys now, so it waits for the transaction that holds one.", values=[b"1"])
    await talk.ask("rollback", txn=waiter)


async def _way_to_commit(way: str, talk: Dialogue) -> None:
    """Accept any ``committed_by``, because a library may fall back to another way."""
    a, b = talk.keys("ab")
    await talk.ask("commit", txn=await talk.begin(commit=way), writes=[put(a, b"1"), put(b, b"2")])
    await talk.expect_stored(COMMITTED, {a: b"1", b: b"2"})


async def _follower(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    await talk.commit(put(key, b"1"))
    txn = await talk.begin(read_from="follower")
    await talk.ask("get", txn=txn, keys=[key])
    talk.expect(COMMITTED, values=[b"1"])
    await talk.ask("rollback", txn=txn)


_SCANS: Final = ("scan", "scan-reverse")
CAPABILITIES: Final = (
    ContractTest("insert", _insert, ("insert",)),
    *(ContractTest(op, partial(_scan, op), (op,)) for op in _SCANS),
    ContractTest("snapshot", partial(_snapshot, ""), ("snapshot",)),
    *(ContractTest(f"snapshot-{op}", partial(_snapshot_scan, op), ("snapshot", op)) for op in _SCANS),
    ContractTest("lock", _optimistic_lock, ("lock",)),
    ContractTest("pessimistic", _pessimistic, ("pessimistic",)),
    ContractTest("lock-wait", _lock_wait, ("pessimistic",)),
    ContractTest("fair", partial(_pessimistic, fair=True), ("pessimistic", "fair")),
    *(ContractTest(way, partial(_way_to_commit, way), (way,)) for way in ("async", "one-phase", "pipelined")),
    ContractTest("follower", _follower, ("follower",)),
    ContractTest("snapshot-follower", partial(_snapshot, "follower"), ("snapshot", "follower")),
    ContractTest("stale", partial(_snapshot, "stale"), ("snapshot", "stale")),
)
