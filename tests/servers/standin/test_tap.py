"""The real tap between our Go driver and the stand-in. The tests falsify what the driver is asked, or replies."""

import os
import signal
import uuid

import pytest

from quorumquake.checkers.library.review import judge_again
from quorumquake.cluster.api import errors
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.clients.driver.process import DriverProcess
from quorumquake.cluster.tikv.clients.tap.questions import WrongResult
from quorumquake.cluster.tikv.clients.tap.store import WatchedStores
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.core.op import CLIENT_SAID
from quorumquake.harness.records.library import NOTED_MISTAKES
from quorumquake.harness.system.aio import run_in_real_time

pytestmark = pytest.mark.xdist_group("tap")


def is_upheld(mistake):
    """Return whether the check upholds a mistake, by its facts unless it is a failure."""
    return bool(mistake.facts or mistake.name.endswith("-failure")) and judge_again(mistake) == mistake


class Bed:
    """A watched client, and three keys of which ``a`` and ``b`` have the value 1."""

    def __init__(self, url, *, has_tap):
        self.go = GoStores(parse_pd_url(url))
        self.stores = WatchedStores([str(build_program())], parse_pd_url(url), go=self.go if has_tap else None)
        self.store = self.stores.open()
        prefix = f"tap/{uuid.uuid4()}/".encode()
        self.a, self.b, self.c = prefix + b"a", prefix + b"b", prefix + b"c"
        self.mistakes = []

    def run(self, test):
        async def main():
            NOTED_MISTAKES.set(self.mistakes)
            try:
                await (await self.writing(b"1")).commit()
                await test(self)
            finally:
                await self.stores.close()
                await self.go.close()

        run_in_real_time(main())
        assert all(map(is_upheld, self.mistakes))
        return {(each.name, each.kind) for each in self.mistakes}

    async def writing(self, value):
        txn = await self.store.begin("optimistic")
        await txn.batch_get([self.a, self.b])
        await txn.put(self.a, value)
        await txn.put(self.b, value)
        return txn

    def falsify(self, op, change_request=lambda _: None, **fields):
        driver = self.stores.process()

        async def call(request):
            change_request(request)
            reply = await DriverProcess.call(driver, request)
            for name, value in fields.items():
                setattr(reply, name, value)
            return reply

        driver.call = lambda request: call(request) if request.op == op else DriverProcess.call(driver, request)


@pytest.fixture
def run(standin):
    return lambda test, has_tap=True: Bed(standin.url, has_tap=has_tap).run(test)


def test_a_sound_library_has_no_mistake_and_the_tap_gives_its_timestamps(run):
    async def test(bed):
        for locks in ("optimistic", "pessimistic"):
            txn = await bed.store.begin(locks)
            await txn.lock_keys([bed.a])
            await txn.insert(bed.c, b"new")
            await txn.delete(bed.b)
            assert await txn.scan(bed.a, bed.c + b"z", 9) == [(bed.a, b"1"), (bed.c, b"new")]
            await txn.delete(bed.c)
            assert await txn.scan_reverse(bed.a, bed.c, 1) == [(bed.a, b"1")]
            await txn.commit()
        bed.falsify("lock", for_update_ts=0)
        txn = await bed.store.begin("pessimistic")
        await txn.put(bed.b, await txn.get_for_update(bed.a))
        bed.falsify("commit", commit_ts=0, committed_by="")
        assert await txn.commit() > txn.for_update_ts >= txn.start_ts
        assert txn.committed_by == "two-phase"
        assert await (await bed.store.snapshot(await bed.store.current_timestamp())).get(bed.b) == b"1"

    assert not run(test)


def test_a_wrong_result_fails_its_operation(run):
    async def test(bed):
        old_ts = await bed.store.current_timestamp()
        for op, reply, call in (
            ("get", {"values": [b"2"]}, lambda txn: txn.get(bed.a)),
            ("batch-get", {"values": [b"1", None]}, lambda txn: txn.batch_get([bed.a, bed.b])),
            ("scan", {"keys": [bed.b], "values": [b"1"]}, lambda txn: txn.scan(bed.a, bed.c, 1)),
            ("scan-reverse", {"keys": [bed.a], "values": [b"1"]}, lambda txn: txn.scan_reverse(bed.a, bed.c, 1)),
            ("lock", {"values": [None]}, lambda txn: txn.get_for_update(bed.a)),
            ("timestamp", {"ts": old_ts}, lambda _: bed.store.current_timestamp()),
        ):
            bed.falsify(op, **reply)
            txn = await bed.store.begin("pessimistic")
            with pytest.raises(WrongResult):
                await call(txn)
            mistake = bed.mistakes.pop()
            assert (mistake.kind, is_upheld(mistake)) == (op, True)
            await txn.rollback()

    assert not run(test)


def test_a_dropped_write_is_noted_although_the_commit_succeeds(run):
    async def test(bed):
        bed.falsify("commit", lambda request: request.writes.pop())
        await (await bed.writing(b"2")).commit()

    assert run(test) == {("wrong-write", "dropped-write")}


@pytest.mark.parametrize("has_tap", [True, False])
def test_only_the_tap_makes_an_error_of_a_commit_definite(run, has_tap):
    async def test(bed):
        winner, loser = await bed.writing(b"2"), await bed.writing(b"3")
        bed.falsify("commit", error="aborted", message="no luck")
        with pytest.raises(errors.Undetermined) as raised:
            await winner.commit()
        assert "no luck" in raised.value.notes[CLIENT_SAID]["error"]
        with pytest.raises(errors.Aborted if has_tap else errors.Undetermined):
            await loser.commit()

    assert not run(test, has_tap)


@pytest.mark.parametrize(("victim", "name"), [("stores", "driver-failure"), ("go", "relay-failure")])
def test_a_dead_driver_or_tap_is_named_and_replaced(run, victim, name):
    async def test(bed):
        txn = await bed.writing(b"2")
        os.kill(getattr(bed, victim).process().pid, signal.SIGKILL)
        if victim == "go":
            bed.falsify("commit", lambda request: setattr(request, "timeout_ms", 100))
        with pytest.raises(errors.Undetermined):
            await txn.commit()
        assert await (await bed.store.begin("optimistic")).get(bed.c) is None

    assert {each for each, _ in run(test)} == {name}
