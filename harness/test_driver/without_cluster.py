"""The tests in which the driver's PD never answers. They need no cluster, and show how a driver waits."""

from typing import Final

from quorumquake.harness.test_driver.dialogue import ContractTest, Dialogue

_SHORT_MS: Final = 300
_WAITING: Final = 40  # requests; a driver that serves them one by one misses their deadlines by far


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
