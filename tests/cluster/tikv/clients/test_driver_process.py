"""The supervision of drivers, with one that misbehaves on request."""

import asyncio
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import pytest

from quorumquake.cluster.api.errors import UnavailableBeforeCommit, WriteConflict
from quorumquake.cluster.tikv.clients.driver import process, store
from quorumquake.cluster.tikv.clients.driver.process import ask_hello
from quorumquake.cluster.tikv.clients.driver.protocol import Reply
from quorumquake.cluster.tikv.clients.driver.store import DriverFailed, DriverStores
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.support.processes import ends_within

DRIVER = [sys.executable, str(Path(__file__).with_name("scripted_driver.py"))]


@pytest.fixture
def stores():
    return DriverStores([*DRIVER, "{}"], [])


async def get(stores, key):
    return await (await stores.open().begin("optimistic")).get(key)


@pytest.mark.long
@pytest.mark.parametrize(
    ("key", "how"),
    [
        (b"text", "standard output: b'connecting to PD"),
        (b"huge", "above 64 MiB"),
        (b"junk", "no array of replies"),
        (b"map", "no array of replies"),
        (b"utf-8", "no array of replies"),
        (b"id", "`id` 999"),
        (b"word", "unknown `error` 'oops'"),
        (b"count", "0 `values` for 1 `keys`"),
        (b"str", "Expected `bytes"),
        (b"start", "no `start_ts`"),
        (b"negative", "start_ts"),
    ],
)
def test_nonsense_is_a_failure_of_the_driver(stores, key, how):
    with pytest.raises(DriverFailed, match=how) as raised:
        asyncio.run(get(stores, key))
    assert not raised.value.definite
    assert stores.take_failures() == [("nonsense", str(raised.value), ("started",))]
    assert not stores.take_failures()


def test_a_panic_ends_all_requests_and_children_and_the_driver_restarts(stores, tmp_path):
    async def work():
        child = int(await get(stores, b"child"))  # it holds the pipes open
        errors = await asyncio.gather(get(stores, b"silent"), get(stores, b"panic"), return_exceptions=True)
        assert [type(error) for error in errors] == [DriverFailed, DriverFailed]
        assert ends_within(30, child)
        assert await get(stores, b"again") == b"again"

    with (tmp_path / "log").open("ab") as stores.log:
        asyncio.run(work())
    [(kind, how, lines)] = stores.take_failures()
    assert (kind, how, lines[0], lines[-1]) == ("crash", "the driver exited with code 1", "panic: boom", "the end")
    assert (tmp_path / "log").read_text().count("a frame") == 50


@pytest.mark.parametrize("key", [b"silent", b"half"])
def test_a_hang_is_reported_even_after_its_caller_has_given_up(stores, monkeypatch, key):
    monkeypatch.setattr(process, "GRACE_MS", 0)
    monkeypatch.setattr(process, "TICK_MS", 10)

    async def work():
        stores.process().call(stores.open().request("get", timeout_s=0.01, keys=[key])).cancel()
        with pytest.raises(DriverFailed, match=r"`get` .* 10 "):
            await get(stores, b"silent")

    asyncio.run(work())
    assert [failure.kind for failure in stores.take_failures()] == ["hang"]


def test_a_pause_of_the_harness_is_no_hang(stores, monkeypatch):
    monkeypatch.setattr(process, "GRACE_MS", 100)
    monkeypatch.setattr(process, "TICK_MS", 10)

    async def work():
        driver = stores.process()
        await driver.greeted()
        reply = driver.call(stores.open().request("get", timeout_s=0.01, keys=[b"silent"]))
        time.sleep(0.2)  # noqa: ASYNC251 (the pause)
        await asyncio.sleep(0.02)  # however late this ends, its timer precedes that of the third tick
        assert not reply.done()

    asyncio.run(work())


def test_large_frames_and_errors_are_no_failure_and_the_driver_ends_with_the_loop(stores):
    async def work():
        assert await get(stores, b"x" * 1_000_000) == b"x" * 1_000_000
        txn = await stores.open().begin("optimistic")
        with pytest.raises(WriteConflict):
            await txn.get(b"conflict")
        assert txn.start_ts == 7
        return stores.process().pid

    assert ends_within(30, asyncio.run(work()))
    assert not stores.take_failures()


def test_restarts_slow_down(monkeypatch):
    monkeypatch.setattr(store, "RESTART_PAUSES_S", (0, 0, 600))
    monkeypatch.setattr(store, "RECENT_S", 600)
    stores = DriverStores(["false"], [])

    async def work():
        for _ in range(2):
            with pytest.raises(DriverFailed):
                await get(stores, b"x")
        third = asyncio.create_task(get(stores, b"x"))
        await asyncio.sleep(0)
        await stores.close()
        with pytest.raises(UnavailableBeforeCommit, match="closed"):
            await third

    asyncio.run(work())


WORKER = """
import asyncio, sys
from quorumquake.cluster.tikv.clients.driver.store import DriverStores

async def main():
    store = DriverStores(sys.argv[1:], []).open()
    print(int(await (await store.snapshot(1)).get(b"child")), store.process().pid, flush=True)
    await asyncio.sleep(600)

asyncio.run(main())
"""


@pytest.mark.long
def test_a_driver_and_its_children_end_with_a_killed_worker():
    with subprocess.Popen([sys.executable, "-c", WORKER, *DRIVER, "{}"], stdout=subprocess.PIPE) as worker:
        assert worker.stdout is not None
        child, driver = map(int, worker.stdout.readline().split())
        worker.kill()
    assert ends_within(30, child)
    assert ends_within(30, driver)


def test_hello_also_works_inside_an_event_loop():
    async def work():
        return ask_hello([*DRIVER, '{"library_version": "2"}'])

    assert asyncio.run(work()) == ("script", "2", {"optimistic", "two-phase"})


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ([*DRIVER, '{"version": 2}'], "`version` 2, but quorumquake speaks version 1\n  started"),
        ([*DRIVER, '{"can": ["optimistic"]}'], "no `two-phase` in `can`"),
        (["/no/such/driver"], "cannot be started: No such file"),
    ],
)
def test_a_bad_hello_is_explained(command, message):
    with pytest.raises(EnvironmentFailure, match=message):
        ask_hello(command)


@pytest.mark.parametrize(
    ("call", "pairs", "fields", "reply", "found"),
    [
        ("get", [(b"k", None)], {"keys": [b"k"]}, {"values": [None]}, [(b"k", None)]),
        ("put", [(b"k", b"1")], {"keys": [b"k"], "values": [b"1"]}, {}, []),
        ("scan", [(b"a", None), (b"z", None)], {"end": b"z"}, {"keys": [b"k"], "values": [b"1"]}, [(b"k", b"1")]),
        ("cas", [(b"k", None), (b"k", b"2")], {"expected": None, "values": [b"2"]}, {"swapped": True}, []),
        ("cas", [(b"k", b"1"), (b"k", b"2")], {"expected": b"1"}, {"values": [None]}, [(b"k", None)]),
    ],
)
def test_raw_calls_become_requests(call, pairs, fields, reply, found):
    client = store.DriverRawStore(DriverStores([], []), lambda: None)
    with mock.patch.object(client, "ask", mock.AsyncMock(return_value=Reply(1, **reply))) as ask:
        assert asyncio.run(client.raw(call, pairs)).pairs == found
    assert ask.call_args.args == (f"raw-{call}",)
    assert fields.items() <= ask.call_args.kwargs.items()
