"""The tests of the calls of RawKV. They prepare keys by ``raw-put``, and read them back by ``raw-get``."""

from typing import Final

from quorumquake.harness.test_driver.capabilities import check_ranges
from quorumquake.harness.test_driver.dialogue import ContractTest, Dialogue


async def _fill(talk: Dialogue, letters: str) -> list[bytes]:
    """Write keys that have themselves as their values, and return them."""
    keys = talk.keys(letters)
    for key in keys:
        await talk.ask("raw-put", keys=[key], values=[key])
    return keys


async def _expect_raw(talk: Dialogue, rule: str, stored: dict[bytes, bytes | None]) -> None:
    for key, value in stored.items():
        await talk.ask("raw-get", keys=[key])
        talk.expect(rule, values=[value])


async def _raw_get(talk: Dialogue) -> None:
    await _expect_raw(talk, "The value of an absent key is `nil`.", {talk.prefix: None})


async def _raw_put(talk: Dialogue) -> None:
    key = talk.prefix + b"\x00\xff"
    for value in (b"1", b"\xfe\x00"):
        await talk.ask("raw-put", keys=[key], values=[value])
        await _expect_raw(talk, "`raw-get` reads what `raw-put` wrote.", {key: value})


async def _raw_batch_get(talk: Dialogue) -> None:
    a, c = await _fill(talk, "ac")
    await talk.ask("raw-batch-get", keys=talk.keys("cba"))
    talk.expect("`values` has one value for each key, and `nil` for an absent key.", values=[c, None, a])


async def _raw_scan(talk: Dialogue) -> None:
    await _fill(talk, "abcde")
    await check_ranges(talk, "raw-scan")


async def _raw_batch_put(talk: Dialogue) -> None:
    a, b = talk.keys("ab")
    await talk.ask("raw-batch-put", keys=[b, a], values=[b"2", b"1"])
    await _expect_raw(talk, "`raw-batch-put` gives each key its value.", {a: b"1", b: b"2"})


async def _raw_delete(talk: Dialogue) -> None:
    (key,) = await _fill(talk, "a")
    await talk.ask("raw-delete", keys=[key])
    await _expect_raw(talk, "`raw-delete` deletes its key.", {key: None})


async def _raw_batch_delete(talk: Dialogue) -> None:
    a, b, c = await _fill(talk, "abc")
    await talk.ask("raw-batch-delete", keys=[a, c])
    await _expect_raw(talk, "`raw-batch-delete` deletes its keys, and no others.", {a: None, b: b, c: None})


async def _raw_cas(talk: Dialogue) -> None:
    (key,) = talk.keys("a")
    rule = "`raw-cas` swaps if the key has the `expected` value, or both are absent. Otherwise it reports the value."
    stored = None
    for expected, value in ((b"0", b"1"), (None, b"2"), (None, b"3"), (b"0", b"4"), (b"2", b"5")):
        await talk.ask("raw-cas", keys=[key], values=[value], expected=expected)
        if expected == stored:
            talk.expect(rule, swapped=True)
            stored = value
        else:
            talk.expect(rule, swapped=False, values=[stored])
    await _expect_raw(talk, rule, {key: stored})


RAW_CALLS: Final = (
    ContractTest("raw-get", _raw_get, ("raw-get",), is_basic=True),
    ContractTest("raw-put", _raw_put, ("raw-get", "raw-put"), is_basic=True),
    ContractTest("raw-batch-get", _raw_batch_get, ("raw-put", "raw-batch-get")),
    ContractTest("raw-scan", _raw_scan, ("raw-put", "raw-scan")),
    ContractTest("raw-batch-put", _raw_batch_put, ("raw-get", "raw-batch-put")),
    ContractTest("raw-delete", _raw_delete, ("raw-get", "raw-put", "raw-delete")),
    ContractTest("raw-batch-delete", _raw_batch_delete, ("raw-get", "raw-put", "raw-batch-delete")),
    ContractTest("raw-cas", _raw_cas, ("raw-get", "raw-cas")),
)
