"""Reads of old snapshots beside another program that collects garbage, and how PD is asked for the safe point."""

import asyncio
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from quorumquake.cluster.api import old_reads
from quorumquake.cluster.api.errors import BelowSafePoint, LostValue
from quorumquake.cluster.api.old_reads import GuardedStore, SafePointWatch
from quorumquake.cluster.api.store import ReadsReplicas, scans_reverse
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd.api import PdApi

READS = ("get", "batch_get", "scan", "scan_reverse", "read_ahead", "read_replica")


class Collected:
    """A store and its snapshots. During each read, another program moves the safe point to 100."""

    def __init__(self, error=None, *, reveals=True):
        self.error, self.reveals, self.safe_point, self.questions = error, reveals, 0, 0
        vars(self).update(dict.fromkeys(READS, self._read))
        self.guarded = GuardedStore(self, SafePointWatch(self._ask))

    async def _ask(self):
        self.questions += 1
        return self.safe_point if self.reveals else None

    async def _read(self, *_):
        self.safe_point = 100
        if self.error:
            raise self.error
        return "found"

    async def snapshot(self, _ts):
        return self

    async def current_timestamp(self):
        return 200

    async def read_at(self, ts, how="get"):
        if how == "read_replica":
            return await self.guarded.read_replica(0, [b"k"], ts)
        return await getattr(await self.guarded.snapshot(ts), how)(b"k")


@pytest.mark.parametrize("how", READS)
def test_a_read_fails_only_below_the_safe_point_that_pd_reports_after_it(how):
    below, at = Collected(), Collected()
    with pytest.raises(BelowSafePoint, match="99 is below the safe point 100"):
        asyncio.run(below.read_at(99, how))
    assert asyncio.run(at.read_at(100, how)) == "found"
    assert below.guarded.end_operation() == at.guarded.end_operation() == {"safe_point": 100}
    assert at.guarded.end_operation() == {}


@pytest.mark.parametrize(("ts", "raised"), [(99, BelowSafePoint), (100, LostValue)])
def test_a_value_is_lost_only_above_the_safe_point(ts, raised):
    with pytest.raises(raised):
        asyncio.run(Collected(LostValue()).read_at(ts))


def test_a_timestamp_of_the_current_operation_needs_no_question():
    async def main(store):
        await store.read_at(await store.guarded.current_timestamp())
        assert (store.questions, store.guarded.end_operation()) == (0, {})
        await store.read_at(200)
        assert store.questions == 1

    asyncio.run(main(Collected()))


def test_an_operation_asks_a_silent_pd_once_and_notes_its_oldest_read():
    async def main(store):
        assert [await store.read_at(ts) for ts in (50, 49, 51)] == ["found"] * 3
        assert (store.questions, store.guarded.end_operation()) == (1, {"unconfirmed_ts": 49})

    asyncio.run(main(Collected(reveals=False)))


def test_the_guard_adds_no_ability():
    store = Collected()
    assert isinstance(store.guarded, ReadsReplicas)
    del store.read_replica, store.scan_reverse
    guarded = GuardedStore(store, None)
    assert not isinstance(guarded, ReadsReplicas)
    assert not scans_reverse(asyncio.run(guarded.snapshot(1)))


def test_reads_share_a_question_but_never_one_that_was_sent_before_they_ended():
    async def main():
        sent, answers = asyncio.Event(), asyncio.Queue()

        async def ask():
            sent.set()
            return await answers.get()

        watch = SafePointWatch(ask)
        first = asyncio.create_task(watch.current())
        await sent.wait()
        later = asyncio.gather(watch.current(), watch.current())
        await asyncio.sleep(0)
        for answer in (1, 2, 3):
            answers.put_nowait(answer)
        assert (await first, await later) == (1, [2, 2])

    asyncio.run(main())


def test_a_question_that_hangs_has_no_answer(monkeypatch):
    monkeypatch.setattr(old_reads, "ANSWER_S", 0.01)
    assert asyncio.run(SafePointWatch(asyncio.Event().wait).current()) is None


GLOBAL, KEYSPACE, OWN = "/pd/api/v1/gc/safepoint", "/pd/api/v2/keyspaces/pay", "/pd/api/v2/gc/safepoint/7"
CLUSTER = {GLOBAL: {"gc_safe_point": 20, "min_service_gc_safe_point": 90}}


def keyspace(**config):
    return CLUSTER | {KEYSPACE: {"id": 7, "config": config}}


@pytest.mark.parametrize(
    ("pages", "expected"),
    [
        (CLUSTER, 20),
        ({GLOBAL: {"gc_safe_point": 0}}, 0),
        ({GLOBAL: {}}, None),
        ({}, None),
        (keyspace(), 20),
        (keyspace(gc_management_type="unified", safe_point_version="v2"), 20),
        (keyspace(gc_management_type="keyspace_level") | {OWN: {"safe_point": 30}}, 30),
        (keyspace(gc_management_type="keyspace_level") | {OWN: {"safe_point": 10}}, 20),
        (keyspace(gc_management_type="keyspace_level_gc"), None),
        (keyspace(safe_point_version="v2"), None),
    ],
)
def test_the_safe_point_in_the_answers_of_old_and_new_pds(pages, expected):
    """The stand-in has the PD of one version only."""

    class Pd(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(200 if self.path in pages else 404)
            self.end_headers()
            self.wfile.write(json.dumps(pages.get(self.path)).encode())

    async def main(port):
        api = PdApi([f"127.0.0.1:{port}"], 20, Access(keyspace="pay" if KEYSPACE in pages else ""))
        try:
            return await api.safe_point()
        finally:
            await api.close()

    with HTTPServer(("127.0.0.1", 0), Pd) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            assert asyncio.run(main(server.server_port)) == expected
        finally:
            server.shutdown()
